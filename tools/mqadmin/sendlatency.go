// SPDX-License-Identifier: Apache-2.0

// sendlatency.go: measures send latency: checkMsgSendRT for a topic, sendMsgStatus for a Broker, clusterRT for all
// Brokers. Java: CheckMsgSendRTCommand, SendMsgStatusCommand, CLusterSendMsgRTCommand. Codes: 105, 106, 310.

package mqadmin

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"rocketd/compat"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func checkMsgSendRTCommand() *command {
	return &command{
		name: "checkMsgSendRT", class: "CheckMsgSendRTCommand", text: "Check message send response time.", run: checkMsgSendRT,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "a", long: "amount", arg: true, text: "message amount | default 100"},
			{short: "s", long: "size", arg: true, text: "message size | default 128 Byte"},
		},
	}
}

const (
	defaultSends    = 100
	defaultBodySize = 128
	maxBodySize     = 1 << 30
)

// timedSend is the result and latency of one send.
type timedSend struct {
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
	Success    bool   `json:"success"`
	TimeMs     int64  `json:"rt"`
}

type timedSends struct {
	Sends     []timedSend `json:"sends"`
	AverageMs float64     `json:"avgRt"` // average latency, without the first send, which includes connecting
}

func checkMsgSendRT(s *session, o parsedOptions) error {
	amount, size, err := amountAndSize(o, "a", defaultSends)
	if err != nil {
		return err
	}
	queues, err := s.sendQueues(o.text("t"))
	if err != nil {
		return err
	}
	const row = "%-32s  %-4v  %-20v    %v\n"
	s.printf(row, "#Broker Name", "#QID", "#Send Result", "#RT")
	var all timedSends
	var sum int64
	for i := range amount {
		if s.timedOut(func() string { return fmt.Sprintf("message %d of %d", i+1, amount) }) {
			break
		}
		t := queues[i%len(queues)]
		took, err := s.timeSend(t, o.text("t"), size)
		if err != nil {
			s.fail(err)
		}
		if i > 0 {
			sum += took
		}
		s.printf(row, t.broker, t.queueID, err == nil, took)
		all.Sends = append(all.Sends, timedSend{t.broker, t.queueID, err == nil, took})
	}
	all.AverageMs = float64(sum) / float64(len(all.Sends)-1)
	s.printf("Avg RT: %s\n", twoDecimals(all.AverageMs))
	return s.report(all)
}

// twoDecimals formats like Java's %.2f, including NaN for the average of no values.
func twoDecimals(f float64) string {
	if math.IsNaN(f) {
		return "NaN"
	}
	return strconv.FormatFloat(f, 'f', 2, 64)
}

// amountAndSize parses the options for the number and size of messages.
func amountAndSize(o parsedOptions, amountKey string, amount int32) (int, int, error) {
	size := int32(defaultBodySize)
	var err error
	if o.has(amountKey) {
		amount, err = parseInt32(o.text(amountKey))
	}
	if err == nil && o.has("s") {
		size, err = parseInt32(o.text("s"))
	}
	if err == nil && (amount < 1 || size < 1 || size > maxBodySize) {
		err = adminclient.JavaError("IllegalArgumentException", "%d messages of %d bytes cannot be sent", amount, size)
	}
	return int(amount), int(size), err
}

// filler returns a test message with a body of size bytes.
func (s *session) filler(topic string, size int) outgoing {
	m := outgoing{topic: topic, id: s.messageID(), body: bytes.Repeat([]byte("a"), size)}
	m.properties = message.AppendProperty(message.AppendProperty(nil, message.PropUniqKey, m.id), message.PropWait, "true")
	return m
}

// timeSend sends one message and returns the latency in milliseconds.
func (s *session) timeSend(t target, topic string, size int) (int64, error) {
	m := s.filler(topic, size)
	began := s.Clock.Now()
	_, err := s.sendOne(t, m)
	return s.Clock.Since(began).Milliseconds(), err
}

// sendQueues returns all writable queues of a topic.
func (s *session) sendQueues(topic string) ([]target, error) {
	brokers, err := s.writable(topic)
	if err != nil {
		return nil, err
	}
	var all []target
	for _, b := range brokers {
		for id := range b.queues {
			all = append(all, target{b.broker, b.addr, id})
		}
	}
	return all, nil
}

func sendMsgStatusCommand() *command {
	return &command{
		name: "sendMsgStatus", class: "SendMsgStatusCommand", text: "Send msg to broker.", run: sendMsgStatus,
		options: []option{
			{short: "b", long: "brokerName", arg: true, required: true, text: "Broker Name e.g. clusterName_brokerName as DefaultCluster_broker-a"},
			{short: "s", long: "messageSize", arg: true, text: "Message Size, Default: 128"},
			{short: "c", long: "count", arg: true, text: "send message count, Default: 50"},
		},
	}
}

