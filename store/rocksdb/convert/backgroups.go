// SPDX-License-Identifier: Apache-2.0

// backgroups.go: names the consumer groups that Apache RocketMQ will treat differently after a rollback.

package convert

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
)

// warnOfGroups needs the journals applied.
func warnOfGroups(c *conversion) error {
	if !c.exists(groupsFile) {
		return nil
	}
	var file protocol.GroupConfigTable
	if err := fastjson.Unmarshal(c.read(groupsFile), &file); err != nil {
		return fmt.Errorf("%s: %w", c.path(groupsFile), err)
	}
	groups := file.SubscriptionGroupTable
	named := func(applies func(*protocol.GroupConfig) bool) string {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(groups)), func(name string) bool { return groups[name] == nil || !applies(groups[name]) })
		const limit = 20
		if len(names) > limit {
			names = append(names[:limit], fmt.Sprintf("and %d more", len(names)-limit))
		}
		return strings.Join(names, ", ")
	}
	if names := named(awaitsConsumers); names != "" {
		c.warn("Apache RocketMQ starts a new group at the end of its queues. To keep the messages since their creation, "+
			"first start rocketd and the consumers of these groups: %s", names)
	}
	for _, key := range attribute.Group.Own() {
		if names := named(func(g *protocol.GroupConfig) bool { return g.Attributes[key] != "" }); names != "" {
			c.warn("Apache RocketMQ ignores the attribute %[1]s, and rejects every change that names it. To remove it, "+
				"first start rocketd and run mqadmin updateSubGroup --keep --attributes=-%[1]s for these groups: %[2]s", key, names)
		}
	}
	return nil
}

func awaitsConsumers(g *protocol.GroupConfig) bool {
	return g.Start != nil && g.Start.Created != nil && g.Start.OpenUntilMs == 0 && g.Attributes[attribute.ConsumeFrom] != attribute.Latest
}
