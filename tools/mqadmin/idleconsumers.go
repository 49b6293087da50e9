// SPDX-License-Identifier: Apache-2.0

// idleconsumers.go: explains why online consumers may receive no messages from a topic. Java's mqadmin has no such
// check.

package mqadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const (
	tagSampleSize = 100 // how many of a topic's messages are compared with the group's tags
	maxTagsShown  = 10  // how many tags a warning lists
)

// warnIdleConsumers warns, for each subscribed topic, about visible reasons why some or all consumers get no messages.
func (s *session) warnIdleConsumers(online *protocol.ConsumerConnection) {
	members := map[string]bool{}
	for _, c := range online.ConnectionSet {
		members[c.ClientID] = true
	}
	for _, topic := range slices.Sorted(maps.Keys(online.SubscriptionTable)) {
		if message.IsRetryTopic(topic) {
			continue
		}
		route, err := s.pullRoute(topic, "")
		if err != nil {
			s.warn(err)
			continue
		}
		p := &puller{session: s, subscription: protocol.SubscribeAll, route: route}
		queues := p.queues(topic)
		switch {
		case len(queues) == 0:
			s.warn(fmt.Errorf("%s has no readable queue, so no consumer gets its messages: grant read permission with updateTopicPerm -p 6", topic))
		case online.MessageModel == protocol.Clustering && len(members) > len(queues):
			s.warn(fmt.Errorf("%s has fewer queues (%d) than the group has consumers (%d), so some consumers get no messages unless they use POP: add queues with updateTopic --keep -r and -w", topic, len(queues), len(members)))
		}
		if err := p.compareTags(queues, online.SubscriptionTable[topic].TagsSet); err != nil {
			s.warn(err)
		}
	}
}

// compareTags returns an error if none of the newest messages has a tag that the group subscribes to.
func (p *puller) compareTags(queues []protocol.MessageQueue, wanted []string) error {
	if len(wanted) == 0 || slices.Contains(wanted, protocol.SubscribeAll) {
		return nil
	}
	seen, tags := 0, map[string]bool{}
	for _, mq := range queues {
		from, to, err := p.span(mq, 0, 0)
		if err != nil {
			return err
		}
		if from == to {
			continue
		}
		got, err := p.pull(mq, max(from, to-adminclient.PullBatch), adminclient.PullBatch)
		if err != nil {
			return err
		}
		for _, m := range got.Messages {
			if slices.Contains(wanted, m.Tags()) {
				return nil
			}
			tags[m.Tags()] = true
		}
		if seen += len(got.Messages); seen >= tagSampleSize {
			break
		}
	}
	if seen == 0 {
		return nil
	}
	delete(tags, "")
	have := slices.Sorted(maps.Keys(tags))
	return fmt.Errorf("none of the newest %d messages of %s has a tag that the group subscribes to (%s); their tags: %s",
		seen, queues[0].Topic, strings.Join(wanted, ", "), cmp.Or(strings.Join(have[:min(len(have), maxTagsShown)], ", "), "none"))
}
