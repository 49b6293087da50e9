// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store"
)

// newResetPair returns a pair whose group G has just been moved from offset 3 to 0, and the consumer's connection.
func newResetPair(t *testing.T) (*virtualPair, *testConn) {
	p := newSyncPair(t, nil)
	p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G timestamp=0 isForce=true queueId=0 offset=0", "")
	w := dial(t, p.master, "10911")
	require.Equal(t, "0", w.movedTo(3))
	return p, w
}

// commitAndQuery commits an offset of group G, and returns the one that the Broker then has.
func (w *testConn) commitAndQuery(fields string) string {
	w.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset="+fields, "")
	offset, _ := w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Field("offset")
	return offset
}

func TestAStaleCommitDoesNotUndoAMove(t *testing.T) {
	for _, event := range []string{"nothing", "restart", "promotion"} {
		t.Run(event, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p, w := newResetPair(t)
				time.Sleep(15 * time.Second)
				if event != "nothing" {
					require.NoError(t, p.master.stop())
					require.NoError(t, p.slave.stop())
					disk := p.masterDisk
					if event == "promotion" {
						disk = p.slaveDisk
					}
					w = dial(t, p.run(disk, func(*Config) {}), "10911")
					require.Equal(t, "0", w.commitAndQuery("3"))
					require.Equal(t, "0", w.movedTo(3), "the first response may have been lost")
				}
				require.Equal(t, "0", w.commitAndQuery("3"))
				w.call(protocol.PullMessage, pullFields("T", 0, "maxMsgNums=1"), "")
				require.Equal(t, "0", w.commitAndQuery("3"))
				require.Equal(t, "1", w.commitAndQuery("1"))
				require.Equal(t, "1", w.commitAndQuery("3"), "both commits may come from a buffer that predates the move")
				w.call(protocol.PullMessage, pullFields("T", 1, "maxMsgNums=2"), "")
				require.Equal(t, "3", w.commitAndQuery("3"))
			})
		})
	}
}

func TestAPushConsumersProgressEndsAMove(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w := newResetPair(t)
		for offset := range int64(2) {
			w.call(protocol.PullMessage, pullFields("T", offset, "maxMsgNums=1 sysFlag=5 commitOffset="+decimal(offset)), "")
		}
		require.Equal(t, "3", w.commitAndQuery("3"), "it may have pulled on from a slave")
	})
}

func TestASeekOverridesAMove(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w := newResetPair(t)
		require.Empty(t, w.movedTo(2))
		require.Equal(t, "2", w.commitAndQuery("2"))
	})
}

func TestAnAdminsCommitOverridesAMove(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w := newResetPair(t)
		require.Equal(t, "2", w.commitAndQuery("2 rocketdReplaceReset=true"))
	})
}

func TestAConsumerWithItsOwnOffsetsIsRewoundLongAfterAPromotion(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.mustCall(protocol.PullMessage, pullFields("T", 0, "consumerGroup=Own"), "")
		time.Sleep(15 * time.Second)
		require.NoError(t, p.slave.stop())
		require.NoError(t, p.master.stop())
		p.master = p.run(p.slaveDisk, func(*Config) {})
		p.send("T", 3)
		time.Sleep(3 * time.Minute)
		next, _ := dial(t, p.master, "10911").call(protocol.PullMessage, pullFields("T", 4, "consumerGroup=Own"), "").Field("nextBeginOffset")
		require.Equal(t, "3", next)
	})
}

func TestAnOffsetFromBeforeALossIsNotCommitted(t *testing.T) {
	for _, event := range []string{"slave reads", "restart"} {
		t.Run(event, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) { c.SlaveReadEnable, c.FlushDiskType = event == "slave reads", store.AsyncFlush })
				w := dial(t, p.master, "10911")
				require.Empty(t, w.movedTo(0))
				require.Equal(t, "1", w.commitAndQuery("1"))
				time.Sleep(15 * time.Second)
				p.losePower(p.masterDisk)
				p.send("T", 4)
				if event == "restart" {
					require.NoError(t, p.master.stop())
					p.master = p.run(p.masterDisk, func(*Config) {})
				}
				require.Equal(t, "1", dial(t, p.master, "10911").commitAndQuery("5"))

				time.Sleep(3 * time.Minute)
				w = dial(t, p.master, "10911")
				require.Equal(t, "1", w.commitAndQuery("5"))
				resp := w.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=5 bname="+p.master.cfg.Load().BrokerName, "")
				require.Equal(t, protocol.SystemError, resp.Code, "the Java mqadmin must not report success")
				require.Equal(t, "3", w.commitAndQuery("3"))
				require.Empty(t, w.movedTo(3))
				require.Equal(t, "5", w.commitAndQuery("5"))
			})
		})
	}
}

func TestOffsetsAreSavedAtShutdownOnASlowDisk(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t}}
		disk := vfs.NewMem()
		p.master = p.run(disk, withAsyncFlush)
		p.send("T", 1)
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		time.Sleep(time.Minute + time.Second) // between two periodic saves
		fast := time.Now().Add(12 * time.Second)
		disk.SetFault(func(op vfs.Op) error {
			if op.Kind == "sync" && strings.HasPrefix(op.Name, "/store/commitlog") {
				time.Sleep(time.Until(fast))
			}
			return nil
		})
		p.send("T", 1)
		require.Equal(t, "2", dial(t, p.master, "10911").commitAndQuery("2"))
		require.NoError(t, p.master.stop())

		resp := dial(t, p.run(disk, func(*Config) {}), "10911").call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "")
		offset, _ := resp.Field("offset")
		require.Equal(t, "2", offset)
	})
}
