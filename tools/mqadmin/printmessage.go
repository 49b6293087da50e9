// SPDX-License-Identifier: Apache-2.0

// printmessage.go: printMsg, printMsgByQueue, consumeMessage. Java: PrintMessageSubCommand, PrintMessageByQueueCommand,
// ConsumeMessageCommand. Codes: 11, 29, 30, 31, 105.
// Deviations: queues are sorted; the output ends with the last message before -e, and does not end early when a batch
// has no matching tag.

package mqadmin

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func printMsgCommand() *command {
	return &command{
		name: "printMsg", class: "PrintMessageSubCommand", text: "Print Message Detail.", run: printMsg,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "c", long: "charsetName ", arg: true, text: "CharsetName(eg: UTF-8,GBK)"},
			{short: "s", long: "subExpression ", arg: true, text: "Subscribe Expression(eg: TagA || TagB)"},
			{short: "b", long: "beginTimestamp ", arg: true, text: "Begin timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "e", long: "endTimestamp ", arg: true, text: "End timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "d", long: "printBody ", arg: true, text: "print body"},
			{short: "l", long: "lmqParentTopic", arg: true, text: "Lmq parent topic, lmq is used to find the route."},
		},
	}
}

// scan reads queues and prints their messages.
type scan struct {
	puller
	out          *messageStream
	charset      *encoding.Decoder
	quiet        bool   // count messages without printing them
	heading      string // text printed before each batch of messages
	withBody     bool
	fromMs, toMs int64
	tags         map[string]int // number of messages seen with each tag; nil disables counting
}

// scan parses the options that printMsg and printMsgByQueue share.
func (s *session) scan(o parsedOptions, routeOf, broker string) (*scan, error) {
	charset, err := charsetOf(o.text("c"))
	if err != nil {
		return nil, err
	}
	route, err := s.pullRoute(routeOf, broker)
	if err != nil {
		return nil, err
	}
	c := &scan{session: s, subscription: cmp.Or(o.text("s"), protocol.SubscribeAll), route: route, charset: charset}
	for key, field := range map[string]*int64{"b": &c.fromMs, "e": &c.toMs} {
		if o.has(key) {
			if *field, err = s.parseTime(o.text(key)); err != nil {
				return nil, err
			}
		}
	}
	return c, nil
}

func printMsg(s *session, o parsedOptions) error {
	topic := o.text("t")
	c, err := s.scan(o, cmp.Or(o.text("l"), topic), "")
	if err != nil {
		return err
	}
	c.withBody = !o.has("d") || compat.ParseBool(o.text("d"))
	c.out = s.stream()
	for _, mq := range c.queues(topic) {
		from, to, err := c.span(mq, c.fromMs, c.toMs)
		if err != nil {
			return c.out.end(err)
		}
		s.printf("minOffset=%d, maxOffset=%d, %s\n", from, to, adminclient.QueueText(mq))
		if !c.queue(mq, from, to, true) {
			break
		}
		s.printf("--------------------------------------------------------\n")
	}
	return c.out.end(nil)
}

// queue prints a queue's messages in the offset range [from, to). It returns false if --max-seconds has passed.
func (c *scan) queue(mq protocol.MessageQueue, from, to int64, printStatus bool) bool {
	progress := scannedQueue{mq.BrokerName, mq.QueueID, from, to, from}
	defer func() { c.out.queue(progress) }()
	for progress.NextOffset < to {
		if c.timedOut(func() string {
			return "offset " + strconv.FormatInt(progress.NextOffset, 10) + " of " + adminclient.QueueText(mq)
		}) {
			return false
		}
		got, err := c.pull(mq, progress.NextOffset, int32(min(to-progress.NextOffset, adminclient.PullBatch)))
		if err != nil {
			c.fail(err)
			return true
		}
		if got.Skipped != nil {
			c.fail(got.Skipped)
		}
		progress.NextOffset = got.NextOffset
		if len(got.Messages) > 0 {
			c.printf("%s", c.heading)
		}
		for _, m := range got.Messages {
			c.show(m)
		}
		switch got.Status {
		case "FOUND":
		case "NO_MATCHED_MSG":
			if printStatus {
				c.printf("%s no matched msg. status=%s, offset=%d\n", adminclient.QueueText(mq), got.Status, got.NextOffset)
			}
		default:
			if printStatus {
				c.printf("%s print msg finished. status=%s, offset=%d\n", adminclient.QueueText(mq), got.Status, got.NextOffset)
			}
			return true
		}
	}
	return true
}

func (c *scan) show(m *adminclient.Message) {
	if tag := m.Tags(); c.tags != nil && strings.TrimSpace(tag) != "" {
		c.tags[tag]++
	}
	if c.quiet {
		return
	}
	if c.json != nil {
		c.out.message(m.View(c.withBody))
		return
	}
	body := "NOT PRINT BODY"
	if c.withBody {
		body = textOf(m.Body, c.charset)
	}
	c.printf("MSGID: %s %s BODY: %s\n", m.ID(), m, multiline(body))
}

func printMsgByQueueCommand() *command {
	return &command{
		name: "printMsgByQueue", class: "PrintMessageByQueueCommand", text: "Print Message Detail by queueId.", run: printMsgByQueue,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "a", long: "brokerName ", arg: true, required: true, text: "broker name"},
			{short: "i", long: "queueId ", arg: true, required: true, text: "queue id"},
			{short: "c", long: "charsetName ", arg: true, text: "CharsetName(eg: UTF-8,GBK)"},
			{short: "s", long: "subExpression ", arg: true, text: "Subscribe Expression(eg: TagA || TagB)"},
			{short: "b", long: "beginTimestamp ", arg: true, text: "Begin timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "e", long: "endTimestamp ", arg: true, text: "End timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "p", long: "print msg", arg: true, text: "print msg. eg: true | false(default)"},
			{short: "d", long: "printBody ", arg: true, text: "print body. eg: true | false(default)"},
			{short: "f", long: "calculate", arg: true, text: "calculate by tag. eg: true | false(default)"},
		},
	}
}

