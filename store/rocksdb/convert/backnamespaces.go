// SPDX-License-Identifier: Apache-2.0

// backnamespaces.go: names the declared namespaces, which Apache RocketMQ will ignore after a rollback.

package convert

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
)

// warnOfNamespaces needs the journals applied.
func warnOfNamespaces(c *conversion) error {
	if !c.exists(topicsFile) {
		return nil
	}
	var file protocol.TopicConfigTable
	if err := fastjson.Unmarshal(c.read(topicsFile), &file); err != nil {
		return fmt.Errorf("%s: %w", c.path(topicsFile), err)
	}
	var names []string
	for _, topic := range slices.Sorted(maps.Keys(file.TopicConfigTable)) {
		if ns, adopted := namespace.ParseMarker(topic); ns != "" && !adopted {
			names = append(names, ns)
		}
	}
	if names != nil {
		c.warn("Apache RocketMQ ignores a client's namespace, so the clients of declared namespaces would share the plain names, and miss their "+
			"stored messages. Change them to the stored names, such as %s, in these namespaces: %s", namespace.Qualify(names[0], "orders"), strings.Join(names, ", "))
	}
	return nil
}