func sendMsgStatus(s *session, o parsedOptions) error {
	const defaultCount = 50
	count, size, err := amountAndSize(o, "c", defaultCount)
	if err != nil {
		return err
	}
	topic := o.text("b") // every Broker has a topic with its own name
	var all []sentMessage
	for i := range count + 1 {
		targets, err := s.targets(topic)
		if err != nil {
			return err
		}
		m := s.filler(topic, size)
		began := s.Clock.Now()
		sent, err := s.sendTo(targets, m)
		if err != nil {
			return err
		}
		if i == 0 {
			continue // the first send includes connecting
		}
		sent.TimeMs = s.Clock.Since(began).Milliseconds()
		s.printf("rt=%dms, SendResult=%s\n", sent.TimeMs, sent.text(topic))
		all = append(all, sent)
		if s.timedOut(func() string { return fmt.Sprintf("message %d of %d", i, count) }) {
			break
		}
	}
	return s.report(all)
}

func clusterRTCommand() *command {
	return &command{
		name: "clusterRT", class: "CLusterSendMsgRTCommand", text: "List All clusters Message Send RT.", run: clusterRT,
		options: []option{
			{short: "a", long: "amount", arg: true, text: "message amount | default 100"},
			{short: "s", long: "size", arg: true, text: "message size | default 128 Byte"},
			{short: "c", long: "cluster", arg: true, text: "cluster name | default display all cluster"},
			{short: "p", long: "print log", arg: true, text: "print as tlog | default false"},
			{short: "m", long: "machine room", arg: true, text: "machine room name | default noname"},
			{short: "i", long: "interval", arg: true, text: "print interval | default 10 seconds"},
		},
	}
}

// brokerLatency is the average send latency of one Broker.
type brokerLatency struct {
	ClusterName  string  `json:"clusterName"`
	BrokerName   string  `json:"brokerName"`
	AverageMs    float64 `json:"rt"`
	SuccessCount int     `json:"successCount"`
	FailCount    int     `json:"failCount"`
}

// clusterRT measures and prints every Broker's send latency, repeating until it is interrupted.
func clusterRT(s *session, o parsedOptions) error {
	amount, size, err := amountAndSize(o, "a", defaultSends)
	if err != nil {
		return err
	}
	seconds := int32(10)
	if o.has("i") {
		if seconds, err = parseInt32(o.text("i")); err != nil {
			return err
		}
	}
	log := compat.ParseBool(o.text("p"))
	if !log {
		s.printf("%-24s  %-24s  %-4s  %-8s  %-8s\n", "#Cluster Name", "#Broker Name", "#RT", "#successCount", "#failCount")
	}
	for {
		info, err := s.Clusters()
		if err != nil {
			return err
		}
		clusters := slices.Sorted(maps.Keys(info.ClusterAddrTable))
		if o.has("c") {
			clusters = []string{o.text("c")}
		}
		all := []brokerLatency{}
		for _, cluster := range clusters {
			names, known := info.ClusterAddrTable[cluster]
			if !known {
				return s.abort("cluster [" + cluster + "] not exist")
			}
			for _, name := range slices.Sorted(slices.Values(names)) {
				t := s.timeBroker(cluster, name, amount, size)
				if log {
					now := s.Clock.Now().In(time.FixedZone("GMT+8", 8*3600)).Format(time.DateTime)
					room := "noname"
					if o.has("m") {
						room = o.text("m")
					}
					s.printf("%s|%s|%s|%s|%.0f\n", now, room, cluster, name, t.AverageMs)
				} else {
					s.printf("%-24s  %-24s  %-8s  %-16d  %-16d\n", cluster, name, twoDecimals(t.AverageMs), t.SuccessCount, t.FailCount)
				}
				all = append(all, t)
			}
		}
		if err := s.report(all); err != nil || !s.pause(o, seconds) {
			return err
		}
	}
}

func (s *session) timeBroker(cluster, name string, amount, size int) brokerLatency {
	result := brokerLatency{ClusterName: cluster, BrokerName: name}
	var sum int64
	for i := range amount {
		targets, err := s.targets(name)
		var took int64
		if err == nil {
			took, err = s.timeSend(targets[0], name, size)
		}
		if err != nil {
			result.FailCount++
		} else {
			result.SuccessCount++
		}
		if i > 0 {
			sum += took
		}
	}
	result.AverageMs = float64(sum) / float64(amount-1)
	return result
}
