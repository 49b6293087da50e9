// SPDX-License-Identifier: Apache-2.0

// grouptopics.go: the topics for which a consumer group is looked up. The lookup may create the group, which is ordered if one of
// them is a FIFO topic.

package backend

import "context"

type groupTopicsKey struct{}

// WithGroupTopics returns the context for a call of Group by a consumer of these topics.
func WithGroupTopics(ctx context.Context, topics ...string) context.Context {
	return context.WithValue(ctx, groupTopicsKey{}, topics)
}

func groupTopics(ctx context.Context) []string {
	topics, _ := ctx.Value(groupTopicsKey{}).([]string)
	return topics
}
