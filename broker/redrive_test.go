// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"encoding/json/v2"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/model/control"
	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// deadFixture is a Broker in virtual time with the dead letters of one group.
type deadFixture struct {
	t      *testing.T
	disk   *vfs.Mem
	change func(*Config)
	b      *liveBroker
	w      *testConn
	group  string
}

func withDeadLetters(t *testing.T, change func(*Config), test func(t *testing.T, f *deadFixture)) {
	withVirtualTime(t, func(t *testing.T) {
		f := &deadFixture{t: t, disk: vfs.NewMem(), change: change, group: "G"}
		f.start()
		test(t, f)
	})
}

func (f *deadFixture) start() {
	f.b = newBroker(f.t, f.disk, clockwork.NewRealClock(), f.change)
	f.w = dial(f.t, f.b, "10911")
}

func (f *deadFixture) restart() {
	require.NoError(f.t, f.b.stop())
	f.start()
}

func (f *deadFixture) must(code int32, fields, body string) *protocol.Command {
	f.t.Helper()
	resp := f.w.call(code, fields, body)
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// kill sends messages, which the group's consumer then moves to the dead-letter queue.
func (f *deadFixture) kill(topic, properties string, bodies ...string) {
	for _, body := range bodies {
		id, _ := f.must(protocol.SendMessage, sendFields(topic, "queueId=0 properties="+props("UNIQ_KEY=ID"+body+" "+properties)), body).Field("msgId")
		_, phyOffset, err := message.ParseOffsetMsgID(id)
		require.NoError(f.t, err)
		f.sendBack(phyOffset)
	}
}

func (f *deadFixture) sendBack(phyOffset int64) {
	f.must(protocol.ConsumerSendMsgBack, fmt.Sprintf("group=%s offset=%d delayLevel=-1 unitMode=false", f.group, phyOffset), "")
}

func (f *deadFixture) request(code int32, r deadletter.Request) (resp deadletter.Response) {
	f.t.Helper()
	if r.Limit == 0 {
		r.Limit = deadletter.MaxLimit
	}
	body, err := json.Marshal(r)
	require.NoError(f.t, err)
	require.NoError(f.t, json.Unmarshal(f.must(code, "group="+f.group, string(body)).Body, &resp))
	return resp
}

func (f *deadFixture) redrive(s deadletter.Selection) deadletter.Response {
	f.t.Helper()
	return f.request(protocol.RedriveDeadLetters, deadletter.Request{Selection: s, Consumer: deadletter.Remoting})
}

func (f *deadFixture) requireStates(want string) {
	f.t.Helper()
	resp := f.request(protocol.GetDeadLetters, deadletter.Request{Selection: deadletter.Selection{States: deadletter.States}, List: true})
	var got []byte
	for _, l := range resp.Letters {
		got = append(got, l.State[0])
	}
	require.Equal(f.t, want, string(got))
	count := func(state string) int64 { return int64(strings.Count(want, state)) }
	require.Equal(f.t, deadletter.Counts{New: count("n"), Redriven: count("r"), Discarded: count("d")}, resp.Queue.Counts)
	require.EqualValues(f.t, strings.Index(want+"n", "n"), resp.Queue.FirstNew-resp.Queue.First)
}

func (f *deadFixture) bodies(topic string) (bodies []string) {
	for _, m := range f.b.records(topic) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func (f *deadFixture) pop(group, topic, more string) []string {
	return bodiesOf(f.t, f.w.call(protocol.PopMessage, popFields(topic, "consumerGroup="+group+" "+more), "").Body)
}

func TestARedriveDeliversEachDeadLetterOnceWithFreshAttempts(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "TAGS=paid mine=1 RECONSUME_TIME=17", "a", "b", "c")
		preview := f.request(protocol.GetDeadLetters, deadletter.Request{Consumer: deadletter.Remoting})
		require.Equal(t, []deadletter.TopicCount{{Topic: "T", Count: 3, RetryTopic: "%RETRY%G"}}, preview.Topics)
		f.requireStates("nnn")

		f.kill("T", "", "after the preview")
		require.Equal(t, preview.Topics, f.redrive(deadletter.Selection{Before: preview.Before}).Topics)
		f.restart()
		require.Empty(t, f.redrive(deadletter.Selection{Before: preview.Before}).Topics)
		f.requireStates("rrrn")
		require.Equal(t, []string{"a", "b", "c"}, f.bodies("%RETRY%G"))
		require.Len(t, f.bodies("T"), 4)

		copied := f.b.records("%RETRY%G")[0]
		properties := message.ParseProperties(copied.Properties)
		require.Zero(t, copied.ReconsumeTimes)
		require.Subset(t, properties, map[string]string{"UNIQ_KEY": "IDa", "TAGS": "paid", "mine": "1", "RETRY_TOPIC": "T"})
		require.NotContains(t, properties, "DELAY")
		require.NotContains(t, properties, "RECONSUME_TIME")

		f.sendBack(copied.PhyOffset)
		f.requireStates("rrrnn")
		f.redrive(deadletter.Selection{IDs: []string{"ida"}})
		f.requireStates("rrrnr")
	})
}

