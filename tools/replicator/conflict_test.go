// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestASecondFileWithTheSameNamesDoesNotStart(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "topics=stock_*")
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		for _, keys := range [][]string{{"topics=orders"}, {"topics=stock_*", "exclude=stock_a"}} {
			second := w.newRouter(hz, sh, keys...)
			require.ErrorContains(w, second.Run(ctx), "a route from hz to sh is running with topics=stock_*:")
			require.Contains(w, second.errors(), "the route has last run with topics=stock_*")
		}
		r.stop()
		hz.create("stock_a", 1, 6)
		hz.put("stock_a", 0, "first", "")
		r.start()
		waitSync()
		require.Len(w, sh.read("stock_a", 0), 1)
	})
}

func TestAChangedFileStarts(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh, "topics=odrers,stock_*").kill()
		hz.create("stock_a", 1, 6)
		hz.put("stock_a", 0, "first", "")
		r := w.route(hz, sh, "topics=orders,stock_*")
		sent := hz.send(0, 3)
		waitSync()
		require.Equal(w, sent, sh.bodies(0))
		require.Len(w, sh.read("stock_a", 0), 1)
		require.Empty(w, r.errors())
		require.NotContains(w, string(w.call(sh.nameServer, protocol.GetKVListByNamespace, "namespace=ROUTE", "").Body), "odrers")
	})
}

func TestRunningRouteReportsConflictAndKeepsCopying(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		first := w.route(hz, sh)
		first.setPartitioned(true)
		second := w.route(hz, sh, "topics=stock_*")
		first.setPartitioned(false)
		sent := hz.send(0, 3)
		waitSync()
		require.ErrorContains(w, first.CheckReady(), "is running with topics=stock_*")
		require.Equal(w, sent, sh.bodies(0))
		second.stop()
		waitDurable()
		require.NoError(w, first.CheckReady())
	})
}