func printMsgByQueue(s *session, o parsedOptions) error {
	id, err := parseInt32(o.text("i"))
	if err != nil {
		return err
	}
	c, err := s.scan(o, o.text("t"), o.text("a"))
	if err != nil {
		return err
	}
	c.quiet, c.withBody = !compat.ParseBool(o.text("p")), compat.ParseBool(o.text("d"))
	if compat.ParseBool(o.text("f")) {
		c.tags = map[string]int{}
	}
	mq := protocol.MessageQueue{Topic: o.text("t"), BrokerName: o.text("a"), QueueID: id}
	from, to, err := c.span(mq, c.fromMs, c.toMs)
	if err != nil {
		return err
	}
	c.out = s.stream()
	c.queue(mq, from, to, false)
	byCount := slices.SortedFunc(maps.Keys(c.tags), func(a, b string) int { return cmp.Or(c.tags[b]-c.tags[a], strings.Compare(a, b)) })
	for _, tag := range byCount {
		s.printf("Tag: %-30s Count: %d\n", tag, c.tags[tag])
	}
	c.out.tags = c.tags
	return c.out.end(nil)
}

func consumeMessageCommand() *command {
	return &command{
		name: "consumeMessage", class: "ConsumeMessageCommand", bare: true, text: "Consume message.", run: consumeMessage,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "Topic name"},
			{short: "b", long: "brokerName", arg: true, text: "Broker name"},
			{short: "i", long: "queueId", arg: true, text: "Queue Id"},
			{short: "o", long: "offset", arg: true, text: "Queue offset"},
			{short: "g", long: "consumerGroup", arg: true, text: "Consumer group name"},
			{short: "s", long: "beginTimestamp ", arg: true, text: "Begin timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "e", long: "endTimestamp ", arg: true, text: "End timestamp[currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "c", long: "MessageNumber", arg: true, text: "Number of message to be consumed"},
		},
	}
}

const defaultConsumeCount = 128 // how many messages consumeMessage prints without -c

func consumeMessage(s *session, o parsedOptions) error {
	limit := int64(defaultConsumeCount)
	mq := protocol.MessageQueue{Topic: o.text("t"), BrokerName: o.text("b")}
	var offset, begin, end int64
	var err error
	if o.has("c") {
		limit, err = adminclient.LongNumber(o.text("c"))
	}
	if err == nil && o.has("i") {
		mq.QueueID, err = parseInt32(o.text("i"))
	}
	if err == nil && o.has("o") {
		offset, err = adminclient.LongNumber(o.text("o"))
	}
	if err == nil && o.has("s") {
		begin, err = s.parseTime(o.text("s"))
	}
	if err == nil && o.has("e") {
		end, err = s.parseTime(o.text("e"))
	}
	if err != nil {
		return err
	}
	now := s.Clock.Now().UnixMilli()
	for _, check := range []struct {
		is   bool
		text string
	}{
		{limit <= 0, "Please input a positive messageNumber!"},
		{o.has("i") && !o.has("b"), "Please set the brokerName before queueId!"},
		{o.has("o") && !o.has("i"), "Please set queueId before offset!"},
		{begin > now, "Please set the beginTimestamp before now!"},
		{end > now, "Please set the endTimestamp before now!"},
		{o.has("e") && begin > end, "Please make sure that the beginTimestamp is less than or equal to the endTimestamp"},
	} {
		if check.is {
			return s.abort(check.text)
		}
	}
	route, err := s.pullRoute(mq.Topic, mq.BrokerName)
	if err != nil {
		return err
	}
	c := &scan{session: s, group: o.text("g"), subscription: protocol.SubscribeAll, route: route,
		out: s.stream(), withBody: true, heading: "Consume ok\n", fromMs: begin, toMs: end}
	if o.has("i") {
		return c.out.end(c.consumeQueue(mq, offset, limit))
	}
	return c.out.end(c.consumeTopic(mq.Topic, limit))
}

// consumeQueue prints the oldest messages of a queue, starting at offset. Like Java it also pulls at maxOffset, which
// prints the "print msg finished" line.
func (c *scan) consumeQueue(mq protocol.MessageQueue, offset, limit int64) error {
	from, to, err := c.span(mq, c.fromMs, c.toMs)
	if err != nil {
		return err
	}
	if offset > to {
		c.printf("%s no matched msg, offset=%d\n", adminclient.QueueText(mq), offset)
		return nil
	}
	from = max(from, offset)
	if to-from > limit {
		c.printf("The oldler %d message will be provided\n", limit)
		to = from + limit - 1
	}
	c.queue(mq, from, to+1, true)
	return nil
}

// consumeTopic prints the oldest messages of each queue, up to left messages in total.
func (c *scan) consumeTopic(topic string, left int64) error {
	for _, mq := range c.queues(topic) {
		if left == 0 {
			break
		}
		from, to, err := c.span(mq, c.fromMs, c.toMs)
		if err != nil {
			return err
		}
		if to-from > left {
			c.printf("The older %d message of the %d queue will be provided\n", left, mq.QueueID)
			to, left = from+left-1, 0
		} else {
			left -= to - from
		}
		if !c.queue(mq, from, to+1, true) {
			break
		}
	}
	return nil
}
