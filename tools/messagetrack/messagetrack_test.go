// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/filter"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
	"rocketd/tools/messagetrack"
	"rocketd/tools/mqadmin"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const namesAddr, brokerAddr = "ns:9876", "10.0.0.1:10911"

// shop is a NameServer and the Broker a in virtual time, with the topic orders and the group billing.
type shop struct {
	adminclient.Admin
	t       *testing.T
	network *remotingtest.Network
	client  *remoting.Client
	sent    int
	env     map[string]string // of mqadmin

	// These change the next consumers and messages.
	group    string
	settings map[string]adminclient.Setting
	body     func(n int) string
	header   func(*protocol.SendHeader)

	startBroker func(name, ip string)
	stopLast    func() // stops the server that was started last
	disk        vfs.FS // of the Broker that was started last

	// These change what the Tracer receives from the Broker.
	discards []diagnostics.Discarded
	java     bool              // no diagnostics
	status   map[string]string // entries of the runtime info
	failing  string            // queries of this topic fail
}

func withShop(t *testing.T, configure func(*broker.Config), test func(s *shop)) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{t: t, network: &remotingtest.Network{}, group: "billing", header: func(*protocol.SendHeader) {}, body: func(int) string { return "body" }}
		run := func(server interface {
			Run(context.Context) error
			Ready() <-chan struct{}
		}, err error) {
			require.NoError(t, err)
			ctx, stop := context.WithCancel(context.Background())
			done := make(chan struct{})
			go func() { defer close(done); _ = server.Run(ctx) }()
			s.stopLast = func() { stop(); <-done }
			t.Cleanup(s.stopLast)
			<-server.Ready()
		}
		names := namesrv.DefaultConfig()
		names.BindAddress = "ns"
		run(namesrv.New(names, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: s.network.Listen}))
		s.startBroker = func(name, ip string) {
			cfg := broker.DefaultConfig()
			cfg.BrokerName, cfg.BrokerIP1, cfg.BindAddress, cfg.NamesrvAddr, cfg.StorePathRootDir = name, ip, ip, namesAddr, "/store"
			cfg.MaxHashSlotNum, cfg.MaxIndexNum, cfg.EnablePropertyFilter, cfg.RecallMessageEnable = 100, 1000, true, true
			cfg.CommitLogFileSize, cfg.MaxMessageSize, cfg.ConsumeQueueFileSize, cfg.MappedFileSizeTimerLog = 1<<20, 1000, 20*1000, 64<<10
			cfg.TimerWheelEnable = false // its wheel is large
			if configure != nil {
				configure(&cfg)
			}
			s.disk = vfs.NewMem()
			run(broker.New(cfg, broker.Deps{FS: s.disk, Log: zerolog.Nop(), Listen: s.network.Listen, Dial: s.network.Dial, Host: broker.Host{Name: name, IP: ip}}))
			synctest.Wait()
		}
		s.startBroker("a", "10.0.0.1")
		s.client = s.connect(nil)
		s.Admin = adminclient.Admin{Ctx: t.Context(), Client: s, Names: []string{namesAddr}, Clock: clockwork.NewRealClock(), Timeout: adminclient.CallTimeout, Warn: func(error) {}, Fail: func(error) {}}
		s.mqadmin("updateTopic -b " + brokerAddr + " -t orders -r 1 -w 2")
		s.mqadmin("updateSubGroup -b " + brokerAddr + " -g billing")
		test(s)
	})
}

func (s *shop) connect(mux *remoting.Mux) *remoting.Client {
	client := remoting.NewClient(remoting.DefaultClientConfig(), mux, zerolog.Nop(), s.network.Dial)
	s.t.Cleanup(func() { client.Close() })
	return client
}

