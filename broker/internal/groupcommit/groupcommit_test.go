// SPDX-License-Identifier: Apache-2.0

package groupcommit

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// The sender of a forwarded message drops its own copy after FLUSH_SLAVE_TIMEOUT, so that code must not hide a missing fsync.
func TestAForwardedMessageIsAcknowledgedOnlyAfterItsFsync(t *testing.T) {
	for name, c := range map[string]struct {
		field string
		fsync error
		code  int32
		after time.Duration
	}{
		"producer":            {"other", nil, protocol.FlushSlaveTimeout, 5 * time.Second},
		"forwarded":           {rpc.ExtAwaitDisk, nil, protocol.FlushSlaveTimeout, 25 * time.Second},
		"forwarded, disk bad": {rpc.ExtAwaitDisk, syscall.EIO, protocol.FlushDiskTimeout, 25 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := New(clockwork.NewRealClock(), 1, func() Timeouts { return Timeouts{Disk: 5 * time.Second, Slaves: 3 * time.Second} })
				mux := remoting.NewMux(zerolog.Nop())
				remoting.Handle(mux, protocol.SendMessage, remoting.NewLane("send", 1, false), func(_ context.Context, call *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
					s.Add(call, nil, 1, Disk|Slaves, 1)
					return nil, remoting.Parked
				})
				began := time.Now()
				defer time.AfterFunc(25*time.Second, func() { s.Flushed(1, c.fsync) }).Stop()
				req := protocol.NewRequest[protocol.Empty](protocol.SendMessage, nil)
				req.SetField(c.field, "true")
				resp, err := mux.Handle(t.Context(), nil, req)
				require.NoError(t, err)
				require.Equal(t, c.code, resp.Code)
				require.Equal(t, c.after, time.Since(began))
			})
		})
	}
}

// While a slave is stalled, the cost of a send does not grow with the number of waiting sends.
func BenchmarkSendsBehindASlave(b *testing.B) {
	for _, waiting := range []int{100, 10_000} {
		b.Run(fmt.Sprint(waiting), func(b *testing.B) {
			call := new(remoting.Call)
			for b.Loop() {
				s := New(clockwork.NewFakeClock(), waiting, func() Timeouts { return Timeouts{time.Second, time.Second} })
				for i := range waiting {
					s.Add(call, nil, int64(i+1), Slaves, 1)
					s.Copied(func(int) int64 { return 0 })
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*waiting), "ns/send")
		})
	}
}
