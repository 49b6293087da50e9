// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/offsetreset"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// restarted runs a Broker on an existing disk and captures its server log.
func restarted(t *testing.T, disk vfs.FS, log *strings.Builder, change func(*Config)) *liveBroker {
	network := new(remotingtest.Network)
	return startBroker(t, network, Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial,
		Log: zerolog.New(zerolog.SyncWriter(log))}, change)
}

// However many messages the store has lost, a consumer group receives the messages that are sent afterwards.
func TestNewMessagesReachTheirGroupsAfterALoss(t *testing.T) {
	t.Parallel()
	lazy := func(c *Config) {
		withAsyncFlush(c)
		c.FlushIntervalCommitLog, c.FlushIntervalConsumeQueue = 1<<30, 1<<30
	}
	for name, lose := range map[string]func(disk *vfs.Mem, rng *rand.Rand) *vfs.Mem{
		"power": func(disk *vfs.Mem, rng *rand.Rand) *vfs.Mem { return disk.CrashClone(rng) },
		"power, then a failed start": func(disk *vfs.Mem, rng *rand.Rand) *vfs.Mem {
			const table = "/store/config/consumerFilter.json"
			left := disk.CrashClone(rng)
			require.NoError(t, vfs.WriteFile(left, table, []byte("noise")))
			failing, err := New(testConfig(), Deps{FS: left})
			require.NoError(t, err)
			require.ErrorContains(t, failing.Run(t.Context()), table)
			require.NoError(t, left.Remove(table))
			return left
		},
		"power, then a repair": func(disk *vfs.Mem, rng *rand.Rand) *vfs.Mem {
			left := disk.CrashClone(rng)
			require.NoError(t, store.Repair(testConfig().Config, store.Deps{FS: left, Clock: clockwork.NewRealClock()}, true, func(store.Finding) {}))
			return left
		},
		"by hand": func(disk *vfs.Mem, _ *rand.Rand) *vfs.Mem {
			left := disk.Clone()
			for _, dir := range []string{"commitlog", "consumequeue", "index", "checkpoint", "abort"} {
				require.NoError(t, vfs.RemoveAll(left, "/store/"+dir))
			}
			return left
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			b := newBroker(t, disk, clockwork.NewRealClock(), lazy)
			w := dial(t, b, "10911")
			send := func(w *testConn, body string) {
				t.Helper()
				require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), body).Code)
			}
			send(w, "first")
			require.NoError(t, b.store.AwaitFlush(t.Context(), b.store.Marks().Appended))
			for _, group := range []string{"G", "G" + offsetreset.BroadcastSuffix, message.TransConsumerGroup} {
				b.offsets.Commit(group, "T", 0, 21)
			}
			b.offsets.Commit("G", "Gone", 3, 5)
			b.levels.offsets.Put(1, 7)
			require.NoError(t, b.offsets.Save())
			require.NoError(t, b.levels.offsets.Save())
			for i := range 20 {
				send(w, fmt.Sprint("old", i))
			}
			losses := 0
			for seed := int64(0); losses < 3; seed++ {
				var log strings.Builder
				left := lose(disk, rand.New(rand.NewSource(seed)))
				after := restarted(t, left, &log, lazy)
				_, end, _ := after.store.QueueRange("T", 0)
				if end == 21 { // the crash lost nothing
					require.NoError(t, after.stop())
					continue
				}
				losses++
				require.Equal(t, 1, strings.Count(log.String(), `"offsets":4,`), log.String())
				w := dial(t, after, "10911")
				send(w, "new")
				killed := left.Clone() // before the periodic save of the metadata
				require.NoError(t, after.stop())
				after = restarted(t, killed, &log, lazy)
				for _, group := range []string{"G", "G" + offsetreset.BroadcastSuffix, message.TransConsumerGroup} {
					at, _ := after.offsets.Query(group, "T", 0)
					require.Equal(t, end, at, group)
				}
				at, _ := after.offsets.Query("G", "Gone", 3)
				require.Zero(t, at)
				delayed, _ := after.levels.offsets.Get(1)
				require.Zero(t, delayed)
				require.NoError(t, after.stop())
			}
		})
	}
}

// The commit log has no message of an idle queue any more, so its rebuilt consume queue starts at offset 0.
func TestAGroupResumesInARebuiltQueue(t *testing.T) {
	small := func(c *Config) { c.CommitLogFileSize = 8192 }
	disk := vfs.NewMem()
	b := newBroker(t, disk, clockwork.NewRealClock(), small)
	w := dial(t, b, "10911")
	for _, topic := range []string{"Quiet", "Quiet", "Busy", "Busy"} {
		require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields(topic, ""), strings.Repeat("x", 3000)).Code)
	}
	b.offsets.Commit("G", "Quiet", 0, 2)
	b.offsets.Commit("G", "Busy", 0, 1)
	require.NoError(t, b.stop())
	require.NoError(t, disk.Remove("/store/commitlog/00000000000000000000")) // as retention would
	require.NoError(t, newBroker(t, disk, clockwork.NewRealClock(), small).stop())

	require.NoError(t, vfs.RemoveAll(disk, "/store/consumequeue"))
	b = newBroker(t, disk, clockwork.NewRealClock(), small)
	_, end, _ := b.store.QueueRange("Quiet", 0)
	at, _ := b.offsets.Query("G", "Quiet", 0)
	require.Equal(t, end, at)
	at, _ = b.offsets.Query("G", "Busy", 0)
	require.EqualValues(t, 1, at)
}

// A clean restart does not change consumer offsets, even those beyond the end of a queue.
func TestOffsetsStayAfterACleanStop(t *testing.T) {
	disk := vfs.NewMem()
	b := newBroker(t, disk, clockwork.NewRealClock(), nil)
	b.offsets.Commit("G", "T", 0, 21)
	require.Equal(t, protocol.Success, dial(t, b, "10911").call(protocol.SendMessage, sendFields("T", ""), "x").Code)
	require.NoError(t, b.stop())
	b = newBroker(t, disk, clockwork.NewRealClock(), nil)
	at, _ := b.offsets.Query("G", "T", 0)
	require.EqualValues(t, 21, at)
}

// A message stored while the clock was a day ahead does not affect later delayed messages.
func TestADelayAfterAClockThatWasAhead(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
		b := newBroker(t, vfs.NewMem(), clock, nil)
		w := dial(t, b, "10911")
		clock.Advance(24 * time.Hour)
		require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "x").Code)
		clock.Advance(-24 * time.Hour)
		for _, level := range []int{4, 1} {
			require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("Later", fmt.Sprint("properties=", props(fmt.Sprint("DELAY=", level)))), fmt.Sprint(level)).Code)
		}
		testkit.Eventually(t, func() bool {
			clock.Advance(100 * time.Millisecond)
			return len(b.records("Later")) > 0
		}, "the message with a delay of 1 s is delivered")
		require.Equal(t, "1", string(b.records("Later")[0].Body))
		require.Len(t, b.records("Later"), 1)
	})
}
