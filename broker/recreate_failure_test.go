// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// failedDeletion is a Broker whose deletion of topic T, and with it of a POP retry topic, has failed.
type failedDeletion struct {
	*liveBroker
	t    *testing.T
	disk *vfs.Mem
}

const popRetryOfT = "%RETRY%G_T"

// newFailedDeletion makes the deletion fail at the files whose names contain failing. They keep failing until T
// has a queue again.
func newFailedDeletion(t *testing.T, failing string) *failedDeletion {
	d := &failedDeletion{t: t, disk: vfs.NewMem()}
	d.start()
	require.NoError(t, d.groups.Put(&protocol.GroupConfig{GroupName: "G"}))
	d.sendToBoth("deleted")
	d.sendToBoth("deleted")
	for range 60 { // crash recovery then starts after those messages, and does not rebuild their queues
		require.Equal(t, protocol.Success, dial(t, d.liveBroker, "10911").call(protocol.SendMessage, sendFields("Other", ""), strings.Repeat("x", 8000)).Code)
	}
	require.NoError(t, d.groups.Delete("G_T")) // the send has created it, as the owner of that retry topic
	require.NoError(t, d.stop())               // writes the consume queues
	d.start()
	store := d.store
	d.disk.SetFault(func(op vfs.Op) error {
		if len(store.Queues("T")) == 0 && op.Changes() && strings.Contains(op.Name, failing) {
			return vfs.GoneDisk(op)
		}
		return nil
	})
	require.Equal(t, protocol.SystemError, dial(d.t, d.liveBroker, "10911").call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
	return d
}

func (d *failedDeletion) start() {
	d.liveBroker = newBroker(d.t, d.disk, clockwork.NewRealClock(), func(c *Config) { c.CommitLogFileSize, c.MaxMessageSize = 64<<10, 16<<10 })
}

func (d *failedDeletion) sendToBoth(body string) {
	for _, topic := range []string{"T", popRetryOfT} {
		require.Equal(d.t, protocol.Success, dial(d.t, d.liveBroker, "10911").call(protocol.SendMessage, sendFields(topic, ""), body).Code)
	}
}

// Without the tombstones, a rebuild of the consume queues would restore the deleted messages.
func TestARetriedTopicDeletionSurvivesARebuild(t *testing.T) {
	for _, failing := range []string{"topics.json", "consumequeue/T", "consumequeue/" + popRetryOfT} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %t", failing, restart), func(t *testing.T) {
				d := newFailedDeletion(t, failing)
				if restart {
					_ = d.stop() // may fail on the same file
				}
				if d.disk.SetFault(nil); restart {
					d.start()
				}
				require.Equal(t, protocol.Success, dial(d.t, d.liveBroker, "10911").call(protocol.DeleteTopicInBroker, "topic=T", "").Code)
				for _, topic := range []string{"T", popRetryOfT} {
					left, err := vfs.Exists(d.disk, "/store/consumequeue/"+topic)
					require.NoError(t, err)
					require.False(t, left, topic)
				}
				require.NoError(t, d.stop())

				require.NoError(t, vfs.RemoveAll(d.disk, "/store/consumequeue"))
				d.start()
				d.sendToBoth("new")
				require.Len(t, d.records("T"), 1)
				require.Len(t, d.records(popRetryOfT), 1)
			})
		}
	}
}

// Java finds the end of a consume queue by reading its file, and would serve old entries that follow the new ones.
func TestARecreatedTopicInheritsNoEntriesFromAFailedDeletion(t *testing.T) {
	const entryBytes = 20
	for _, failing := range []string{"topics.json", "consumequeue/"} {
		t.Run(failing, func(t *testing.T) {
			d := newFailedDeletion(t, failing)
			d.disk.SetFault(nil)
			d.sendToBoth("new")
			require.NoError(t, d.stop())
			for _, topic := range []string{"T", popRetryOfT} {
				file, err := vfs.ReadFile(d.disk, "/store/consumequeue/"+topic+"/0/00000000000000000000")
				require.NoError(t, err)
				require.NotEqual(t, make([]byte, entryBytes), file[:entryBytes], topic)
				require.Equal(t, make([]byte, entryBytes), file[entryBytes:2*entryBytes], topic)
			}
		})
	}
}

func TestQueueFilesThatCannotBeRemovedAffectNoOtherQueue(t *testing.T) {
	const failing = "consumequeue/T/0"
	d := newFailedDeletion(t, failing)
	d.disk.SetFault(func(op vfs.Op) error { // also once T has a queue again
		if op.Changes() && strings.Contains(op.Name, failing) {
			return vfs.GoneDisk(op)
		}
		return nil
	})
	toQueue1 := strings.Replace(sendFields("T", ""), "queueId=0", "queueId=1", 1)
	for range 2 {
		require.Equal(t, protocol.Success, dial(t, d.liveBroker, "10911").call(protocol.SendMessage, toQueue1, "new").Code)
		_, _, _, err := d.store.QueryIndex("Other", "key", 1, 0, math.MaxInt64) // waits for the dispatcher
		require.NoError(t, err)
		require.Empty(t, d.records("T"), "queue 0")
		require.NoError(t, d.stop())
		d.start()
	}
	_, end, _ := d.store.QueueRange("T", 1)
	require.EqualValues(t, 2, end)
}
