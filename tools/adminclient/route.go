// SPDX-License-Identifier: Apache-2.0

// route.go: topic routes and Broker addresses. Codes: 105, 106.

package adminclient

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

func (a *Admin) Route(topic string) (*protocol.TopicRoute, error) {
	return Decode[protocol.TopicRoute](a.CallNameServer(Request(protocol.GetRouteInfoByTopic, protocol.RouteHeader{Topic: topic})))
}

// NameAt returns the name of the Broker that is registered with addr, or "" if there is none.
func (a *Admin) NameAt(addr string) (string, error) {
	info, err := a.Clusters()
	if err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		for _, known := range info.BrokerAddrTable[name].BrokerAddrs {
			if known == addr {
				return name, nil
			}
		}
	}
	return "", nil
}

// RouteTopic returns the topic whose route to look up: parent for an LMQ or the timer topic, which have no route.
func RouteTopic(topic, parent string) string {
	if parent != "" && (strings.HasPrefix(topic, message.LMQPrefix) || topic == message.TimerTopic) {
		return parent
	}
	return topic
}

// AnyAddr returns the address of a replica group's master or, without a master, of the slave with the lowest Broker ID.
func AnyAddr(b protocol.BrokerData) (string, bool) {
	if len(b.BrokerAddrs) == 0 {
		return "", false
	}
	return b.BrokerAddrs[slices.Min(slices.Collect(maps.Keys(b.BrokerAddrs)))], true
}

// FirstAnswer calls query for the Brokers of a topic route in turn and returns the first successful result.
func FirstAnswer[T any](route *protocol.TopicRoute, query func(addr string) (*T, error)) (*T, error) {
	err := ClientFailure("No broker is registered for the topic")
	for _, b := range route.BrokerDatas {
		addr, ok := AnyAddr(b)
		if !ok {
			continue
		}
		var result *T
		if result, err = query(addr); err == nil {
			return result, nil
		}
	}
	return nil, err
}

// SortQueues returns the keys of table in Java's order: by topic, Broker name and queue ID.
func SortQueues[V any](table map[protocol.MessageQueue]V) []protocol.MessageQueue {
	return slices.SortedFunc(maps.Keys(table), func(a, b protocol.MessageQueue) int {
		if c := strings.Compare(a.Topic, b.Topic); c != 0 {
			return c
		}
		if c := strings.Compare(a.BrokerName, b.BrokerName); c != 0 {
			return c
		}
		return int(a.QueueID) - int(b.QueueID)
	})
}

func QueueText(mq protocol.MessageQueue) string {
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", mq.Topic, mq.BrokerName, mq.QueueID)
}
