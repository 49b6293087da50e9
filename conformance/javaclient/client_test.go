// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// client is a test's handle on the Java driver process and the cluster under test.
type client struct {
	*jvm
	t      *testing.T
	c      *target.Cluster
	topics map[string]bool // topics created by newTopic
}

// object refers to a Java object by the name under which the driver process stores it.
type object struct {
	*client
	name   string
	routes map[string]bool // topics whose routes this producer has fetched
}

// ref returns a reference to the object, for use as an argument of a Java method.
func (o *object) ref() fields { return fields{"ref": o.name} }

// newObject creates a Java object with the constructor that matches args, and sets its properties.
func (j *client) newObject(class string, properties fields, args ...any) *object {
	j.t.Helper()
	if args == nil {
		args = []any{}
	}
	o := &object{client: j, name: j.unique("object")}
	require.NoError(j.t, j.do(fields{"do": "new", "class": class, "args": args, "as": o.name, "set": properties}, nil))
	return o
}

// try calls a Java method and returns its exception as an error.
func (o *object) try(result any, method string, args ...any) error {
	if args == nil {
		args = []any{}
	}
	return o.do(fields{"do": "call", "on": o.name, "method": method, "args": args}, result)
}

// call calls a Java method and fails the test if it throws.
func (o *object) call(result any, method string, args ...any) {
	o.t.Helper()
	require.NoError(o.t, o.try(result, method, args...), method)
}

// keep calls a Java method that must not throw, and returns a reference to its result.
func (o *object) keep(method string, args ...any) *object {
	o.t.Helper()
	if args == nil {
		args = []any{}
	}
	result := &object{client: o.client, name: o.unique("result")}
	require.NoError(o.t, o.do(fields{"do": "call", "on": o.name, "method": method, "args": args, "as": result.name}, nil), method)
	return result
}

// keepStatic is keep for a static method.
func (j *client) keepStatic(class, method string, args ...any) *object {
	j.t.Helper()
	result := &object{client: j, name: j.unique("result")}
	require.NoError(j.t, j.do(fields{"do": "call", "class": class, "method": method, "args": args, "as": result.name}, nil), method)
	return result
}

// fails requires that a Java method throws an exception with the given response code, and returns the exception.
func (o *object) fails(code int32, method string, args ...any) *javaError {
	o.t.Helper()
	err := o.try(nil, method, args...)
	var thrown *javaError
	require.ErrorAs(o.t, err, &thrown, method)
	require.Equal(o.t, code, thrown.Code, thrown.Error())
	return thrown
}

// start starts a Java client and shuts it down when the test ends.
func (o *object) start() *object {
	o.t.Helper()
	o.call(nil, "start")
	o.t.Cleanup(func() { _ = o.try(nil, "shutdown") })
	return o
}

const (
	producerClass = "org.apache.rocketmq.client.producer.DefaultMQProducer"
	pushClass     = "org.apache.rocketmq.client.consumer.DefaultMQPushConsumer"
	litePullClass = "org.apache.rocketmq.client.consumer.DefaultLitePullConsumer"
	pullClass     = "org.apache.rocketmq.client.consumer.DefaultMQPullConsumer"
	adminClass    = "org.apache.rocketmq.tools.admin.DefaultMQAdminExt"
	selectorClass = "org.apache.rocketmq.client.consumer.MessageSelector"
)

// newClient creates a Java client with short polling intervals and its own instance name, and so its own connections.
func (j *client) newClient(class string, properties fields, args ...any) *object {
	j.t.Helper()
	all := fields{
		"namesrvAddr": j.c.ClientNamesrv(), "instanceName": j.unique("instance"), "pollNameServerInterval": 500,
		"heartbeatBrokerInterval": 1000, "persistConsumerOffsetInterval": 500, "vipChannelEnabled": false,
		"mqClientApiTimeout": 30_000, // a cold JVM on a busy machine is slow
	}
	maps.Copy(all, properties)
	return j.newObject(class, all, args...)
}

// message is what a test sends.
type message struct {
	Topic          string            `json:"topic"`
	Tags           string            `json:"tags,omitempty"`
	Keys           string            `json:"keys,omitempty"`
	Body           []byte            `json:"body"`
	Properties     map[string]string `json:"properties,omitempty"`
	DelayTimeLevel int               `json:"delayTimeLevel,omitempty"`
	Timer          map[string]string `json:"timer,omitempty"` // the TIMER_* properties of a scheduled message
	Flag           int32             `json:"flag,omitempty"`
}

// newMessage returns a message whose body is unique for topic and i.
func newMessage(topic string, i int) message {
	return message{
		Topic: topic, Body: fmt.Appendf(nil, "message %d of %s", i, topic), Keys: fmt.Sprintf("key%d both", i),
		Properties: map[string]string{"number": fmt.Sprint(i)},
	}
}

func newMessages(topic string, from, count int) (all []message) {
	for i := range count {
		all = append(all, newMessage(topic, from+i))
	}
	return all
}

type queue struct {
	Topic      string `json:"topic"`
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
}

// String returns the queue as JSON, which is how the driver encodes it as a map key.
func (q queue) String() string {
	text, err := json.Marshal(q)
	if err != nil {
		panic(err) // cannot happen for strings and a number
	}
	return string(text)
}

// sent is a Java SendResult.
type sent struct {
	SendStatus, MsgID, OffsetMsgID, RegionID string
	RecallHandle                             string // not with client 4.9.8
	MessageQueue                             queue
	QueueOffset                              int64
	TraceOn                                  bool
	Class, Text                              string // class and message of the exception, if the send failed
}

