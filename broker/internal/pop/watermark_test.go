// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/delay"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// rmqtest's Advance waits while Overdue is true, and fails the test if it stays so.
func TestMessagesStayOverdueWhileTheirRedeliveryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		cfg := f.Config()
		cfg.ReviveInterval = 100 // Advance also starts rounds more often than once a second
		f.Config = func() Config { return cfg }
		f.Clock = clockwork.NewRealClock()
		f.Open(f.store, delay.NewTimer(delay.TimerConfig{Precision: time.Second}, delay.TimerDeps{Log: f.store, Clock: f.Clock}))
		require.NoError(t, f.Groups.Put(protocol.NewGroupConfig("G")))
		f.pop(false)

		var writable atomic.Bool
		write := func() error {
			if writable.Load() {
				return nil
			}
			return syscall.ENOSPC
		}
		f.Schedule = func(*message.Message, string) error { return write() }
		f.EnsureTopic = func(topic *protocol.TopicConfig) (*protocol.TopicConfig, error) { return topic, write() }
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- f.Run(ctx) }()

		time.Sleep(20 * time.Second)
		synctest.Wait()
		require.True(t, f.Overdue())

		writable.Store(true)
		time.Sleep(time.Second)
		synctest.Wait()
		require.False(t, f.Overdue())
		_, retries, _ := f.store.QueueRange(message.PopRetryTopic("T", "G"), 0)
		require.EqualValues(t, 2, retries)
		cancel()
		require.NoError(t, <-ended)
	})
}
