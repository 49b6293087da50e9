// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// sendLongest sends a message to topic T with the longest value of the property "long" that the Broker accepts.
func sendLongest(t *testing.T, call func(code int32, fields, body string) *protocol.Command, fields, pairs string) (value string, sent *protocol.Command) {
	t.Helper()
	for n := message.MaxPropertiesBytes - len(props(pairs)); ; n-- {
		value = strings.Repeat("v", n)
		sent = call(protocol.SendMessage, sendFields("T", fields+" properties="+props(pairs+" long="+value)), "full")
		if sent.Code != protocol.MessageIllegal {
			require.Equal(t, protocol.Success, sent.Code, sent.Remark)
			return value, sent
		}
	}
}

// sendFullBatchItem sends a message with maximum-size properties, none of which the Broker could trim.
func sendFullBatchItem(call func(code int32, fields, body string) *protocol.Command) (value string) {
	text := props("UNIQ_KEY=A") + "long\x01"
	value = strings.Repeat("v", message.MaxPropertiesBytes-len(text))
	call(protocol.SendMessage, sendFields("T", "batch=true"), string(message.AppendBatchItem(nil, 0, []byte("full"), text+value)))
	return value
}

func requireLong(t *testing.T, m *message.Message, want string) {
	t.Helper()
	got, _ := m.Property("long")
	require.True(t, got == want, "the user's property has %d of %d bytes", len(got), len(want))
}

func TestFullHalfMessageIsCheckedAndCommitted(t *testing.T) {
	t.Parallel()
	for name, more := range map[string]string{"plain": "", "timed": "TIMER_DELAY_SEC=1"} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				f := newTxnFixture(t, nil)
				value, _ := sendLongest(t, f.w.call, fmt.Sprint("sysFlag=4 bornTimestamp=", f.clock.Now().UnixMilli()), "TRAN_MSG=true PGROUP=P UNIQ_KEY=A "+more)
				f.send("later", "")
				var full half
				for range 2 {
					f.round(checkIntervalMs * time.Millisecond)
					full, _ = f.nextCheckBack()
					later, _ := f.nextCheckBack()
					require.Equal(t, []string{"full", "later"}, []string{full.body, later.body})
				}
				require.Equal(t, protocol.Success, f.end(full, protocol.TransactionCommit, "fromTransactionCheck=true msgId=A").Code)
				(&timerFixture{t: t, clock: f.clock.steppedClock, b: f.b}).expect("full")
				requireLong(t, &f.b.records("T")[0], value)
			})
		})
	}
}

// No Broker stores a half message without trimmable properties, but the check-back round must not depend on that.
func TestHalfMessageWithoutRoomBlocksNoRound(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTxnFixture(t, nil)
		text := props("TRAN_MSG=true PGROUP=P UNIQ_KEY=A REAL_TOPIC=T REAL_QID=0") + "long\x01"
		_, err := f.b.store.Put(&message.Message{
			Topic: message.HalfTopic, Body: []byte("full"), BornTimestampMs: f.clock.Now().UnixMilli(), BornHost: f.b.storeHost, StoreHost: f.b.storeHost,
			Properties: text + strings.Repeat("v", message.MaxPropertiesBytes-len(text)),
		})
		require.NoError(t, err)
		f.send("later", "")
		f.round(checkIntervalMs * time.Millisecond)
		full, _ := f.nextCheckBack()
		later, _ := f.nextCheckBack()
		require.Equal(t, []string{"full", "later"}, []string{full.body, later.body})
		abandoned := f.b.records(message.TransCheckMaxTimeTopic)
		require.Len(t, abandoned, 1)
		require.Equal(t, protocol.Success, f.w.call(protocol.ResumeCheckHalfMessage, "msgId="+abandoned[0].MsgID, "").Code)
		require.Equal(t, protocol.Success, f.end(full, protocol.TransactionCommit, "fromTransactionCheck=true msgId=A").Code)
		require.Equal(t, []string{"full"}, f.delivered())
	})
}

func TestFullDelayedMessageIsDelivered(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pairs  string
		change func(*Config)
	}{
		"level":    {"DELAY=1", nil},
		"timer":    {"TIMER_DELAY_SEC=1", nil},
		"rolled":   {"TIMER_DELAY_SEC=9", func(c *Config) { c.TimerRollWindowSlot = 2 }},
		"checksum": {"TIMER_DELAY_SEC=1", func(c *Config) { c.EnabledAppendPropCRC = true }},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				f := newTimerFixture(t, c.change)
				value, _ := sendLongest(t, f.w.call, "", "UNIQ_KEY=A "+c.pairs)
				f.expect("full")
				requireLong(t, &f.b.records("T")[0], value)
			})
		})
	}
}