func TestConcurrentRedrivesCopyEachDeadLetterOnce(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "", "a", "b", "c")
		var runs sync.WaitGroup
		for range 4 {
			other := *f
			other.w = dial(t, f.b, "10911")
			runs.Go(func() { other.redrive(deadletter.Selection{}) })
		}
		runs.Wait()
		require.Equal(t, []string{"a", "b", "c"}, f.bodies("%RETRY%G"))
	})
}

func TestDeadLettersAreSelectedByAllConditions(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "TAGS=x KEYS=k1", "a")
		time.Sleep(time.Second)
		middle := time.Now().UnixMilli()
		f.kill("T", "TAGS=y KEYS=k10", "b")
		time.Sleep(time.Second)
		f.kill("U", "TAGS=x KEYS=k1", "c")
		for want, s := range map[string]deadletter.Selection{
			"abc": {}, "ac": {Tag: "x", Key: "k1"}, "a": {Topic: "T", Key: "k1"}, "bc": {BeginMs: middle}, "ab": {EndMs: middle + 500},
			"c": {Offsets: []int64{9, 2, 2, -1}}, "b": {IDs: []string{"IDb", "unknown"}}, "": {Offsets: []int64{}},
		} {
			got := ""
			for r := (deadletter.Request{Selection: s, Limit: 1, List: true}); ; {
				resp := f.request(protocol.GetDeadLetters, r)
				for _, l := range resp.Letters {
					got += strings.TrimPrefix(l.MessageID, "ID")
				}
				if r.From = resp.Next; resp.Done {
					break
				}
			}
			require.Equal(t, want, got)
		}
		for _, body := range []string{``, `{"selection":{"tags":"x"},"limit":1}`, `{"limit":1001}`, `{"selection":{"states":["old"]},"limit":1}`} {
			require.Equal(t, protocol.InvalidParameter, f.w.call(protocol.RedriveDeadLetters, "group=G", body).Code, body)
		}
		f.requireStates("nnn")
	})
}

func TestDiscardedDeadLettersAreRedrivenOnlyOnRequest(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "", "seen", "b", "c")
		f.b.offsets.Commit(deadletter.SeenGroup, "%DLQ%G", 0, 1)
		f.request(protocol.DiscardDeadLetters, deadletter.Request{Selection: deadletter.Selection{Offsets: []int64{2}}})
		f.requireStates("dnd")
		f.redrive(deadletter.Selection{})
		f.request(protocol.DiscardDeadLetters, deadletter.Request{Selection: deadletter.Selection{States: deadletter.States}})
		f.restart()
		f.requireStates("drd")
		f.redrive(deadletter.Selection{States: []deadletter.State{deadletter.Discarded}})
		f.requireStates("rrr")
		require.Equal(t, []string{"b", "seen", "c"}, f.bodies("%RETRY%G"))
	})
}

