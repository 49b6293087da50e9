// SPDX-License-Identifier: Apache-2.0

// filters.go: the SQL92 expressions that Apache RocketMQ has accepted, and that rocketd rejects.

package migrate

import (
	"fmt"
	"path"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/filter"
)

// ReadInvalidFilters describes each saved expression that does not compile. A Broker saves only those of remoting consumers' heartbeats.
func ReadInvalidFilters(fsys vfs.FS, root string) (invalid []string) {
	var content struct {
		Topics map[string]struct {
			Groups map[string]struct {
				Expression string `json:"expression"`
			} `json:"groupFilterData"`
		} `json:"filterDataByTopic"`
	}
	text, err := vfs.ReadFile(fsys, path.Join(root, "config/consumerFilter.json"))
	if err != nil || fastjson.Unmarshal(text, &content) != nil {
		return nil
	}
	for topic, filters := range content.Topics {
		for group, saved := range filters.Groups {
			if _, err := filter.Compile(saved.Expression); err != nil {
				invalid = append(invalid, fmt.Sprintf("%s (in %s, %v)", group, topic, err))
			}
		}
	}
	slices.Sort(invalid)
	return invalid
}

func filterIncomplete(b *Broker) rule {
	return rule{
		id: "filter-incomplete",
		effect: "These consumer groups have an SQL92 expression of which Apache RocketMQ ignores a part. They get no messages until it is corrected: " +
			listOf(b.InvalidFilters) + ".",
		action: "correct the expression. To keep its present effect, delete the text from that position on.",
	}
}
