// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func (r *router) switchFails(text string) {
	r.w.Helper()
	_, err := r.command().Switch(r.w.Context(), "billing", 10*time.Second)
	require.ErrorContains(r.w, err, text)
}

func TestSwitchAndStatusReportCopiesWhoseOriginalsAreGone(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		back := w.route(sh, hz, "groups=billing")
		hz.send(0, 60)
		waitSync()
		hz.remove(orders)
		hz.create(orders, 1, 6)
		sh.commit(0, 10)
		sh.sendBack(3)
		waitSync()
		const named = "51 unfinished messages of billing in sh have no copy in hz (orders: 50 in queue broker-a/0 between the offsets 10 and 59, " +
			"1 waiting for a retry, such as 00000000000000000000000000000004)"
		back.switchFails(named)
		require.Contains(w, back.errors(), named)
	})
}

func TestSwitchGoesBackToAReplayOfTheTargetsOwnMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		back := w.route(sh, hz)
		hz.send(0, 35)
		waitSync()
		sh.send(0, 5)
		waitSync()
		hz.commit(0, 40)
		sh.commit(0, 10)
		back.switchBilling()
		require.Equal(w, 10, hz.offset(0))
	})
}

func TestSwitchDoesNotTrustATooEarlyStartOffset(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		hz.send(0, 10)
		r := w.route(hz, sh)
		hz.send(0, 5)
		hz.commit(0, 2)
		waitDurable()
		r.stop()
		w.must(sh.nameServer, protocol.DeleteKVConfig, "namespace=ROUTE key=queues:hz:orders", "")
		w.route(hz, sh, "start=earliest").switchFails("8 unfinished messages of billing in hz have no copy in sh")
	})
}

func TestSwitchWaitsForConsumersThatAreNotRegistered(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, withPops), w.region("sh", 1)
		r := w.route(hz, sh)
		hz.send(0, 30)
		hz.commit(0, 0)
		go func() {
			for offset := range 31 {
				time.Sleep(time.Second)
				hz.commit(0, offset)
			}
		}()
		r.switchFails("they are not registered")
		time.Sleep(30 * time.Second)
		go func() { // this long poll times out without a message
			_, _ = w.client.Call(w.Context(), hz.addr, remotingtest.Request(protocol.PopMessage, "consumerGroup=billing topic=orders queueId=-1 maxMsgNums=1 invisibleTime=9000 pollTime=25000", ""))
		}()
		r.switchFails("they are not registered")
		waitSync()
		r.switchBilling()
	})
}

func TestSwitchAfterTopicRecreationHasNoDuplicates(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 200)
		hz.commit(0, 200)
		waitSync()
		hz.remove(orders)
		hz.create(orders, 1, 6)
		hz.send(0, 5)
		w.call(hz.addr, protocol.PullMessage, "consumerGroup=billing topic=orders queueId=0 queueOffset=0 maxMsgNums=5 sysFlag=4", "")
		hz.commit(0, 5)
		waitSync()
		r.switchBilling()
		require.Equal(w, 205, sh.offset(0))
	})
}

func TestTheTargetsGroupHasTheSourcesSettings(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1, "autoCreateSubscriptionGroup=true")
		r := w.route(hz, sh, "groups=billing")
		hz.commit(0, 0)
		w.must(hz.addr, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing","consumeMessageOrderly":true,"retryMaxTimes":3,"retryQueueNums":2,`+
			`"groupRetryPolicy":{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":2000,"max":60000,"multiplier":3}}}`)
		require.Empty(w, r.errors()) // status must not create the group
		waitSync()
		var configs [2]protocol.GroupConfig
		for i, n := range []*region{hz, sh} {
			require.NoError(w, fastjson.Unmarshal(w.call(n.addr, protocol.GetSubscriptionGroupConfig, "group=billing", "").Body, &configs[i]))
		}
		require.Equal(w, configs[0], configs[1])

		w.must(sh.addr, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing"}`)
		const lost = "order would be lost: billing has consumeMessageOrderly=true in hz and false at broker-a of sh"
		r.switchFails(lost)
		require.Contains(w, r.errors(), lost)
		w.must(sh.addr, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing","consumeMessageOrderly":true}`)
		require.Contains(w, r.warnings(), "billing has retryMaxTimes=3 in hz and 16")
		r.switchBilling()
	})
}

func TestSwitchSucceedsOnlyWhenTheTargetHasSavedTheOffsets(t *testing.T) {
	for name, keys := range map[string][]string{"moved back": {"groups=billing"}, "new": nil} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r := w.route(hz, sh, keys...)
				hz.send(0, 20)
				hz.commit(0, 20)
				waitSync()
				hz.commit(0, 5)
				crash, result := sh.snapshot(), make(chan error, 1)
				go func() {
					_, err := r.command().Switch(w.Context(), "billing", time.Minute)
					result <- err
				}()
				for sh.offset(0) != 5 && len(result) == 0 {
					time.Sleep(time.Second)
				}
				crash()
				require.ErrorContains(w, <-result, "run switch again before its consumers start")
				waitSync()
				r.switchBilling()
				sh.snapshot()()
				require.Equal(w, 5, sh.offset(0))
			})
		})
	}
}

// A killed gRPC consumer stays registered until its connection's idle timeout.
func TestSwitchCanWaitLongerThanAConnectionMayBeIdle(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		hz.send(0, 20)
		hz.commit(0, 5)
		waitSync()
		leave, result := hz.join("TAG", "*"), make(chan error, 1)
		go func() {
			_, err := r.command().Switch(w.Context(), "billing", 5*time.Minute)
			result <- err
		}()
		for range 12 {
			waitSync()
			hz.join("TAG", "*")
		}
		leave()
		require.NoError(w, <-result)
		require.Equal(w, 5, sh.offset(0))
	})
}
