// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/store/archive"
)

// slowObjects delays the reads of message objects.
type slowObjects struct {
	archive.Objects
	delay   atomic.Int64 // a time.Duration
	delayed atomic.Int64
}

func (o *slowObjects) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	if delay := time.Duration(o.delay.Load()); delay > 0 && archive.IsObjectName(name) {
		o.delayed.Add(1)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(delay):
		}
	}
	return o.Objects.ReadAt(ctx, name, p, offset)
}

// pullFromSlowBucket starts a replica group, and a pull that waits for the bucket at its master.
func pullFromSlowBucket(t *testing.T, delay time.Duration) (*memberGroup, <-chan *protocol.Command) {
	g, bucket := newMachines(t), &slowObjects{Objects: archive.NewDirectory(vfs.NewMem(), "/bucket")}
	for _, m := range g.members {
		m.disk = vfs.NewMem() // retention needs modification times in virtual time
		m.configure = func(c *Config) {
			shortRetention(c)
			c.ArchiveURL, c.ArchiveReservedTime = "s3://bucket", 1000
		}
		m.wrapDeps = func(deps *Deps) {
			deps.OpenBucket = func(archive.Bucket) (archive.Objects, error) { return bucket, nil }
		}
		g.start(m)
	}
	g.awaitAllInSync()
	first := g.elected()
	for range 4 {
		require.NoError(t, g.send(first, strings.Repeat("x", 3000)))
	}
	time.Sleep(time.Minute) // retention starts after a delay
	_, err := g.admin(first, protocol.DeleteExpiredCommitLog, "", "")
	require.NoError(t, err)
	testkit.Eventually(t, func() bool { return first.current.Load().store.Marks().Min > 0 }, "only the archive has the first messages")

	bucket.delay.Store(int64(delay))
	client, pulled := g.staleClient(first, nil), make(chan *protocol.Command, 1)
	go func() { pulled <- client.call(protocol.PullMessage, firstPullFields("T"), "") }()
	synctest.Wait()
	require.Positive(t, bucket.delayed.Load())
	return g, pulled
}

func TestAHangingBucketDoesNotDelayAChangeOfTheMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g, pulled := pullFromSlowBucket(t, time.Hour)
		first, began := g.elected(), time.Now()
		require.NoError(t, g.tryElect(2))
		require.Equal(t, protocol.Success, g.staleClient(first, nil).send("T", "<two>").Code, "the former master relays it")
		require.Less(t, time.Since(began), 500*time.Millisecond, "virtual time; a handover waits that long for a pull, and a pull 2 s for an object")
		require.NotEqual(t, protocol.Success, (<-pulled).Code)
	})
}

func TestAChangeOfTheMasterLetsAPullFromTheArchiveFinish(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g, pulled := pullFromSlowBucket(t, 50*time.Millisecond)
		require.NoError(t, g.tryElect(2))
		resp := <-pulled
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	})
}
