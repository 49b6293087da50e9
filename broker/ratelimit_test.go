// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/ratelimit"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// tenant is a client of a Broker with a frozen clock.
type tenant struct {
	*testConn
	b     *liveBroker
	clock *steppedClock
}

func newTenant(t *testing.T, change func(*Config)) *tenant {
	clock := newSteppedClock(time.UnixMilli(timerStartMs))
	b := newBroker(t, vfs.NewMem(), clock, change)
	return &tenant{dial(t, b, "10911"), b, clock}
}

func (w *tenant) must(code int32, fields, body string) *protocol.Command {
	w.t.Helper()
	resp := w.call(code, fields, body)
	require.Equal(w.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (w *tenant) awaitHeld(n int) {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool { return w.b.limits.Delayed.Len() == n }, "requests are held")
}

// responseAfter requires that the last request is delayed by about d while other requests are served.
func (w *tenant) responseAfter(d time.Duration) *protocol.Command {
	w.t.Helper()
	w.awaitHeld(1)
	w.clock.Advance(d - time.Millisecond)
	w.call(protocol.GetMaxOffset, "topic=T queueId=0", "")
	require.Equal(w.t, 1, w.b.limits.Delayed.Len())
	w.clock.Advance(2 * time.Millisecond)
	w.awaitHeld(0)
	return w.readResponse()
}

func (w *tenant) requireRejected(why string) {
	w.t.Helper()
	resp := w.responseAfter(ratelimit.RejectionDelay)
	require.Equal(w.t, protocol.SystemBusy, resp.Code)
	require.Contains(w.t, resp.Remark, why)
}

// hundredBytes exhausts a limit of 1 byte per second for the rest of a test.
var hundredBytes = strings.Repeat("x", 100)

func TestSendsOverARateLimitAreRejected(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		w := newTenant(t, nil)
		for rule, why := range map[string]string{
			"topic:T=1B":   "[LIMIT]topic T is over its limit of 1 bytes a second (topic:T in sendLimits)",
			"group:*=1B":   "group P is over",
			"address:*=1B": "address 127.0.0.1 is over",
		} {
			w.must(protocol.UpdateBrokerConfig, "", "sendLimits="+rule)
			w.must(protocol.SendMessage, sendFields("T", ""), hundredBytes)
			for _, code := range []int32{protocol.SendMessage, protocol.SendReplyMessage} {
				w.send(code, sendFields("T", ""), "x")
				w.requireRejected(why)
			}
			for _, code := range []int32{protocol.SendMessageV2, protocol.SendBatchMessage, protocol.SendReplyMessageV2} {
				w.send(code, "a=P b=T e=0 f=0 g=1 h=0", "x")
				w.requireRejected(why)
			}
		}
		require.Len(t, w.b.records("T"), 3)
		require.Contains(t, w.call(protocol.UpdateBrokerConfig, "", "sendLimits=topic:T=many").Remark, `sendLimits: "topic:T=many"`)
		w.must(protocol.UpdateBrokerConfig, "", "sendLimits=;")
		w.must(protocol.SendMessage, sendFields("T", ""), "x")
	})
}

func TestInternalCredentialsAreNotRateLimited(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for rule, secured := range map[string]bool{"user:*=1B": true, "topic:T=1B": false} {
			w := newTenant(t, func(c *Config) {
				c.SendLimits, c.AuthenticationEnabled = rule, secured
				c.InitAuthenticationUser, c.InnerClientCredentials = `{"username":"shop","password":"pw"}`, `{"accessKey":"inner","secretKey":"pw"}`
			})
			sendAs := func(user, password string) {
				req := remotingtest.Request(protocol.SendMessage, sendFields("T", ""), hundredBytes)
				remoting.Credentials{AccessKey: user, SecretKey: password}.Sign(req)
				w.WriteFrame(req)
			}
			for _, user := range []string{"inner", "shop", "inner"} {
				sendAs(user, "pw")
				require.Equal(t, protocol.Success, w.readResponse().Code)
			}
			if secured {
				sendAs("shop", "pw")
				w.requireRejected("user shop is over")
				continue
			}
			sendAs("inner", "wrong")
			w.requireRejected("topic T is over")
		}
		listed := newTenant(t, func(c *Config) { c.SendLimits, c.UnlimitedAddresses = "topic:T=1B", "127.0.0.0/8" })
		for range 2 {
			listed.must(protocol.SendMessage, sendFields("T", ""), hundredBytes)
		}
	})
}

