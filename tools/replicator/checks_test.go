// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestStatusReportsKilledRouteAndUnmatchedEntries(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "topics=orders,stok_*", "exclude=a|b", "groups=billing,biling")
		hz.commit(0, 0)
		waitSync()
		require.Empty(w, r.errors())
		require.Equal(w, []string{
			"exclude: a|b matches no topic in hz",
			"groups: biling has no offset for a topic of this route in either cluster",
			"topics: stok_* matches no topic in hz",
		}, r.status().Warnings)
		r.kill()
		time.Sleep(time.Second)
		r.renew()
		require.Contains(w, r.errors(), "the route is not running")
	})
}

func TestShardingMismatchIsReportedAndRemapped(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2), w.region("sh", 4)
		second := w.addBroker(hz, 2)
		r := w.route(hz, sh)
		early := second.send(0, 5)
		waitDurable()
		require.Empty(w, r.warnings())
		sh.resize(8, 8)
		hz.resize(4, 4)
		second.resize(4, 4)
		require.Contains(w, r.warnings(), "a sharding key of queue broker-b/0 in hz belongs to broker-a/4 in sh, but its copies go to broker-a/2")
		r.stop()
		w.must(sh.nameServer, protocol.DeleteKVConfig, "namespace=ROUTE key=queues:hz:orders", "")
		r.start()
		late := second.send(0, 5)
		waitSync()
		require.Equal(w, [][]string{early, late}, [][]string{sh.bodies(2), sh.bodies(4)})
		require.Empty(w, r.warnings())
	})
}

// Offset sync only moves forward, so a target offset can be ahead of unfinished messages. Status warns about that.
func TestStatusWarnsOfAnOffsetThatHasPassedUnfinishedMessages(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 20)
		hz.commit(0, 15)
		waitSync()
		require.Empty(w, r.warnings())
		hz.sendBack(12)
		require.Contains(w, r.warnings(), "billing has the offset 15 in sh/broker-a/0 of orders, and has not finished the message at 12")
		hz.commit(0, 5)
		require.Contains(w, r.warnings(), "has not finished the message at 5")
		require.Empty(w, r.errors())
		r.switchBilling()
		require.Empty(w, r.warnings())
	})
}
