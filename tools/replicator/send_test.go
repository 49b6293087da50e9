// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A delayed message has a much older born timestamp than the messages stored around it.
func TestCopyKeepsBornTimeWithinASecond(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		for _, age := range []time.Duration{2 * time.Hour, 0, 0, time.Hour, 0} {
			w.epochMs = time.Now().Add(-age).UnixMilli()
			hz.send(0, 1)
		}
		w.route(hz, sh, "start=earliest")
		waitSync()
		copies := sh.read(orders, 0)
		for i, original := range hz.read(orders, 0) {
			require.InDelta(w, original.BornTimestampMs, copies[i].BornTimestampMs, 1000)
		}
	})
}