func (s *shop) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if topic, _ := req.Field("topic"); req.Code == protocol.QueryMessage && topic == s.failing {
		return nil, errors.New("broken pipe")
	}
	if s.java {
		plain := *req
		plain.Fields = nil
		for _, f := range req.Fields {
			if f.Key != diagnostics.Field {
				plain.Fields = append(plain.Fields, f)
			}
		}
		req = &plain
	}
	resp, err := s.client.Call(ctx, addr, req)
	if err != nil || req.Code != protocol.GetBrokerRuntimeInfo {
		return resp, err
	}
	var info protocol.KVTable
	require.NoError(s.t, fastjson.Unmarshal(resp.Body, &info))
	if s.discards != nil {
		report, _ := fastjson.Marshal(diagnostics.BrokerReport{Name: "a", Discards: s.discards})
		info.Table[diagnostics.Field] = string(report)
	}
	maps.Copy(info.Table, s.status)
	resp.Body, err = fastjson.Marshal(info)
	return resp, err
}

// mqadmin runs a command line, which may start with LANG=…, and returns all that it prints.
func (s *shop) mqadmin(line string) (out string, exitCode int) {
	var text bytes.Buffer
	args, lang := strings.Fields(line), ""
	if value, ok := strings.CutPrefix(args[0], "LANG="); ok {
		args, lang = args[1:], value
	}
	env := func(key string) string { return s.env[key] + map[string]string{"LANG": lang}[key] }
	exitCode = mqadmin.Run(s.t.Context(), mqadmin.Setup{Out: &text, Err: &text, Env: env, Clock: s.Clock, Dial: s.network.Dial}, append(args, "-n", namesAddr))
	return text.String(), exitCode
}

func (s *shop) call(req *protocol.Command) *protocol.Command {
	s.t.Helper()
	resp, err := s.CallBroker(brokerAddr, req)
	require.NoError(s.t, err)
	return resp
}

type sent struct {
	*adminclient.Stored
	id        string
	phyOffset int64
}

// send sends to queue 0 of orders. properties has the form "NAME=VALUE;".
func (s *shop) send(properties string) sent { return s.sendTo("orders", 0, properties) }

func (s *shop) sendTo(topic string, queueID int32, properties string) sent {
	s.t.Helper()
	s.sent++
	id := fmt.Sprintf("01%032X", s.sent) // as long as a gRPC client's
	header := protocol.SendHeader{
		ProducerGroup: "shop", Topic: topic, QueueID: queueID, DefaultTopic: message.DefaultTopic, BornTimestampMs: time.Now().UnixMilli(),
		Properties: strings.NewReplacer("=", "\x01", ";", "\x02").Replace(properties + "UNIQ_KEY=" + id + ";"),
	}
	s.header(&header)
	stored, err := s.Store(brokerAddr, header, []byte(s.body(s.sent)))
	require.NoError(s.t, err)
	_, phyOffset, _ := message.ParseOffsetMsgID(stored.MsgID)
	return sent{stored, id, phyOffset}
}

// commit passes on the offset of a consumer that has read from a slave, so the Broker records no skip.
func (s *shop) commit(topic string, offset int64) {
	req := adminclient.Request(protocol.UpdateConsumerOffset, protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "billing", Topic: topic, CommitOffset: offset})
	req.SetField(protocol.ExtPassedOn, "true")
	s.call(req)
}

// join connects a push consumer of billing that owns the given queues. An expression with " = " is SQL92.
func (s *shop) join(clientID, model, topic, expression string, queueIDs ...int32) *remoting.Client {
	sub, _ := filter.ParseTags(topic, expression)
	if strings.Contains(expression, " = ") {
		sub = &protocol.SubscriptionData{Topic: topic, SubString: expression, ExpressionType: "SQL92"}
	}
	sub.SubVersion = time.Now().UnixMilli()
	info := adminclient.RunningInfo{
		Properties: map[string]adminclient.Setting{"PROP_CONSUME_TYPE": protocol.ConsumePassively}, SubscriptionSet: []protocol.SubscriptionData{*sub},
		MQTable: map[protocol.MessageQueue]adminclient.HeldQueue{},
	}
	maps.Copy(info.Properties, s.settings)
	if took := s.settings["consumeRT"]; took != "" {
		require.NoError(s.t, fastjson.Unmarshal(fmt.Appendf(nil, `{%q:{"consumeRT":%s}}`, topic, took), &info.StatusTable))
	}
	for _, id := range queueIDs {
		info.MQTable[protocol.MessageQueue{Topic: topic, BrokerName: "a", QueueID: id}] = adminclient.HeldQueue{CommitOffset: 1}
	}
	mux := remoting.NewMux(zerolog.Nop())
	remoting.Handle(mux, protocol.GetConsumerRunningInfo, remoting.NewLane("all", 10, false), func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
		return nil, c.SetJSONBody(info)
	})
	req := adminclient.Request(protocol.HeartBeat, protocol.Empty{})
	req.Body, _ = fastjson.Marshal(protocol.Heartbeat{ClientID: clientID, ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: s.group, ConsumeType: string(info.Properties["PROP_CONSUME_TYPE"]), MessageModel: model, ConsumeFromWhere: cmp.Or(string(s.settings["consumeFromWhere"]), protocol.ConsumeFromFirstOffset),
		SubscriptionDataSet: info.SubscriptionSet,
	}}})
	client := s.connect(mux)
	resp, err := client.Call(s.Ctx, brokerAddr, req)
	require.NoError(s.t, err)
	require.Equal(s.t, protocol.Success, resp.Code, resp.Remark)
	return client
}

