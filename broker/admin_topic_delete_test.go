// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// A topic is deleted and recreated. Its old messages must not reappear when queues are rebuilt after a crash, or on a
// promoted slave.
func TestMessagesOfADeletedTopicStayDeleted(t *testing.T) {
	crash := func(p *pair, disk *vfs.Mem) *vfs.Mem {
		left := disk.Clone()
		p.stop(p.master)
		p.startMaster(left)
		return left
	}
	for name, begin := range map[string]func(p *pair) *vfs.Mem{
		"crash":          func(p *pair) *vfs.Mem { return crash(p, p.masterDisk) },
		"promoted slave": func(p *pair) *vfs.Mem { p.promote(); return p.slaveDisk },
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newPair(t, nil)
				p.mustCall(protocol.SendMessage, sendFields("T", ""), "deleted")
				p.awaitCaughtUp()
				p.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
				p.until("the slave deletes it", func() bool { return len(p.slave.store.Queues("T")) == 0 })
				disk := begin(p)
				require.Empty(t, p.master.store.Queues("T"))
				p.mustCall(protocol.SendMessage, sendFields("T", ""), "new")
				for range 2 {
					records := p.master.records("T")
					require.Len(t, records, 1)
					require.Equal(t, "new", string(records[0].Body))
					disk = crash(p, disk)
				}
			})
		})
	}
}
