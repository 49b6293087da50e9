// SPDX-License-Identifier: Apache-2.0

// lite.go: findings about lite consumer groups. A Broker reports such a group as one queue of its parent topic, so the
// lite topics behind that lag are queried separately.

package doctor

import (
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// maxLiteTopicsChecked is how many of a group's oldest lite topics are checked for subscribers, per Broker.
const maxLiteTopicsChecked = 8

// oldLiteTopic is a lite topic in which a group has an old message.
type oldLiteTopic struct {
	parent, name, broker string
	age                  time.Duration
}

func (t oldLiteTopic) evidence() i18n.Phrase {
	return i18n.T("In the lite topic {1} on {2}, a message has waited for {3}.", t.name, t.broker, t.age)
}

func (t oldLiteTopic) command(g *Group) string {
	return i18n.Command("getLiteGroupInfo", "-p", t.parent, "-g", g.Name)
}

// findOldLiteTopics finds a group's oldest lite topics with and without a subscriber. Only the former can be stalled, so
// they determine the age of the queue.
func (l *collector) findOldLiteTopics(g *Group) {
	for mq, q := range g.Behind {
		b := l.serving[mq.BrokerName]
		if cfg := b.consume.groups[g.Name]; cfg == nil || cfg.Attributes["lite.bind.topic"] != mq.Topic || g.Online == nil || q.Oldest < l.limits.MessageAge {
			continue
		}
		request := adminclient.Request(protocol.GetLiteGroupInfo, protocol.LiteGroupInfoHeader{Group: g.Name, TopK: maxLiteTopicsChecked})
		info, err := adminclient.Decode[protocol.LiteGroupInfo](l.CallBroker(b.Addr, request))
		if err != nil || len(info.TopByAge) == 0 {
			continue
		}
		oldest := q.Oldest
		q.Oldest = 0
		for _, lag := range info.TopByAge {
			found := oldLiteTopic{mq.Topic, lag.LiteTopic, b.Name, oldest - time.Duration(lag.OldestMs-info.OldestMs)*time.Millisecond}
			if l.hasSubscriber(b, g, found) {
				if q.Oldest = found.age; found.age > g.liteSubscribed.age {
					g.liteSubscribed = found
				}
				break
			}
			if found.age > g.liteAbandoned.age {
				g.liteAbandoned = found
			}
		}
	}
}

// hasSubscriber is also true if the query fails.
func (l *collector) hasSubscriber(b *Broker, g *Group, t oldLiteTopic) bool {
	request := adminclient.Request(protocol.GetLiteTopicInfo, protocol.LiteTopicInfoHeader{ParentTopic: t.parent, LiteTopic: t.name})
	info, err := adminclient.Decode[protocol.LiteTopicInfo](l.CallBroker(b.Addr, request))
	return err != nil || slices.ContainsFunc(info.Subscribers, func(sub protocol.LiteSubscriber) bool { return sub.Group == g.Name })
}

// namingLiteTopic makes a finding about a lite group's lag point to the lite topic that is furthest behind. f may be nil.
func (g *Group) namingLiteTopic(f *Finding) *Finding {
	if t := g.liteSubscribed; f != nil && t.name != "" {
		f.Evidence, f.Command = t.evidence(), t.command(g)
	}
	return f
}

func liteUnsubscribed(s *Snapshot, g *Group) *Finding {
	t := g.liteAbandoned
	if t.name == "" || t.age < s.limits.MessageAge || s.recentlyRestarted(g) {
		return nil
	}
	return &Finding{
		Level: Warning, What: i18n.T("has unconsumed messages in a lite topic without a subscriber"), Evidence: t.evidence(),
		Remedy:  i18n.T("Subscribe to it again, or set lite.topic.expiration on {1} so that unused lite topics are deleted.", t.parent),
		Command: t.command(g),
	}
}

// ReadsLiteParent reports whether the group reads a topic with message.type=LITE, as every lite group does.
func (g *Group) ReadsLiteParent() bool {
	return slices.ContainsFunc(g.Brokers, func(b *Broker) bool {
		return slices.ContainsFunc(g.Readings, func(r *Reading) bool { return b.consume.lite[r.Topic] })
	})
}