func (s *shop) leave(client *remoting.Client) {
	client.Close()
	synctest.Wait()
}

func (s *shop) find(q messagetrack.Query) messagetrack.Result {
	cluster := doctor.Look(s.Admin, doctor.Look(s.Admin, nil))
	return messagetrack.New(messagetrack.Deps{Admin: s.Admin, Cluster: cluster, Failed: func(string, error) {}, Decompress: (*adminclient.Message).Unpack}).Find(q)
}

// expect checks the state of a message for billing, with "?" appended if it is uncertain, and the answer's text.
func (s *shop) expect(id, state string, patterns ...string) {
	s.t.Helper()
	answer := s.find(messagetrack.Query{ID: id, Group: "billing"})
	o := answer.Missing
	var lines i18n.List
	if o == nil {
		require.Len(s.t, answer.Traces, 1)
		require.Len(s.t, answer.Traces[0].Outcomes, 1)
		o = &answer.Traces[0].Outcomes[0]
		for _, e := range answer.Traces[0].Events {
			lines = append(lines, e.What, e.Note)
		}
	}
	lines = append(lines, o.Summary)
	for _, line := range o.Details {
		lines = append(lines, line)
	}
	for _, f := range o.Findings {
		lines = append(lines, f.Kind)
	}
	text := i18n.English.Text(lines)
	require.Equal(s.t, state, o.State+map[bool]string{true: "?"}[o.Uncertain], text)
	for _, pattern := range patterns {
		require.Regexp(s.t, pattern, text)
	}
}

func TestAPulledMessageIsFollowedToTheDeadLetterQueue(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		first, second := s.send(""), s.send("")
		s.expect(first.id, "not-subscribed", "no offset in orders")
		s.commit("orders", 0)
		s.expect(second.id, "waiting", "stored in orders, a/0 at 1", "1 ahead of it", "No consumer is connected", "no-consumers")
		idle := s.join("idle", protocol.Clustering, "orders", "*")
		s.expect(first.MsgID, "waiting", "next in the queue", "No consumer of the group has its queue")
		s.join("busy", protocol.Clustering, "orders", "*", 0)
		s.expect(s.sendTo("orders", 1, "").id, "unreadable", "queue 1, because the topic has readQueueNums=1")
		_, err := s.Pull(brokerAddr, protocol.MessageQueue{Topic: "orders"}, adminclient.Reading{Group: "billing", Subscription: "*", Most: 2})
		require.NoError(s.t, err)
		s.leave(idle)
		s.expect(second.id, "in-flight", "waits for an earlier message at 0", "assigned to busy")

		sendBack := func(level int32) {
			s.call(adminclient.Request(protocol.ConsumerSendMsgBack, protocol.SendBackHeader{PhyOffset: second.phyOffset, Group: "billing", DelayLevel: level}))
		}
		sendBack(0)
		s.commit("orders", 2)
		s.expect(first.id, "consumed")
		s.expect(second.id, "retrying", "waits for retry 1, It is due at .*, in 10 s")
		time.Sleep(11 * time.Second)
		s.commit("%RETRY%billing", 0)
		s.expect(second.id, "retrying", "latest copy: retry 1 in %RETRY%billing")
		s.commit("%RETRY%billing", 1)
		s.expect(second.id, "consumed", "consumption failed: retry 1, , Consumed")
		sendBack(-1)
		s.expect(second.id, "dead-letter", "%DLQ%billing")

		s.failing = "%DLQ%billing"
		s.expect(second.id, "consumed?", "dead letters could not be searched")
		s.failing = ""
		s.commit("orders", 99)
		s.expect(first.id, "unknown", "The offset is 99, but the queue ends at 2")
	})
}

