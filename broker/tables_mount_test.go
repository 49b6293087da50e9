// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// A Broker that started before its volume was mounted must not overwrite the offsets and topics on the volume.
func TestTablesOfAVolumeThatIsMountedLater(t *testing.T) {
	root := t.TempDir()
	at, volume := filepath.Join(root, "store"), filepath.Join(root, "volume")
	start := func() *liveBroker {
		return newBroker(t, vfs.OS, clockwork.NewRealClock(), func(c *Config) {
			c.StorePathRootDir, c.StorePathCommitLog = at, filepath.Join(at, "commitlog")
		})
	}
	request := func(b *liveBroker, code int32, fields, body string) *protocol.Command {
		resp, err := b.Handle(t.Context(), &fakePeer{id: 1}, remotingtest.Request(code, fields, body))
		require.NoError(t, err)
		return resp
	}
	const committed = "consumerGroup=G topic=T queueId=0 commitOffset="
	b := start()
	request(b, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	for range 3 {
		request(b, protocol.SendMessage, sendFields("T", ""), "m")
	}
	request(b, protocol.UpdateConsumerOffset, committed+"3", "")
	require.NoError(t, b.stop())
	require.NoError(t, os.Rename(at, volume))

	early := start()
	mountOver(t, volume, at)
	request(early, protocol.UpdateAndCreateTopic, newTopicFields("T", "readQueueNums=1"), "")
	request(early, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
	request(early, protocol.UpdateConsumerOffset, committed+"0", "")
	_ = early.stop() // may fail to save

	b = start()
	resp := request(b, protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "")
	offset, _ := resp.Field("offset")
	require.Equal(t, "3", offset)
}

// A late mount must leave all other files on the volume intact too. Overwriting the timer's files would lose scheduled
// messages.
func TestFilesOfAVolumeThatIsMountedLater(t *testing.T) {
	t.Parallel()
	for _, used := range []bool{false, true} {
		t.Run(fmt.Sprint("used=", used), func(t *testing.T) {
			root := t.TempDir()
			at, volume := filepath.Join(root, "store"), filepath.Join(root, "volume")
			start := func(used bool) *liveBroker {
				b := newBroker(t, vfs.OS, clockwork.NewRealClock(), func(c *Config) {
					c.StorePathRootDir, c.StorePathCommitLog = at, filepath.Join(at, "commitlog")
				})
				if used {
					w := dial(t, b, "10911")
					require.Zero(t, w.call(protocol.SendMessage, sendFields("T", ""), "now").Code)
					require.Zero(t, w.call(protocol.SendMessage, sendFields("T", "properties="+props("TIMER_DELAY_SEC=3600")), "later").Code)
					testkit.Eventually(t, func() bool { return b.timer.State().Waiting == 1 }, "the timer has it")
					require.NoError(t, b.store.AwaitFlush(t.Context(), b.store.Marks().Appended))
				}
				return b
			}
			require.NoError(t, start(true).stop())
			require.NoError(t, os.WriteFile(filepath.Join(at, "abort"), []byte("1"), 0o644))
			before := firstPageSums(t, at)
			require.NoError(t, os.Rename(at, volume))

			early := start(used)
			mountOver(t, volume, at)
			dial(t, early, "10911").call(protocol.DeleteTopicInBroker, "topic=T", "")
			_ = early.stop() // may fail to save
			require.Subset(t, firstPageSums(t, at), before)
		})
	}
}

// mountOver replaces the directory at by volume. Unlike a mount this takes two steps, and the Broker may create the
// directory again between them.
func mountOver(t *testing.T, volume, at string) {
	testkit.Eventually(t, func() bool {
		require.NoError(t, os.Rename(at, filepath.Join(t.TempDir(), "under")))
		return os.Rename(volume, at) == nil
	}, "the volume is in place")
}

// firstPageSums returns a checksum of the first page of each file under dir.
func firstPageSums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	require.NoError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		page := make([]byte, 4096)
		n, _ := f.Read(page) // the file may be empty
		sums[name[len(dir):]] = crc32.ChecksumIEEE(page[:n])
		return f.Close()
	}))
	return sums
}
