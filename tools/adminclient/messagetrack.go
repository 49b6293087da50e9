// SPDX-License-Identifier: Apache-2.0

// messagetrack.go: which consumer groups have consumed a message. Java: DefaultMQAdminExtImpl.messageTrackDetail,
// MessageTrack. Codes: 105, 203, 208, 300.

package adminclient

import (
	"cmp"
	"fmt"
	"slices"

	"rocketd/protocol"
)

// MessageTrack is the consumption status of a message for one consumer group.
type MessageTrack struct {
	ConsumerGroup string `json:"consumerGroup"`
	TrackType     string `json:"trackType"`
	ExceptionDesc string `json:"exceptionDesc,omitempty"`
}

func (t MessageTrack) String() string {
	return fmt.Sprintf("MessageTrack [consumerGroup=%s, trackType=%s, exceptionDesc=%s]", t.ConsumerGroup, t.TrackType, cmp.Or(t.ExceptionDesc, "null"))
}

// Tracks returns the consumption status of a message for each consumer group of its topic.
func (a *Admin) Tracks(m *Message) ([]MessageTrack, error) {
	route, err := a.Route(m.Topic)
	if err != nil {
		return nil, err
	}
	groups, err := a.Readers(route, m.Topic)
	if err != nil {
		return nil, err
	}
	var all []MessageTrack
	for _, group := range groups {
		all = append(all, a.track(m, group))
	}
	return all, nil
}

func (a *Admin) track(m *Message, group string) MessageTrack {
	t := MessageTrack{ConsumerGroup: group, TrackType: "UNKNOWN"}
	online, err := a.Consumers(group)
	if err != nil {
		t.setError(err)
		return t
	}
	switch online.ConsumeType {
	case protocol.ConsumeActively:
		t.TrackType = "PULL"
	case protocol.ConsumePassively:
		consumed, err := a.consumed(m, group)
		switch {
		case CodeOf(err) == protocol.BroadcastConsumption:
			t.TrackType = "CONSUME_BROADCASTING"
		case err != nil:
			t.setError(err)
		case !consumed:
			t.TrackType = "NOT_CONSUME_YET"
		case Filtered(online, m):
			t.TrackType = "CONSUMED_BUT_FILTERED"
		default:
			t.TrackType = "CONSUMED"
		}
	}
	return t
}

// setError records why the consumption status is unknown.
func (t *MessageTrack) setError(err error) {
	if code := CodeOf(err); code == protocol.ConsumerNotOnline {
		t.TrackType = "NOT_ONLINE"
		t.ExceptionDesc = fmt.Sprintf("CODE:%d DESC:%s", code, ReasonOf(err))
		return
	}
	t.ExceptionDesc = err.Error()
}

// Filtered reports whether the consumer group's tag subscription excludes the message.
func Filtered(group *protocol.ConsumerConnection, m *Message) bool {
	sub, ok := group.SubscriptionTable[m.Topic]
	return ok && len(sub.TagsSet) > 0 && !slices.Contains(sub.TagsSet, m.Tags()) && !slices.Contains(sub.TagsSet, protocol.SubscribeAll)
}

// consumed reports whether the consumer group's offset is past the message.
func (a *Admin) consumed(m *Message, group string) (bool, error) {
	stats, err := a.ConsumeStats("", group, "")
	if err != nil {
		return false, err
	}
	for mq, at := range stats.OffsetTable {
		if mq.Topic == m.Topic && mq.QueueID == m.QueueID && mq.BrokerName == m.Holder.Name {
			return at.ConsumerOffset > m.QueueOffset, nil
		}
	}
	return false, nil
}
