// SPDX-License-Identifier: Apache-2.0

// pull.go: reads ranges of a topic's queues. Java: DefaultMQPullConsumer. Codes: 11, 29, 30, 31, 105.

package mqadmin

import (
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// puller reads queues without joining the consumer group's rebalancing or committing offsets.
type puller struct {
	*session
	group        string // consumer group; empty means TOOLS_CONSUMER
	subscription string // tag filter: the tags to match, separated by ||
	route        *protocol.TopicRoute
}

// pullRoute returns a topic's route. For an unknown topic it returns Java's error, which names broker if that is given.
func (s *session) pullRoute(topic, broker string) (*protocol.TopicRoute, error) {
	route, err := s.Route(topic)
	switch {
	case adminclient.CodeOf(err) != protocol.TopicNotExist:
		return route, err
	case broker != "":
		return nil, errNoBroker(broker)
	}
	return nil, adminclient.ClientFailure("Can not find Message Queue for this topic, %s", topic)
}

func errNoBroker(name string) error {
	return adminclient.ClientFailure("The broker[%s] not exist", name)
}

func (p *puller) addrOf(broker string) (string, error) {
	for _, b := range p.route.BrokerDatas {
		if addr, ok := adminclient.AnyAddr(b); ok && b.BrokerName == broker {
			return addr, nil
		}
	}
	return "", errNoBroker(broker)
}

func (p *puller) pull(mq protocol.MessageQueue, offset int64, limit int32) (*adminclient.Pulled, error) {
	addr, err := p.addrOf(mq.BrokerName)
	if err != nil {
		return nil, err
	}
	got, err := p.Pull(addr, mq, adminclient.Reading{Group: p.group, Subscription: p.subscription, Offset: offset, Most: limit})
	if err == nil { // filter by tag again, because the Broker compares only tag hashes
		got.Messages = slices.DeleteFunc(got.Messages, func(m *adminclient.Message) bool { return !p.matchesTags(m) })
	}
	return got, err
}

// matchesTags reports whether a message has one of the subscribed tags.
func (p *puller) matchesTags(m *adminclient.Message) bool {
	if p.subscription == "" || p.subscription == protocol.SubscribeAll {
		return true
	}
	return slices.ContainsFunc(strings.Split(p.subscription, "||"), func(tag string) bool { return strings.TrimSpace(tag) == m.Tags() })
}

// queues lists the readable queues of a topic, sorted.
func (p *puller) queues(topic string) []protocol.MessageQueue {
	all := map[protocol.MessageQueue]bool{}
	for _, q := range p.route.QueueDatas {
		for id := range max(q.ReadQueueNums, 0) {
			if q.Perm&protocol.PermRead != 0 {
				all[protocol.MessageQueue{Topic: topic, BrokerName: q.BrokerName, QueueID: id}] = true
			}
		}
	}
	return adminclient.SortQueues(all)
}

// span returns the offset range of a queue between two times. A time of 0 means the minimum or maximum offset.
func (p *puller) span(mq protocol.MessageQueue, fromMs, toMs int64) (from, to int64, err error) {
	addr, err := p.addrOf(mq.BrokerName)
	if err != nil {
		return 0, 0, err
	}
	return p.Span(addr, mq, fromMs, toMs)
}
