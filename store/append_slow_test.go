// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

func TestAnAppendWaitsForASlowOneOnlyUntilTheBusyTimeout(t *testing.T) {
	for _, want := range []error{nil, ErrPageCacheBusy} {
		disk := vfs.NewMem()
		s := newStore(t, disk, smallConfig("/store"))
		reached, resume, results := make(chan struct{}), make(chan struct{}), make(chan error, 2)
		stall := sync.OnceFunc(func() {
			close(reached)
			<-resume
		})
		disk.SetFault(func(op vfs.Op) error {
			if op.Kind == "write" && strings.HasPrefix(op.Name, "/store/commitlog/") {
				stall()
			}
			return nil
		})
		put := func() {
			_, err := s.Put(newMessage("T", 0, "body"))
			results <- err
		}
		go put()
		<-reached
		clock := s.deps.Clock.(*clockwork.FakeClock)
		clock.Advance((slowAppendMs + 1) * time.Millisecond)
		go put()
		testkit.Eventually(t, s.log.awaited.Load, "the second append waits")
		if want != nil {
			testkit.Eventually(t, func() bool {
				clock.Advance(time.Second)
				return len(results) > 0
			}, "the second append ends while the disk is blocked")
		}
		close(resume)
		require.ErrorIs(t, <-results, want)
		require.NoError(t, <-results)
		require.NoError(t, s.Close())
	}
}