func TestWaitingMessagesSurviveStricterSettings(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newTimerFixture(t, nil)
		large := strings.Repeat("x", 200_000)
		f.sent("first", "DELAY=2")
		require.Equal(t, protocol.Success, f.w.call(protocol.SendMessage, sendFields("T", "properties="+props("DELAY=2")), large).Code)
		value, _ := sendLongest(t, f.w.call, "", "UNIQ_KEY=A DELAY=2")
		f.cfg = func(c *Config) { c.MaxMessageSize, c.EnabledAppendPropCRC = 1000, true }
		f.restart()
		f.expect("first", large, "full")
		requireLong(t, &f.b.records("T")[2], value)
	})
}

func TestFullMessageIsSentBack(t *testing.T) {
	longGroup := strings.Repeat("g", message.MaxGroupBytes)
	for name, c := range map[string]struct {
		batch                 bool
		group, level          string
		wantTopic, wantOrigin string
	}{
		"retry":                   {false, "G", "1", message.ScheduleTopic, "T"},
		"retry without delay":     {false, longGroup, "1", message.RetryTopic(longGroup), "T"},
		"dead letter":             {false, "G", "-1", "%DLQ%G", "T"},
		"retry of a batch item":   {true, "G", "1", "%RETRY%G", ""},
		"batch item, dead letter": {true, "G", "-1", "%DLQ%G", ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBareBroker(t, nil)
			var value string
			if c.batch {
				value = sendFullBatchItem(b.mustCall)
			} else {
				value, _ = sendLongest(t, b.call, "", "UNIQ_KEY=A")
			}
			b.mustCall(protocol.ConsumerSendMsgBack, fmt.Sprintf("group=%s offset=0 originTopic=T delayLevel=%s", c.group, c.level), "")
			m := b.last(c.wantTopic, 0)
			requireLong(t, m, value)
			origin, _ := m.Property(message.PropRetryTopic)
			require.Equal(t, []any{c.wantOrigin, int32(1), "A"}, []any{origin, m.ReconsumeTimes, m.UniqKey()})
		})
	}
}

// An ordered consumer sends a failed message to its retry topic itself, with additional properties.
func TestFullMessageIsAcceptedByARetryTopic(t *testing.T) {
	b := newBareBroker(t, nil)
	value, sent := sendLongest(t, b.call, "", "UNIQ_KEY=A")
	text := b.stored(sent).Properties + props("RETRY_TOPIC=T RECONSUME_TIME=17 MAX_RECONSUME_TIMES=16 DELAY=19 MIN_OFFSET=0 MAX_OFFSET=1")
	b.mustSend("%RETRY%G", "reconsumeTimes=17 properties="+text, "full")
	requireLong(t, b.last("%DLQ%G", 0), value)
}

func TestFullMessageIsPoppedAgain(t *testing.T) {
	for _, c := range []struct {
		name      string
		send      func(m *popModel) string
		wantTopic string
	}{
		{"longest", func(m *popModel) string {
			value, _ := sendLongest(t, m.call, "", "UNIQ_KEY=A")
			return value
		}, "T"},
		{"no room for POP_CK", func(m *popModel) string {
			value := strings.Repeat("v", 32_640)
			m.mustCall(protocol.SendMessage, sendFields("T", "properties="+props("UNIQ_KEY=A long="+value)), "full")
			return value
		}, "T"},
		{"batch item", func(m *popModel) string { return sendFullBatchItem(m.mustCall) }, message.PopRetryTopic("T", "G")},
	} {
		t.Run(c.name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, 1, nil)
				value := c.send(m)
				m.mustCall(protocol.SendMessage, sendFields("T", ""), "later")
				for attempt := range int32(3) {
					body := m.mustCall(protocol.PopMessage, popFields("T", "invisibleTime=2000"), "").Body
					require.Equal(t, []string{"full", "later"}, bodiesOf(t, body))
					var first message.Message
					require.NoError(t, message.DecodeRecord(body, &first))
					requireLong(t, &first, value)
					require.Equal(t, attempt, first.ReconsumeTimes)
					if attempt > 0 {
						_, hasReceipt := first.Property(message.PropPopCK)
						require.Equal(t, []any{c.wantTopic, c.wantTopic == "T"}, []any{first.Topic, hasReceipt})
					}
					m.pass(2 * time.Second)
					m.pass(popLate)
				}
			})
		})
	}
}

// An acting master delivers by forwarding to another master, which adds its own properties.
func TestFullMessageIsAcceptedByAnotherMaster(t *testing.T) {
	f := newTimerFixture(t, nil)
	value, _ := sendLongest(t, f.w.call, "", "UNIQ_KEY=A")
	m := f.b.records("T")[0]
	m.SetProperty(message.PropTimerEnqueueMs, "1700000000000")
	m.SetProperty(message.PropTimerDequeueMs, "1700000000000")
	require.NoError(t, f.b.cluster.Send(t.Context(), "0.0.0.0:10911", &m))
	requireLong(t, &f.b.records("T")[1], value)
}
