// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestASlaveDoesNotReplicateABrokerOfAnotherName(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.stop(p.master)
		p.change = func(c *Config) { c.BrokerName = "other" }
		p.startMaster(vfs.NewMem())
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
		p.until("the slave names the cause", func() bool { return strings.Contains(p.logs.String(), "its brokerName is other") })
		require.Zero(t, p.slave.store.Marks().Appended)
		require.Equal(t, protocol.SystemBusy, p.call(p.master, protocol.ExchangeBrokerHAInfo, "bname=broker-a", "{}").Code)
	})
}

func TestASlaveFollowsItsMasterToANewAddress(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.until("the slave connects", func() bool { return p.slave.replication.ConnectedMaster() != "" })
		p.slave.setMaster("moved:10911", "moved:10912")
		p.until("the new address fails", func() bool { return strings.Contains(p.logs.String(), "failed to replicate metadata") })
		require.NotEmpty(t, p.slave.replication.ConnectedMaster(), "the address may come from an outdated NameServer")

		p.change = func(c *Config) { c.BindAddress = "moved" }
		p.startMaster(vfs.NewMem())
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
		p.awaitCaughtUp()
	})
}
