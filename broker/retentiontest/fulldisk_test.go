// SPDX-License-Identifier: Apache-2.0

// fulldisk_test.go: what a full disk gives up, and in which order.

package retentiontest

import (
	"bytes"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func keepUnconsumed(c *broker.Config) { c.ArchiveUnconsumedTime = 40 }

// fillTo makes other files take the disk to a usage that deleting the whole store would hardly lower.
func (n *node) fillTo(percent int64) {
	require.NoError(n.t, vfs.WriteFile(n.disk, "/ballast", bytes.Repeat([]byte{1}, 4<<20)))
	n.disk.SetCapacity(n.disk.Used() * 100 / percent)
}

func TestFullDiskDeletesTheCommitLogAndRejectsSendsButKeepsTheArchive(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startNode(t, tenHours)
		n.produce(60)
		n.expireLog()
		n.produce(30)
		end := n.roll()
		n.fillTo(95)
		n.pass(0)
		n.pass(2 * time.Minute)
		require.GreaterOrEqual(t, n.logStart(), end)
		require.Equal(t, protocol.ServiceNotAvailable, n.call(protocol.SendMessage, sendFields("T", 0, ""), "x").Code)
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
		require.Zero(t, n.report().Archive.Lost)

		n.setTopic("T", "+reserve.time=1")
		n.pass(2 * time.Minute)
		require.EqualValues(t, 60, n.minOffset(), "a lowered retention frees the space without a day's delay")
	})
}

func TestUploadsNeedNoDiskSpace(t *testing.T) {
	t.Parallel()
	for name, percent := range map[string]int64{"no free space": 100, "exhausted quota": 88} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := startNode(t, "", inBucket, keepUnconsumed)
				n.produce(60)
				end := n.roll()
				n.pass(time.Minute)
				n.fillTo(percent)
				n.disk.SetFault(func(op vfs.Op) error {
					if op.Kind == "write" && strings.HasPrefix(op.Name, "/store/archive") {
						return syscall.EDQUOT
					}
					return nil
				})
				n.pass(0)
				n.disk.SetFault(nil)
				n.disk.SetCapacity(0)
				require.GreaterOrEqual(t, n.logStart(), end)
				require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
			})
		})
	}
}

func TestFullDiskWaitsForASlowUpload(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startLimited(t, &limitedBucket{uploadTime: 8 * time.Second}, "", keepUnconsumed)
		n.produce(25)
		n.fillTo(88)
		for range 8 {
			n.pass(time.Minute)
		}
		require.Positive(t, n.logStart())
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

const reservePath = "/store/archive.cache/reserve"

func TestArchiveOnAFullPartitionUploadsIntoItsReserve(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startNode(t, "", keepUnconsumed)
		n.produce(30)
		n.roll()
		n.pass(time.Minute)
		n.fillTo(100)
		for range 3 {
			n.pass(time.Minute)
		}
		n.disk.SetCapacity(0)
		require.Positive(t, n.logStart())
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))

		n.pass(time.Minute)
		n.roll()
		n.pass(time.Minute)
		_, err := n.disk.Stat(reservePath)
		require.NoError(t, err, "the reserve is taken again")
		n.stop()
		_, err = n.disk.Stat(reservePath)
		require.Error(t, err)
	})
}

func TestFullDiskKeepsWhatItsOwnArchiveHasNoSpaceFor(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startNode(t, "", keepUnconsumed)
		n.produce(30)
		end := n.roll()
		require.NoError(t, n.disk.Remove(reservePath)) // as if another program took that space too
		n.fillTo(100)
		for range 3 {
			n.pass(time.Minute)
		}
		require.Zero(t, n.logStart())
		n.fillTo(88)
		n.pass(time.Minute)
		require.GreaterOrEqual(t, n.logStart(), end)
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

func TestFullDiskKeepsFilesWhileTheProbeFails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ denied, attributes string }{
		"reserved, not uploaded": {"put", tenHours},
		"reserved, unreadable":   {"get", tenHours},
		"unconsumed, unreadable": {"get", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				b := new(limitedBucket)
				b.denied.Store(c.denied)
				n := startLimited(t, b, c.attributes, keepUnconsumed)
				n.produce(30)
				n.roll()
				n.fillTo(88)
				for range 4 {
					n.pass(time.Minute)
				}
				require.Zero(t, n.logStart())

				b.denied.Store("")
				n.disk.SetCapacity(0)
				n.pass(time.Minute)
				n.expireLog()
				require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
			})
		})
	}
}