func TestACrashWithinARedriveRepeatsAndLosesNothing(t *testing.T) {
	for kept, want := range []string{"nnn", "rnn", "rrn", "rrr"} {
		t.Run(want, func(t *testing.T) {
			withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
				f.kill("T", "", "a", "b", "c")
				f.redrive(deadletter.Selection{})
				copies := f.b.records("%RETRY%G")
				end := copies[2].PhyOffset + int64(copies[2].StoreSize)
				if kept < len(copies) {
					end = copies[kept].PhyOffset
				}
				require.NoError(t, f.b.store.TruncateTo(end))
				f.requireStates(want)
				f.restart()
				f.requireStates(want)
				f.redrive(deadletter.Selection{})
				f.restart()
				f.requireStates("rrr")
				require.Equal(t, []string{"a", "b", "c"}, f.bodies("%RETRY%G"))
			})
		})
	}
}

func TestARecreatedDeadLetterQueueHasNoOldStates(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.kill("T", "", "a", "b")
		old := f.redrive(deadletter.Selection{})
		f.must(protocol.DeleteTopicInBroker, "topic=%DLQ%G", "")
		f.kill("T", "", "c", "d", "e")
		f.requireStates("nnn")
		require.Empty(t, f.redrive(deadletter.Selection{Offsets: []int64{0}, Before: old.Before}).Topics)
		f.redrive(deadletter.Selection{Offsets: []int64{1}})
		f.restart()
		f.requireStates("nrn")
	})
}

func TestARedriveReachesNoGroupThatSharesTheRetryTopic(t *testing.T) {
	withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
		f.group = "shop"
		f.must(protocol.UpdateAndCreateTopic, newTopicFields("paid", ""), "")
		f.kill("order_paid", "", "a")
		f.kill("order_paid", "K="+strings.Repeat("x", message.MaxPropertiesBytes-100), "b")
		require.Equal(t, []string{"a", "b"}, f.pop("shop", "order_paid", "invisibleTime=3600000"))
		resp := f.request(protocol.RedriveDeadLetters, deadletter.Request{Consumer: deadletter.GRPC})
		require.Equal(t, []deadletter.TopicCount{{Topic: "order_paid", Count: 2, RetryTopic: sharedRetry}}, resp.Topics)
		require.Empty(t, f.pop("shop_order", "paid", ""))
		require.Equal(t, []string{"a", "b"}, f.pop("shop", "order_paid", ""))
		_, dummy := f.b.groups.Get("shop_order_paid")
		require.False(t, dummy)
	})
}

