// SPDX-License-Identifier: Apache-2.0

// cache_test.go: reading more queues than the cache has blocks.

package retentiontest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func (c *client) setQueues(count int) {
	c.must(protocol.UpdateAndCreateTopic, fmt.Sprintf("topic=T defaultTopic=TBW102 readQueueNums=%[1]d writeQueueNums=%[1]d ", count)+
		"perm=6 topicFilterType=SINGLE_TAG order=false", "")
}

func TestEvictedBlocksAreReadFromDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const queues, messages, cacheDir = 8, 16, "/store/archive.cache"
		n := startNode(t, tenHours, inBucket, func(c *broker.Config) { c.CommitLogFileSize, c.ArchiveCacheBytes = 11<<19, 4<<20 })
		n.setQueues(queues)
		body := func(id, offset int) string { return fmt.Sprint(id, offset, strings.Repeat("x", 40<<10)) }
		for i := range queues * messages {
			n.phyOffsets = append(n.phyOffsets, n.send("T", i%queues, "", body(i%queues, i/queues)))
		}
		n.expireLog()
		readAll := func(from, to int) (gets int64, files []vfs.Info) {
			n.bucket.gets.Store(0)
			for i := from * queues; i < to*queues; i++ {
				resp := n.pull(int64(i/queues), fmt.Sprint("maxMsgNums=1 queueId=", i%queues))
				require.Equal(t, []string{body(i%queues, i/queues)}, n.bodiesIn(resp))
				synctest.Wait()
			}
			files, err := n.disk.List(cacheDir)
			require.NoError(t, err)
			return n.bucket.gets.Load(), files
		}
		free := func() int64 {
			usage, err := n.broker.Store().DiskUsage("/store")
			require.NoError(t, err)
			return usage.Free
		}
		before := free()
		gets, files := readAll(0, 8)
		require.EqualValues(t, 1+queues, gets, "the index, and each block once")
		require.InDelta(t, before, free(), 64<<10, "retention does not count the cache")
		require.Equal(t, []string{body(0, 5)}, n.bodiesIn(n.view(n.phyOffsets[5*queues])))

		require.NoError(t, vfs.WriteFile(n.disk, cacheDir+"/"+files[0].Name, make([]byte, files[0].Size)))
		gets, files = readAll(8, messages)
		require.EqualValues(t, 1, gets, "the damaged file's block")
		require.Empty(t, files, "finished blocks are deleted")

		_, files = readAll(0, 1)
		require.NotEmpty(t, files)
		n.disk.SetCapacity(n.disk.Used() + 1<<20)
		n.pass(0)
		_, files = readAll(1, 2)
		require.Empty(t, files, "a full disk gets its space back")
	})
}
