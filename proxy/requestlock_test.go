// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHoldAndReleaseAllocs(t *testing.T) {
	c, h := new(client), new(heldMessage)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		*h = heldMessage{}
		c.hold("handle", h)
		c.release("handle")
	}))
}

func TestRequestLockExcludesWithoutStoppingVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lock requestLock
		var requests sync.WaitGroup
		began := time.Now()
		for range 5 {
			requests.Go(func() {
				lock.Lock()
				defer lock.Unlock()
				time.Sleep(time.Second)
			})
		}
		requests.Wait()
		require.Equal(t, 5*time.Second, time.Since(began))
	})
}
