// SPDX-License-Identifier: Apache-2.0

// queuedata.go: queryCq prints consume queue entries; allocateMQ simulates rebalancing. Java: QueryConsumeQueueCommand,
// AllocateMQSubCommand. Codes: 105, 321.

package mqadmin

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func queryCqCommand() *command {
	return &command{
		name: "queryCq", class: "QueryConsumeQueueCommand", bare: true, text: "Query cq command.", run: queryCq,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "q", long: "queue", arg: true, required: true, text: "queue num, ie. 1"},
			{short: "i", long: "index", arg: true, required: true, text: "start queue index."},
			{short: "c", long: "count", arg: true, text: "how many."},
			{short: "b", long: "broker", arg: true, text: "broker addr."},
			{short: "g", long: "consumer", arg: true, text: "consumer group."},
		},
	}
}

const defaultCqEntries = 10

func queryCq(s *session, o parsedOptions) error {
	header := protocol.ConsumeQueueHeader{Topic: o.text("t"), Count: defaultCqEntries, ConsumerGroup: o.text("g")}
	var err error
	if header.QueueID, err = parseInt32(o.text("q")); err != nil {
		return err
	}
	if header.Index, err = adminclient.LongNumber(o.text("i")); err != nil {
		return err
	}
	if o.has("c") {
		if header.Count, err = parseInt32(o.text("c")); err != nil {
			return err
		}
	}
	broker := o.text("b")
	if broker == "" {
		route, err := s.Route(header.Topic)
		if err != nil {
			return err
		}
		if len(route.BrokerDatas) == 0 {
			return adminclient.ClientFailure("No topic route data!")
		}
		broker, _ = adminclient.AnyAddr(route.BrokerDatas[0])
	}
	entries, err := adminclient.Decode[protocol.ConsumeQueueUnits](s.CallServer(broker, adminclient.Request(protocol.QueryConsumeQueue, header)))
	if err != nil {
		return err
	}
	const line multiline = "======================================\n"
	if entries.SubscriptionData != nil {
		text, err := fastjson.MarshalPretty(entries.SubscriptionData)
		if err != nil {
			return err
		}
		// Print an empty list over three lines, as Java's mqadmin does.
		s.printf("Subscription data: \n%s\n%s", bytes.ReplaceAll(text, []byte("[]"), []byte("[\n\t\t\n\t]")), line)
	}
	if entries.FilterData != "" {
		s.printf("Filter data: \n%s\n%s", multiline(entries.FilterData), line)
	}
	s.printf("Queue data: \nmax: %d, min: %d\n%s", entries.MaxQueueIndex, entries.MinQueueIndex, line)
	for i, u := range entries.QueueData {
		s.printf("idx: %d\nConsumeQueueData{physicOffset=%d, physicSize=%d, tagsCode=%d, extendDataJson='%s', bitMap='%s', eval=%t, msg='%s'}\n%s",
			header.Index+int64(i), u.PhysicOffset, u.PhysicSize, u.TagsCode,
			cmp.Or(u.ExtendDataJSON, "null"), cmp.Or(u.BitMap, "null"), u.Eval, cmp.Or(u.Msg, "null"), line)
	}
	return s.report(entries)
}

func allocateMQCommand() *command {
	return &command{
		name: "allocateMQ", class: "AllocateMQSubCommand", text: "Allocate MQ.", run: allocateMQ,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "i", long: "ipList", arg: true, required: true, text: "ipList"},
		},
	}
}

// allocation maps each consumer to the queues that it would be assigned.
type allocation struct {
	Result map[string][]protocol.MessageQueue `json:"result"`
}

// allocateMQ assigns queues like the clients' default strategy, AllocateMessageQueueAveragely: contiguous ranges, with
// one extra queue for the first consumers if they do not divide evenly.
func allocateMQ(s *session, o parsedOptions) error {
	topic, clients := o.text("t"), strings.Split(o.text("i"), ",")
	route, err := s.Route(topic)
	if err != nil {
		return err
	}
	left := (&puller{session: s, route: route}).queues(topic)
	result := allocation{map[string][]protocol.MessageQueue{}}
	size, more := len(left)/len(clients), len(left)%len(clients)
	for i, client := range clients {
		n := size
		if i < more {
			n++
		}
		if slices.Index(clients, client) == i { // a duplicate client keeps its first range
			result.Result[client] = left[:n]
		}
		left = left[n:]
	}
	text, err := fastjson.Marshal(result)
	if err != nil {
		return fmt.Errorf("failed to encode the result: %w", err)
	}
	s.printf("%s\n", text)
	return s.report(result)
}
