// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnOutdatedWindowHidesNoLag(t *testing.T) {
	for name, outdate := range map[string]func(*keysFixture){
		"reset":           func(f *keysFixture) { f.Offsets.AssignReset("G", "K", 0, 0) },
		"unordered group": func(f *keysFixture) { f.Offsets.Commit("G", "K", 0, 3) },
	} {
		f := newKeysFixture(t)
		f.stick()
		require.EqualValues(t, 2, f.Outstanding(keysQueue).AckedAhead)
		outdate(f)
		require.Zero(t, f.Outstanding(keysQueue).AckedAhead, name)
		end, _ := f.WindowBacklog(keysQueue)
		require.Zero(t, end, name)
	}
}

func TestARenewedKeyBlocksNoOtherAfterACrash(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "c1")
	f.ackAll(f.expect(1, "c1")...)
	a1 := f.stick()
	f.Offsets.Commit("G", "K", 0, 0) // the offsets were saved before the window
	f.restart()
	f.send("K", "b3")
	f.hideFor(a1, keysInvisible)
	f.expect(32, "b3")
}

func TestAResetDuringAPopIsKept(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "c1")
	f.ackAll(f.expect(1, "c1")...)
	f.stick()
	outdated := f.orders.outdated
	f.orders.outdated = func(q Queue, offset int64) bool { // called after the pop has read the offset
		f.orders.outdated = outdated
		f.Offsets.AssignReset("G", "K", 0, 0)
		return outdated(q, offset)
	}
	f.expect(32, "c1 a1 b1 a2 b2")
}