func TestARedriveFindsTheRetryTopicThatTheGroupReads(t *testing.T) {
	heartbeat := func(consumeType, model string, topics ...string) func(*deadFixture) {
		return func(f *deadFixture) {
			data := protocol.ConsumerData{GroupName: "G", ConsumeType: consumeType, MessageModel: model, ConsumeFromWhere: protocol.ConsumeFromLastOffset}
			for _, topic := range topics {
				data.SubscriptionDataSet = append(data.SubscriptionDataSet, protocol.SubscriptionData{Topic: topic, SubString: "*", ExpressionType: "TAG"})
			}
			body, err := json.Marshal(protocol.Heartbeat{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{data}})
			require.NoError(f.t, err)
			f.must(protocol.HeartBeat, "", string(body))
		}
	}
	group := func(members string) func(*deadFixture) {
		return func(f *deadFixture) {
			f.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G",`+members+`}`)
		}
	}
	pulled := func(f *deadFixture) { f.must(protocol.PullMessage, pullFields("T", 0, "consumerGroup=G"), "") }
	popped := func(f *deadFixture) {
		f.pop("G", "T", "")
		time.Sleep(time.Minute)
	}
	poppedWithoutFailure := func(f *deadFixture) {
		f.b.offsets.Commit("G", "T", 0, 1)
		f.must(protocol.SendMessage, sendFields("T", "queueId=0"), "b")
		require.Equal(f.t, []string{"b"}, f.pop("G", "T", "invisibleTime=3600000"))
	}
	grpcPush := heartbeat(protocol.ConsumePassively, protocol.Clustering, "T")
	restart := (*deadFixture).restart
	type steps []func(*deadFixture)
	for name, c := range map[string]struct {
		steps steps
		want  string
	}{
		"never read":         {nil, "unknown-consumer"},
		"push":               {steps{popped, heartbeat(protocol.ConsumePassively, protocol.Clustering, "T", "%RETRY%G")}, "%RETRY%G"},
		"push, offline":      {steps{pulled, restart}, "%RETRY%G"},
		"gRPC":               {steps{pulled, grpcPush}, "%RETRY%G_T"},
		"gRPC, offline":      {steps{popped, restart}, "%RETRY%G_T"},
		"ordered, offline":   {steps{group(`"consumeMessageOrderly":true`)}, "%RETRY%G_T"},
		"both, offline":      {steps{pulled, popped, restart}, "unknown-consumer"},
		"moved, offline":     {steps{pulled, poppedWithoutFailure, restart}, "unknown-consumer"},
		"simple after push":  {steps{pulled, heartbeat(protocol.ConsumeActively, protocol.Clustering, "T")}, "unknown-consumer"},
		"broadcast":          {steps{heartbeat(protocol.ConsumePassively, protocol.Broadcasting, "T")}, "no-retries"},
		"gRPC broadcast":     {steps{group(`"attributes":{"+consume.mode":"broadcast"}`)}, "no-retries"},
		"lite":               {steps{group(`"attributes":{"+lite.bind.topic":"T"}`)}, "no-retries"},
		"gRPC, topic gone":   {steps{grpcPush, func(f *deadFixture) { f.must(protocol.DeleteTopicInBroker, "topic=T", "") }}, "no-topic"},
		"the group was gone": {steps{func(f *deadFixture) { f.must(protocol.DeleteSubscriptionGroup, "groupName=G", "") }}, "no-group"},
	} {
		t.Run(name, func(t *testing.T) {
			withDeadLetters(t, nil, func(t *testing.T, f *deadFixture) {
				f.kill("T", "", "a")
				for _, step := range c.steps {
					step(f)
				}
				got := f.request(protocol.RedriveDeadLetters, deadletter.Request{}).Topics[0]
				require.Equal(t, c.want, got.RetryTopic+string(got.Problem))
				f.requireStates(map[bool]string{true: "r", false: "n"}[got.Problem == ""])
			})
		})
	}
}

func TestArchivedDeadLettersKeepTheirStates(t *testing.T) {
	small := func(c *Config) { c.CommitLogFileSize, c.MaxMessageSize = 64<<10, 32<<10 }
	withDeadLetters(t, small, func(t *testing.T, f *deadFixture) {
		f.must(protocol.UpdateAndCreateTopic, newTopicFields("%DLQ%G", "attributes=+reserve.time=1000"), "")
		f.kill("T", "", "a", "b", "c")
		f.redrive(deadletter.Selection{Offsets: []int64{0}})
		f.request(protocol.DiscardDeadLetters, deadletter.Request{Selection: deadletter.Selection{Offsets: []int64{2}}})
		for range 8 {
			f.must(protocol.SendMessage, sendFields("T", ""), strings.Repeat("x", 30<<10))
		}
		time.Sleep(time.Minute)
		require.NoError(t, f.b.stop())
		time.Sleep(100 * time.Hour)
		f.start()
		for start, first := time.Now(), int64(0); first < 3; time.Sleep(10 * time.Second) {
			require.Less(t, time.Since(start), 10*time.Minute, "retention must delete the records of both changes")
			f.b.store.DeleteExpired()
			first, _, _ = f.b.store.QueueRangeWithUnconfirmed(control.Topic, 9)
		}
		f.restart()
		time.Sleep(time.Minute)
		f.requireStates("rnd")
		f.redrive(deadletter.Selection{})
		f.requireStates("rrd")
		require.Equal(t, []string{"b"}, bodiesOf(t, f.must(protocol.PullMessage, pullFields("%RETRY%G", 1, "consumerGroup=G"), "").Body))
	})
}