func TestAMessageThatAnEarlierSubscriptionFilteredIsNotCalledConsumed(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		filtered := s.send("TAGS=new;")
		s.send("TAGS=paid;")
		s.call(adminclient.Request(protocol.PullMessage, protocol.PullHeader{
			ConsumerGroup: "billing", Topic: "orders", MaxMsgNums: 32, SysFlag: protocol.PullFlagSubscription, Subscription: "paid", ExpressionType: "TAG",
		}))
		s.commit("orders", 2)
		time.Sleep(time.Second)
		s.join("one", protocol.Clustering, "orders", "new || paid", 0)
		s.expect(filtered.id, "consumed?", "subscription is newer than the message")
	})
}

func TestEachMembersSubscriptionIsEvaluated(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		m := s.send("TAGS=paid;region=eu;")
		s.commit("orders", 1)
		s.expect(m.id, "consumed?", "filter is unknown")
		for _, c := range [][4]string{
			{"refunds", "*", "not-subscribed", `subscribes only to refunds`},
			{"orders", "new || sent", "filtered", `subscribes to new \|\| sent, but the message has the tag paid\.`},
			{"orders", "Paid", "filtered", "compared exactly"},
			{"orders", "region = 'us' AND vip = 1", "filtered", "the message has region=eu, no property vip"},
			{"orders", "region = 'eu'", "consumed", ""},
			{"orders", "new || paid", "consumed", ""},
		} {
			client := s.join("one", protocol.Clustering, c[0], c[1], 0)
			s.expect(m.id, c[2], c[3])
			s.leave(client)
		}
		old, current := s.join("old", protocol.Clustering, "orders", "new", 0), s.join("current", protocol.Clustering, "orders", "new || paid")
		s.expect(m.id, "consumed?", "old subscribes to new, but", "Other members subscribe to this message")
		s.leave(old)
		s.leave(current)
		s.join("cache", protocol.Broadcasting, "orders", "*", 0)
		s.expect(m.id, "unknown", "broadcasting", "The offset of cache is beyond it")
	})
}

func TestASkippedMessageIsNotCalledConsumed(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		consumed, skipped, dropped := s.send(""), s.send(""), s.send("")
		s.join("one", protocol.Clustering, "orders", "*", 0)
		s.commit("orders", 3)
		record := func(group, cause string, count int64, at diagnostics.Place) diagnostics.Discarded {
			return diagnostics.Discarded{Topic: "orders", Group: group, Cause: cause, Remark: "see " + cause, Count: count, Places: []diagnostics.Place{at}}
		}
		s.discards = []diagnostics.Discarded{
			record("billing", diagnostics.CauseReset, 1, diagnostics.Place{From: 1, End: 2}), record("billing", "a-future-cause", 1, diagnostics.Place{MessageID: dropped.id}),
			record("stock", diagnostics.CauseReset, 3, diagnostics.Place{End: 3}), record("", "lost", 1, diagnostics.Place{MessageID: "GONE"}),
		}
		s.expect(consumed.id, "consumed")
		s.expect(skipped.id, "discarded", `\(offset-reset\).*see offset-reset`)
		s.expect(dropped.id, "discarded", `\(a-future-cause\)`)
		s.expect("GONE", "discarded", `\(lost\)`)
		s.expect("NONE", "not-found", `a discard \(lost\) 0 s ago: orders: see lost`)
		s.discards[0].Count = 40
		s.expect(consumed.id, "consumed?", `40 messages \(offset-reset\), and cannot tell`)
		s.commit("orders", 1) // the reset is undone
		s.expect(skipped.id, "waiting")

		s.discards, s.status = nil, map[string]string{"bootTimestamp": fmt.Sprint(time.Now().UnixMilli() + 1)}
		s.expect(consumed.id, "consumed?", "before its last restart")
		s.java = true
		s.expect(consumed.id, "consumed?", "Java Broker")
	})
}

