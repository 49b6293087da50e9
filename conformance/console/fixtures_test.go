// SPDX-License-Identifier: Apache-2.0

// Helpers that set up cluster state with single requests, so that tests know every number exactly.

package console_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
	"rocketd/tools/mqadmin"
)

// mqadmin runs a command line and returns its output and exit code. home is the directory with logs and credentials.
func (s *site) mqadmin(home, line string) (string, int) {
	var out strings.Builder
	env := map[string]string{"NAMESRV_ADDR": s.names, "HOME": home, "ROCKETMQ_HOME": home}
	code := mqadmin.Main(append(strings.Fields(line), "--strict"), &out, io.Discard, func(key string) string { return env[key] })
	return out.String(), code
}

func (s *site) must(_ any, err error) { s.t.Helper(); require.NoError(s.t, err) }

func (s *site) call(a adminclient.Admin, code int32, body any) {
	s.t.Helper()
	req := adminclient.Request(code, protocol.Empty{})
	req.Body, _ = fastjson.Marshal(body)
	s.must(a.CallBroker(s.broker, req))
}

// topic creates a topic, and consumer groups with offset 0 in each of its queues.
func (s *site) topic(name string, queues int32, groups ...string) {
	s.must(s.admin.CallBroker(s.broker, adminclient.Request(protocol.UpdateAndCreateTopic, protocol.CreateTopicHeader{
		Topic: name, DefaultTopic: message.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: protocol.SingleTag,
	})))
	for _, group := range groups {
		s.call(s.admin, protocol.UpdateAndCreateSubscriptionGroup, protocol.NewGroupConfig(group))
		for queue := range queues {
			s.commit(group, name, queue, 0)
		}
	}
	s.until(func() string { return "the route of " + name }, func() bool { _, err := s.admin.Route(name); return err == nil })
}

func (s *site) commit(group, topic string, queue int32, offset int64) {
	require.NoError(s.t, s.admin.Commit(s.broker, group, topic, queue, offset))
}

func (s *site) offset(group, topic string, queue int32) int64 {
	offset, err := s.admin.Committed(s.broker, group, protocol.MessageQueue{Topic: topic, QueueID: queue})
	require.NoError(s.t, err)
	return offset
}

// send returns the offset message ID. properties alternates names and values.
func (s *site) send(topic string, queue int32, body string, properties ...string) string {
	s.t.Helper()
	return s.sendWith(0, topic, queue, body, properties...)
}

func (s *site) sendWith(sysFlag int32, topic string, queue int32, body string, properties ...string) string {
	s.t.Helper()
	all := map[string]string{message.PropUniqKey: fmt.Sprintf("%X", sha256.Sum256([]byte(rand.Text())))[:32]}
	for pair := range slices.Chunk(properties, 2) {
		all[pair[0]] = pair[1]
	}
	stored, err := s.admin.Store(s.broker, protocol.SendHeader{
		ProducerGroup: "shop", Topic: topic, DefaultTopic: message.DefaultTopic, QueueID: queue, SysFlag: sysFlag,
		BornTimestampMs: s.clock.Now().UnixMilli(), Properties: message.EncodeProperties(all),
	}, []byte(body))
	require.NoError(s.t, err)
	return stored.MsgID
}

// order sends the message with the key order-N.
func (s *site) order(topic string, queue int32, n int) string {
	return s.send(topic, queue, fmt.Sprintf(`{"order":%d,"total":"%d.90","currency":"EUR"}`, n, 19+n%70), "KEYS", fmt.Sprint("order-", n), "TAGS", "paid")
}

// deadLetter moves a message to the group's dead-letter queue.
func (s *site) deadLetter(group, id string) {
	_, at, _ := message.ParseOffsetMsgID(id)
	s.must(s.admin.CallBroker(s.broker, adminclient.Request(protocol.ConsumerSendMsgBack, protocol.SendBackHeader{PhyOffset: at, Group: group, OriginTopic: "orders", OriginMsgID: id, DelayLevel: -1, MaxReconsumeTimes: new(int32(16))})))
	s.commit(group, message.RetryTopic(group), 0, 0)
}

// stored returns the messages of a topic's first queue.
func (s *site) stored(topic string) (all []*adminclient.Message) {
	require.NoError(s.t, s.admin.Read(s.broker, protocol.MessageQueue{Topic: topic}, 0, math.MaxInt32, func(m *adminclient.Message) bool { all = append(all, m); return true }))
	return all
}

// join connects a fake consumer that pulls nothing. It reports text as its subscription expression and its thread dump.
// It returns a function that sends another heartbeat.
func (s *site) join(group, id, topic, text string) (heartbeat func()) {
	subs := []protocol.SubscriptionData{{Topic: topic, SubString: text}, {Topic: message.RetryTopic(group), SubString: "*"}}
	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("all", 100, false)
	for code, body := range map[int32]any{
		protocol.GetConsumerRunningInfo: map[string]any{"subscriptionSet": subs, "jstack": text},
		protocol.ConsumeMessageDirectly: adminclient.DirectResult{ConsumeResult: "CR_LATER", Remark: &text},
	} {
		remoting.Handle(mux, code, lane, func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
			return nil, c.SetJSONBody(body)
		})
	}
	client := s.connect(mux, nil)
	body := protocol.Heartbeat{ClientID: id, ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromFirstOffset, SubscriptionDataSet: subs,
	}}}
	heartbeat = func() { s.call(client, protocol.HeartBeat, body) }
	heartbeat()
	return heartbeat
}

// backlog gives the group billing a lag of count in one queue, and waits until the console shows it.
func (s *site) backlog(count int) (ids []string) {
	s.topic("orders", 1, "billing")
	for n := range count {
		ids = append(ids, s.order("orders", 0, n))
	}
	s.await("groups", "billing orders "+i18n.English.Text(count))
	return ids
}

const skipAll = "change=offsets&group=billing&topic=orders&to=end"
