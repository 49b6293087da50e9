// SPDX-License-Identifier: Apache-2.0

package transaction

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

func TestAHalfMessageAndItsCopyAreForwardedOnce(t *testing.T) {
	f := newFixture(t)
	f.half("checked")
	f.clock.Advance(time.Minute)
	f.check()
	f.half("new")
	require.Len(t, f.log.queues[message.HalfTopic], 3)
	clear(f.log.progress) // the slave has the copy, but not yet the check's offset
	f.start()

	require.Error(t, f.handOver(t.Context(), 0, func(*message.Message) error { return context.DeadlineExceeded }))
	var forwarded []string
	require.NoError(t, f.handOver(t.Context(), 0, func(half *message.Message) error {
		forwarded = append(forwarded, string(half.Body))
		return nil
	}))
	require.Equal(t, []string{"checked", "new"}, forwarded)
}
