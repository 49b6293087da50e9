// SPDX-License-Identifier: Apache-2.0

// Tests with Brokers that are down for a long time, empty queues and replaced clusters.

package replicator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOffsetSyncResumesAfterSourceBrokerOutage(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 2)
		second := w.addBroker(hz, 1)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 5)
		second.send(0, 5)
		second.commit(0, 1)
		waitSync()
		second.stop()
		hz.commit(0, 3)
		outage := 30 * time.Minute
		if testing.Short() {
			outage = 3 * time.Minute
		}
		time.Sleep(outage)
		require.Equal(w, []int{3, 1}, []int{sh.offset(0), sh.offset(1)})
		second.start()
		second.commit(0, 4)
		waitSync()
		require.Equal(w, 4, sh.offset(1))
		require.Empty(w, r.errors())
	})
}

func TestAGroupGetsNoOffsetBeyondAnEmptyQueue(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		hz.send(0, 10)
		hz.commit(0, 10)
		r := w.route(hz, sh, "groups=billing")
		waitSync()
		require.Equal(w, []GroupStatus{{"billing", 10, 0}}, r.status().Queues[0].Groups)
	})
}

func TestANewClusterWithTheTargetsNameIsFilled(t *testing.T) {
	inWorld(t, func(w *world) {
		hz := w.region("hz", 1)
		r := w.route(hz, w.region("sh", 1), "start=earliest")
		early := hz.send(0, 10)
		waitDurable()
		r.stop()
		late, sh := hz.send(0, 5), w.region("sh", 0)
		w.route(hz, sh, "start=earliest")
		waitSync()
		require.Equal(w, slices.Concat(early, late), sh.bodies(0))
	})
}
