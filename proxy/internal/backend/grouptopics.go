// SPDX-License-Identifier: Apache-2.0

// grouptopics.go: the topics for which a consumer group is looked up. The lookup may create the group, which is ordered if one of
// them is a FIFO topic.

package backend

import (
	"context"
	"slices"
)

type groupTopicsKey struct{}

// WithGroupTopics returns the context for a call of Group by a consumer of these topics, and of those that ctx has. For a consumer
// without any, Group does not create the group.
func WithGroupTopics(ctx context.Context, topics ...string) context.Context {
	if known, _ := groupTopics(ctx); len(known) > 0 {
		topics = slices.Concat(known, topics)
	}
	return context.WithValue(ctx, groupTopicsKey{}, topics)
}

func groupTopics(ctx context.Context) (topics []string, named bool) {
	topics, named = ctx.Value(groupTopicsKey{}).([]string)
	return topics, named
}