func TestAPoppedMessageIsInFlightUntilItIsAcknowledged(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.TimerWheelEnable = true }, func(s *shop) {
		held, acked := s.send(""), s.send("")
		s.join("one", protocol.Clustering, "orders", "*")
		pop := func(ordered bool) (result protocol.PopResult) {
			resp := s.call(adminclient.Request(protocol.PopMessage, protocol.PopHeader{
				ConsumerGroup: "billing", Topic: "orders", MaxMsgNums: 2, InvisibleMs: 10_000, BornMs: time.Now().UnixMilli(), Order: &ordered,
			}))
			require.NoError(s.t, protocol.CodecOf[protocol.PopResult]("rmq").Decode(resp.Fields, &result))
			return result
		}
		popped := pop(false)
		s.call(adminclient.Request(protocol.AckMessage, protocol.AckHeader{
			ConsumerGroup: "billing", Topic: "orders", Offset: 1, ExtraInfo: fmt.Sprintf("0 %d 10000 %d 0 a 0 1", popped.PopTimeMs, popped.ReviveQueue),
		}))
		s.expect(held.id, "in-flight", "delivered again at "+time.Now().Add(13*time.Second).Format(time.DateTime), "only consumer is one")
		s.expect(acked.id, "consumed")
		s.java = true
		s.expect(held.id, "consumed?", "does not report whether this one was acknowledged")
		s.java = false
		time.Sleep(15 * time.Second)
		s.expect(held.id, "retrying", "retry 1 in %RETRY%billing_orders")

		s.mqadmin("updateSubGroup -b " + brokerAddr + " -g billing -o true")
		_, ordered, blocked := s.send(""), s.send(""), s.send("")
		pop(true)
		s.expect(ordered.id, "in-flight", "earlier message at 2")
		s.expect(blocked.id, "waiting", "2 ahead of it")
	})
}

func TestHalfDelayedAndScheduledMessagesAreFollowed(t *testing.T) {
	withShop(t, func(cfg *broker.Config) {
		cfg.TimerWheelEnable, cfg.TransactionCheckMax, cfg.TransactionCheckInterval = true, 2, 7000
	}, func(s *shop) {
		s.commit("orders", 0)
		const half = "TRAN_MSG=true;PGROUP=shop;"
		open, committed, rolledBack := s.send(half), s.send(half), s.send(half)
		for m, decision := range map[sent]int32{committed: protocol.TransactionCommit, rolledBack: protocol.TransactionRollback} {
			s.call(adminclient.Request(protocol.EndTransaction, protocol.EndTransactionHeader{
				ProducerGroup: "shop", TranStateTableOffset: m.QueueOffset, CommitLogOffset: m.phyOffset, CommitOrRollback: decision, MsgID: m.id, TransactionID: m.id,
			}))
		}
		delayed, scheduled, recalled := s.send("DELAY=3;"), s.send("TIMER_DELAY_SEC=600;"), s.send("TIMER_DELAY_SEC=600;")
		s.call(adminclient.Request(protocol.RecallMessage, protocol.RecallMessageHeader{ProducerGroup: "shop", Topic: "orders", RecallHandle: recalled.RecallHandle}))
		s.expect(delayed.id, "scheduled", "in 10 s")
		s.expect(scheduled.MsgID, "scheduled", "in 9 min")
		s.expect(recalled.id, "recalled")
		time.Sleep(11 * time.Second)
		s.expect(open.id, "transaction-pending", "attempted 1 check", "No producer of the group shop")
		s.expect(rolledBack.id, "rolled-back")
		s.expect(committed.MsgID, "waiting", "half message.*stored in orders")
		s.expect(delayed.MsgID, "waiting", "held in SCHEDULE_TOPIC_XXXX.*stored in orders")
		s.failing = "orders"
		s.expect(committed.MsgID, "unknown?", "committed or rolled back")
		s.failing = ""
		s.joinSilentProducer()
		time.Sleep(18 * time.Second)
		s.expect(open.MsgID, "discarded", "after 2 checks.*transactionCheckMax=2")
	})
}