// received is a Java MessageExt.
type received struct {
	Topic, BrokerName              string
	QueueID                        int32
	QueueOffset, CommitLogOffset   int64
	MsgID, OffsetMsgID, Tags, Keys string
	Properties                     map[string]string
	Body                           []byte
	BodyCRC                        uint32
	Flag, SysFlag, ReconsumeTimes  int32
	BornHost, StoreHost            string
	BornTimestamp, StoreTimestamp  int64
}

// startProducer starts a producer in a new producer group. args are passed to the constructor.
func (j *client) startProducer(properties fields, args ...any) *object {
	j.t.Helper()
	all := fields{"producerGroup": j.unique("producers"), "sendMsgTimeout": 30_000, "retryTimesWhenSendFailed": 0}
	maps.Copy(all, properties)
	return j.newClient(producerClass, all, args...).start()
}

// send sends messages in one of the modes of Sender.java.
func (o *object) send(mode string, messages []message) []sent {
	o.t.Helper()
	return o.deliver(fields{"mode": mode, "messages": messages})
}

// sendTo sends messages to a queue.
func (o *object) sendTo(q queue, messages []message) []sent {
	o.t.Helper()
	return o.deliver(fields{"mode": "queue", "queue": q, "messages": messages})
}

func (o *object) deliver(command fields) (results []sent) {
	o.t.Helper()
	for _, m := range command["messages"].([]message) {
		if o.topics[m.Topic] && !o.routes[m.Topic] {
			o.fetchRoute(m.Topic)
		}
	}
	command["do"], command["on"] = "send", o.name
	require.NoError(o.t, o.do(command, &results))
	for i, r := range results {
		if command["mode"] != "one way" {
			require.Equal(o.t, "SEND_OK", r.SendStatus, "message %d: %s %s", i, r.Class, r.Text)
		}
	}
	return results
}

// fetchRoute makes a producer query a topic's route until it has it. Normally a producer queries once, on its first
// send, which can fail on a busy machine: 4.9.8 also polls the route of TBW102 twice a second, under a lock that other
// queries wait at most 3 s for. The producer then falls back to four queues of TBW102, and the Broker rejects sends to
// queues that the topic does not have.
func (o *object) fetchRoute(topic string) {
	o.t.Helper()
	inner := o.keep("getDefaultMQProducerImpl")
	routes := inner.keep("getMqClientFactory")
	eventually(o.t, "the route of "+topic+" at the producer", func() bool {
		var missing bool
		routes.call(nil, "updateTopicRouteInfoFromNameServer", topic)
		inner.call(&missing, "isPublishTopicNeedUpdate", topic)
		return !missing
	})
	if o.routes == nil {
		o.routes = map[string]bool{}
	}
	o.routes[topic] = true
}

// inbox collects the messages that a consumer received, in arrival order.
type inbox struct {
	mu       sync.Mutex
	messages []received
	times    map[string]int // deliveries by body
}

func newInbox() *inbox { return &inbox{times: map[string]int{}} }

// openInbox returns an inbox for the messages that the driver reports for this object from now on.
func (o *object) openInbox() *inbox {
	b := newInbox()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inboxes[o.name] = b
	return b
}

func (b *inbox) add(messages []received) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range messages {
		b.messages = append(b.messages, m)
		b.times[string(m.Body)]++
	}
}

// distinct returns the number of distinct bodies received.
func (b *inbox) distinct() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.times)
}

func (b *inbox) all() []received {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]received(nil), b.messages...)
}

func distinctAcross(boxes ...*inbox) int {
	all := map[string]bool{}
	for _, b := range boxes {
		for _, m := range b.all() {
			all[string(m.Body)] = true
		}
	}
	return len(all)
}

// consumer is a push consumer with its inbox.
type consumer struct {
	*object
	*inbox
}

// options configure a push consumer: its subscription, its listener (see Listener.java), its constructor arguments and
// the properties to set.
type options struct {
	expression string // tag expression; empty means all
	sql        string // SQL92 expression, used instead of the tag expression
	listener   fields
	args       []any
	set        fields
}

// startConsumer starts a push consumer, by default with CONSUME_FROM_FIRST_OFFSET.
func (j *client) startConsumer(group, topic string, o options) *consumer {
	j.t.Helper()
	c := j.newConsumer(group, topic, o)
	c.start()
	return c
}

// commit makes the consumer persist its offsets until the Broker reports the given offset. The client's periodic commit
// would start only after 10 s.
func (c *consumer) commit(group string, q queue, offset int64) {
	c.t.Helper()
	inner := c.keep("getDefaultMQPushConsumerImpl")
	eventually(c.t, "the offset", func() bool {
		inner.call(nil, "persistConsumerOffset")
		return c.committed(group, q.Topic, q.QueueID) == offset
	})
}

func (j *client) newConsumer(group, topic string, o options) *consumer {
	j.t.Helper()
	all := fields{
		"consumerGroup": group, "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "consumeThreadMin": 4, "consumeThreadMax": 4,
	}
	maps.Copy(all, o.set)
	inner := j.newClient(pushClass, all, o.args...)
	c := &consumer{inner, inner.openInbox()}
	listen := fields{"do": "listen", "on": c.name}
	maps.Copy(listen, o.listener)
	require.NoError(j.t, j.do(listen, nil))
	switch {
	case o.sql != "":
		c.call(nil, "subscribe", topic, j.keepStatic(selectorClass, "bySql", o.sql).ref())
	case o.expression != "":
		c.call(nil, "subscribe", topic, o.expression)
	default:
		c.call(nil, "subscribe", topic, "*")
	}
	return c
}
