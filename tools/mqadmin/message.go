// SPDX-License-Identifier: Apache-2.0

// message.go: sendMessage. Java: SendMessageCommand, DefaultMQProducer. Codes: 105, 310.
// Deviations: bodies are sent uncompressed; -b also applies without -i.

package mqadmin

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const (
	newTopicSendQueues = 4 // queues of an auto-created topic: Java's defaultTopicQueueNums
	sendAttempts       = 3 // the first attempt plus Java's retryTimesWhenSendFailed
)

func sendMessageCommand() *command {
	return &command{
		name: "sendMessage", class: "SendMessageCommand", text: "Send a message.", run: sendMessage, runtime: true,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "Topic name"},
			{short: "p", long: "body", arg: true, required: true, text: "UTF-8 string format of the message body"},
			{short: "k", long: "key", arg: true, text: "Message keys"},
			{short: "c", long: "tags", arg: true, text: "Message tags"},
			{short: "b", long: "broker", arg: true, text: "Send message to target broker"},
			{short: "i", long: "qid", arg: true, text: "Send message to target queue"},
			{short: "m", long: "msgTraceEnable", arg: true, text: "Message Trace Enable, Default: false"},
		},
	}
}

func sendMessage(s *session, o parsedOptions) error {
	queueID := int32(-1)
	if o.has("i") {
		if !o.has("b") {
			return s.abort("Broker name must be set if the queue is chosen!")
		}
		n, err := parseInt32(o.text("i"))
		if err != nil {
			return err
		}
		queueID = n
	}
	m := outgoing{topic: o.text("t"), body: []byte(o.text("p")), id: s.messageID()}
	for _, pair := range [][2]string{
		{message.PropKeys, o.text("k")}, {message.PropUniqKey, m.id}, {message.PropWait, "true"}, {message.PropTags, o.text("c")},
	} {
		m.properties = message.AppendProperty(m.properties, pair[0], pair[1])
	}
	if len(m.body) == 0 {
		return adminclient.CodedFailure(protocol.MessageIllegal, "the message body length is zero")
	}
	targets, err := s.targets(m.topic)
	if err != nil {
		return err
	}
	if o.has("b") {
		targets = slices.DeleteFunc(targets, func(t target) bool { return t.broker != o.text("b") })
		if len(targets) == 0 {
			return errNoBroker(o.text("b"))
		}
	}
	if queueID >= 0 {
		targets[0].queueID = queueID
	}
	sent, err := s.sendTo(targets, m)
	if err != nil {
		return err
	}
	s.printf("%-32s  %-4s  %-20s    %s\n", "#Broker Name", "#QID", "#Send Result", "#MsgId")
	s.printf("%-32s  %-4d  %-20s    %s\n", sent.BrokerName, sent.QueueID, sent.SendStatus, sent.MsgID)
	if compat.ParseBool(o.text("m")) {
		if err := s.trace(m, sent, o.text("c"), o.text("k")); err != nil {
			s.fail(fmt.Errorf("the message was sent, but sending its trace failed: %w", err))
		}
	}
	return s.report(sent)
}

// sendTo tries up to sendAttempts targets and stops at the first Broker that responds.
func (s *session) sendTo(targets []target, m outgoing) (sent sentMessage, err error) {
	for _, t := range targets[:min(len(targets), sendAttempts)] {
		if sent, err = s.sendOne(t, m); err == nil || adminclient.CodeOf(err) >= 0 {
			break
		}
	}
	return sent, err
}

// sentMessage is the result of sendMessage.
type sentMessage struct {
	BrokerName  string `json:"brokerName"`
	QueueID     int32  `json:"queueId"`
	QueueOffset int64  `json:"queueOffset"`
	SendStatus  string `json:"sendStatus"`
	MsgID       string `json:"msgId"`
	OffsetMsgID string `json:"offsetMsgId"`
	TimeMs      int64  `json:"rt,omitempty"` // set only by commands that measure latency
	origin      sendOrigin
}

// sendOrigin holds the details of a send that its message trace needs.
type sendOrigin struct {
	group, addr, region string
	sentMs, tookMs      int64
	untraced            bool // message tracing is disabled on the Broker
}

// text formats the result like Java's SendResult.toString.
func (m sentMessage) text(topic string) string {
	mq := protocol.MessageQueue{Topic: topic, BrokerName: m.BrokerName, QueueID: m.QueueID}
	return fmt.Sprintf("SendResult [sendStatus=%s, msgId=%s, offsetMsgId=%s, messageQueue=%s, queueOffset=%d, recallHandle=null]",
		m.SendStatus, m.MsgID, m.OffsetMsgID, adminclient.QueueText(mq), m.QueueOffset)
}