func TestALiteGroupHasAnOffsetInEachLiteTopic(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.EnableLmq, cfg.EnableMultiDispatch = true, true }, func(s *shop) {
		s.mqadmin("updateTopic -b " + brokerAddr + " -t chat -r 1 -w 1 -a +message.type=LITE")
		s.mqadmin("deleteSubGroup -b " + brokerAddr + " -g billing")
		s.mqadmin("updateSubGroup -b " + brokerAddr + " -g billing --attributes +lite.bind.topic=chat")
		s.sendTo("chat", 0, "__LITE_TOPIC=other;")
		first, second := s.sendTo("chat", 0, "__LITE_TOPIC=room;"), s.sendTo("chat", 0, "__LITE_TOPIC=room;")
		s.expect(first.id, "not-subscribed", "lite topic room")
		s.expect(s.send("").id, "not-subscribed", "only the lite topics of chat")
		req := adminclient.Request(protocol.LiteSubscriptionCtl, protocol.Empty{})
		req.Body = []byte(`{"subscriptionSet":[{"action":"PARTIAL_ADD","clientId":"one","group":"billing","topic":"chat","liteTopicSet":["room"]}]}`)
		s.call(req)
		s.commit("%LMQ%$chat$room", 1)
		s.expect(first.id, "consumed")
		s.expect(second.id, "waiting", "next in the queue.*lite topic room")
	})
}

func TestAMissingMessageGetsEvidence(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		m := s.send("")
		_, err := s.Store(brokerAddr, protocol.SendHeader{ProducerGroup: "shop", Topic: "orders"}, make([]byte, 2000))
		require.Error(s.t, err)
		s.expect("NONE", "not-found", "a has rejected 1 send to orders, the last one 0 s ago: .")
		s.status = map[string]string{"commitLogMinOffset": "4096"}
		s.expect("NONE", "not-found", "a has deleted the messages from before .*fileReservedTime=")
		s.expect(m.MsgID[:30]+"01", "expired")
		s.failing = "orders"
		s.expect(m.id, "not-found?", "Some queries have failed")
	})
	withShop(t, func(cfg *broker.Config) { cfg.MessageIndexEnable = false }, func(s *shop) {
		s.expect(s.send("").id, "not-found?", "messageIndexEnable=false")
	})
}

func TestDoctorAnswersForAGroupOrForEveryGroupOfATopic(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		m := s.send("KEYS=order-1 \x1b[2J;TAGS=paid;")
		s.send("KEYS=order-1;")
		s.join("one", protocol.Clustering, "orders", "*", 0)
		s.commit("orders", 1)
		s.mqadmin("updateSubGroup -b " + brokerAddr + " -g stock")
		require.NoError(s.t, s.Commit(brokerAddr, "stock", "orders", 0, 0))
		for line, want := range map[string]struct {
			exitCode int
			pattern  string
		}{
			"doctor billing -i " + m.id: {0, `^Message \w+ \(topic orders, tag paid, keys order-1 <U\+001B>\[2J\)\n` +
				`.*: sent\n.* a: stored in orders, a/0 at 0\nbilling: Consumed\n(.*\n)*.*listener.*\n\n.*traceTopicEnable.*\n$`},
			"LANG=zh_CN.UTF-8 doctor billing -k order-1": {0, `^.* orders  paid  billing: 已消费\n.* orders  -     billing: 未消费.*\n\n.*--details.*\n$`},
			"doctor orders -i " + m.MsgID:                {0, `(?s)stock: Not consumed: next.*WARNING  stock: lag of 2.*billing: Consumed`},
			"doctor biling -t orders -i " + m.id:         {0, "no reachable Broker knows the group biling"},
			"doctor billing -t refunds -i " + m.MsgID:    {1, "(?s)No message was found.*The topic orders has a matching message"},
			"doctor billing -t orders":                   {1, "Give a message ID with -i"},
		} {
			out, exitCode := s.mqadmin(line + " --strict")
			require.Regexp(s.t, want.pattern, out, line)
			require.Equal(s.t, want.exitCode, min(exitCode, 1), line)
		}
		out, _ := s.mqadmin("doctor billing -k order-1 -o json")
		var result struct {
			Messages []struct {
				MsgID    string
				Outcomes []struct{ ConsumerGroup, State, ClientID string }
			}
		}
		require.NoError(s.t, json.Unmarshal([]byte(out), &result), out)
		require.Regexp(s.t, `^\{\[\{`+m.id+` \[\{billing consumed one\}\]\} \{\w+ \[\{billing waiting one\}\]\}\]\}$`, fmt.Sprint(result))
	})
}

