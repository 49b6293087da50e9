// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

// A message whose redelivery fails with a disk read error is redelivered later.
func TestRevivalWhileTheDiskFailsReads(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		m.ordered = nil
		m.send("T")
		m.pop(m.groups[0], "T", -1, 32, 3*time.Second)
		m.restart() // so that the consume queue is read from its file
		var failed atomic.Bool
		m.disk.SetFault(func(op vfs.Op) error {
			if op.Kind == "read" && strings.HasPrefix(op.Name, "/store/consumequeue/T/") {
				failed.Store(true)
				return syscall.EIO
			}
			return nil
		})
		testkit.Eventually(t, func() bool { m.pass(time.Second); return failed.Load() }, "the message is due")
		m.disk.SetFault(nil)
		m.pass(15 * time.Second)
		m.drain()
	})
}