// outgoing is a message to send.
type outgoing struct {
	topic, id  string
	group      string // producer group; empty means the current time, as in Java
	properties []byte
	flag       int32
	body       []byte
}

// target is a writable queue.
type target struct {
	broker, addr string
	queueID      int32
}

// writableBroker is a Broker with writable queues of a topic.
type writableBroker struct {
	broker, addr string
	queues       int32
}

// writable returns the Brokers with writable queues of a topic. For a topic without a route it uses the route of the
// default topic (TBW102), whose Brokers auto-create topics.
func (s *session) writable(topic string) ([]writableBroker, error) {
	limit := int32(math.MaxInt32)
	route, err := s.Route(topic)
	if adminclient.CodeOf(err) == protocol.TopicNotExist {
		limit = newTopicSendQueues
		var fallback error
		if route, fallback = s.Route(message.DefaultTopic); fallback != nil {
			return nil, adminclient.ClientFailure("No route info of this topic: %s", topic)
		}
	} else if err != nil {
		return nil, err
	}
	masters := map[string]string{}
	for _, b := range route.BrokerDatas {
		if addr, ok := b.BrokerAddrs[adminclient.MasterID]; ok {
			masters[b.BrokerName] = addr
		}
	}
	var found []writableBroker
	for _, q := range route.QueueDatas {
		queues := min(q.WriteQueueNums, limit)
		if q.Perm&protocol.PermWrite != 0 && queues > 0 && masters[q.BrokerName] != "" {
			found = append(found, writableBroker{q.BrokerName, masters[q.BrokerName], queues})
		}
	}
	if len(found) == 0 {
		if err == nil {
			s.warn(fmt.Errorf("%s has no writable queue: grant write permission with updateTopicPerm -p 6 or addWritePerm", topic))
		}
		return nil, adminclient.ClientFailure("No route info of this topic: %s", topic)
	}
	return found, nil
}

// targets picks a random queue on each writable Broker of a topic, and returns them in random order.
func (s *session) targets(topic string) ([]target, error) {
	brokers, err := s.writable(topic)
	if err != nil {
		return nil, err
	}
	var found []target
	for _, b := range brokers {
		found = append(found, target{b.broker, b.addr, s.rand.Int32N(b.queues)})
	}
	s.rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	return found, nil
}

func (s *session) sendOne(t target, m outgoing) (sentMessage, error) {
	now := s.Clock.Now().UnixMilli()
	header := protocol.SendHeader{
		ProducerGroup: cmp.Or(m.group, strconv.FormatInt(now, 10)), Topic: m.topic,
		DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: newTopicSendQueues,
		QueueID: t.queueID, BornTimestampMs: now, Properties: string(m.properties), Flag: m.flag,
	}
	stored, err := s.Store(t.addr, header, m.body)
	if err != nil {
		return sentMessage{}, err
	}
	origin := sendOrigin{header.ProducerGroup, t.addr, stored.Region, now, s.Clock.Now().UnixMilli() - now, stored.Untraced}
	return sentMessage{t.broker, stored.QueueID, stored.QueueOffset, stored.Status, m.id, stored.MsgID, 0, origin}, nil
}

// messageID returns a unique ID in the Java client's format: IP address, process ID, class loader hash, milliseconds of
// the month, counter. The process ID and the class loader hash are random.
func (s *session) messageID() string {
	id := s.localIP()
	id = binary.BigEndian.AppendUint16(id, uint16(s.rand.Uint32()))
	id = binary.BigEndian.AppendUint32(id, s.rand.Uint32())
	now := s.Clock.Now()
	month := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location())
	id = binary.BigEndian.AppendUint32(id, uint32(now.Sub(month).Milliseconds()))
	id = binary.BigEndian.AppendUint16(id, 0)
	return strings.ToUpper(hex.EncodeToString(id))
}

// localIP returns the local address of the connection to the first NameServer, or 0.0.0.0.
func (s *session) localIP() []byte {
	none := make([]byte, 4)
	if len(s.Names) == 0 {
		return none
	}
	peer, err := s.client.Peer(s.Ctx, s.Names[0])
	if err != nil {
		return none
	}
	host, _, err := net.SplitHostPort(peer.LocalAddr())
	if err != nil {
		return none
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return none
	}
	return addr.Unmap().AsSlice()
}