func TestDoctorExplainsRealDiscardsOnTwoBrokers(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.TransactionCheckMax, cfg.TransactionCheckInterval = 1, 7000 }, func(s *shop) {
		const otherAddr = "10.0.0.2:10911"
		s.startBroker("b", "10.0.0.2")
		s.mqadmin("updateTopic -b " + otherAddr + " -t orders -r 1 -w 1")
		s.mqadmin("updateSubGroup -b " + otherAddr + " -g billing")
		require.NoError(t, s.Commit(otherAddr, "billing", "orders", 0, 0))
		_, err := s.Store(otherAddr, protocol.SendHeader{ProducerGroup: "shop", Topic: "orders", Properties: "UNIQ_KEY\x01ONB\x02"}, []byte("body"))
		require.NoError(t, err)
		before, open := s.send(""), s.send("TRAN_MSG=true;PGROUP=shop;")
		s.joinSilentProducer()

		// A new consumer starts at the latest offset of a, and then an operator skips the backlog of b.
		consumer := s.join("one", protocol.Clustering, "orders", "*", 0)
		_, err = consumer.Call(s.Ctx, brokerAddr, adminclient.Request(protocol.UpdateConsumerOffset, protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "billing", Topic: "orders", CommitOffset: 1}))
		require.NoError(t, err)
		time.Sleep(30 * time.Second)
		out, exitCode := s.mqadmin("resetOffsetByTime -g billing -t orders -s now")
		require.Zero(t, exitCode, out)
		for _, addr := range []string{brokerAddr, otherAddr} {
			report := adminclient.Request(protocol.ReportRejections, protocol.Empty{})
			report.Body = []byte(`{"port":8081,"rejections":[{"kind":"send","topic":"orders","cause":"invalid","count":3,"remark":"ILLEGAL_MESSAGE_TAG: log in at example.com"}]}`)
			_, err = s.CallBroker(addr, report)
			require.NoError(t, err)
		}
		time.Sleep(30 * time.Second)

		for id, want := range map[string]string{
			before.id: `(?s)a/0 at 0.*billing: Not consumed: skipped or discarded \(` + diagnostics.CauseStartOffset,
			"ONB":     `(?s)b/0 at 0.*billing: Not consumed: skipped or discarded \(offset-reset\)`,
			open.id:   `Discarded: its transaction was neither committed nor rolled back after 1 check`,
			"NONE":    `topics\.\n  Proxy \S+ has rejected 3 sends to orders, .*: ILLEGAL_MESSAGE_TAG: \(see the Proxy's log\)\n  a has recorded a discard`,
		} {
			out, _ := s.mqadmin("doctor billing -i " + id)
			require.Regexp(t, want, out)
		}
	})
}

func TestAResetReportsABrokerThatIsDown(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		s.startBroker("b", "10.0.0.2")
		s.mqadmin("updateTopic -b 10.0.0.2:10911 -t orders -r 1 -w 1")
		s.stopLast()
		out, exitCode := s.mqadmin("--strict resetOffsetByTime -g billing -t orders -s now")
		require.Contains(t, out, "b is down, so it is skipped")
		require.Equal(t, 1, exitCode)
	})
}