func TestConsumersOverARateLimitAreThrottled(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			code, nothing int32
			fields        string
		}{
			{protocol.PullMessage, protocol.PullRetryImmediately, pullFields("T", 1, "maxMsgNums=1 sysFlag=6")},
			{protocol.LitePullMessage, protocol.PullRetryImmediately, pullFields("T", 1, "maxMsgNums=1 sysFlag=6")},
			{protocol.PopMessage, protocol.PollingTimeout, popFields("T", "maxMsgNums=1 pollTime=15000 invisibleTime=600000")},
		} {
			w := newTenant(t, func(c *Config) { c.ConsumeLimits = "group:G=1,1KB" })
			for range 2 {
				w.must(protocol.SendMessage, sendFields("T", ""), strings.Repeat("x", 10_000))
			}
			size := len(w.must(c.code, c.fields, "").Body)
			turn := w.clock.Now().Add(time.Duration(size)*time.Millisecond - time.Second)
			w.must(c.code, c.fields+" consumerGroup=other", "")

			w.send(c.code, c.fields, "")
			resp := w.responseAfter(ratelimit.MaxThrottle)
			require.Equal(t, c.nothing, resp.Code)
			require.Contains(t, resp.Remark, "group:G in consumeLimits")
			if next, isPull := resp.Field("nextBeginOffset"); isPull {
				require.Equal(t, "1", next)
			}
			w.send(c.code, c.fields, "")
			require.Len(t, bodiesOf(t, w.responseAfter(w.clock.Until(turn)).Body), 1)

			leaving := dial(t, w.b, "10911")
			leaving.send(c.code, c.fields, "")
			w.awaitHeld(1)
			leaving.Close()
			w.awaitHeld(0)

			w.send(c.code, c.fields, "")
			w.awaitHeld(1)
			require.NoError(t, w.b.stop())
			require.Equal(t, c.nothing, w.readResponse().Code, "shutdown completes the request")
		}
	})
}

func TestQueriesAreChargedByResponseSize(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		w := newTenant(t, func(c *Config) { c.QueryLimits = "topic:T=10B" })
		w.must(protocol.SendMessage, sendFields("T", ""), "x")
		w.must(protocol.GetTopicStatsInfo, "topic=T", "")
		w.send(protocol.GetTopicStatsInfo, "topic=T", "")
		w.requireRejected("topic:T in queryLimits")
	})
}

func TestReplicationIsNotRateLimited(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) {
			c.SendLimits, c.ConsumeLimits, c.QueryLimits = "address:*=1B", "address:*=1B", "address:*=1B"
		})
		w := &tenant{testConn: dial(t, p.master, "10911")}
		w.must(protocol.SendMessage, sendFields("T", ""), hundredBytes)
		w.must(protocol.PullMessage, pullFields("T", 0, ""), "")
		w.must(protocol.GetTopicStatsInfo, "topic=T", "")
		p.stop(p.slave)
		p.startSlave()
		p.until("the slave has topic and message", func() bool {
			_, known := p.slave.Topic("T")
			return known && len(p.slave.records("T")) == 1 && p.slave.replication.ConnectedMaster() != ""
		})
		l := p.master.limits
		require.Zero(t, l.Send.Exceeded()["address:*"]+l.Consume.Exceeded()["address:*"]+l.Query.Exceeded()["address:*"])
	})
}
