// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// A power loss closes no connection, so a slow slave can read more of the former run's data after the master has recovered.
func TestASlaveDropsUnreadDataOfAMasterThatHasLostPower(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}
		p.serveNames("names:9876")
		withNames := func(c *Config) { c.NamesrvAddr = "names:9876" }
		p.master = p.run(p.masterDisk, withNames)
		p.runSlave()
		p.send("T", 3)
		time.Sleep(15 * time.Second) // virtual time, in which the slave catches up
		afterPowerLoss := p.masterDisk.Clone()
		p.gate.close()
		p.send("T", 1)
		time.Sleep(time.Second)
		require.NoError(t, p.master.stop())

		p.master = p.run(afterPowerLoss, withNames)
		p.send("T", 2)
		p.gate.open()
		time.Sleep(5 * time.Second)
		require.NotContains(t, p.logs.String(), "diverged")
		require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Appended)
	})
}
