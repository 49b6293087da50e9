// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/replication"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
)

func TestAStaticMasterNoticesASlaveWhoseRequestsFail(t *testing.T) {
	for _, failure := range []string{"rejected", "disconnected"} {
		t.Run(failure, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				var failing atomic.Bool
				p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem()}}
				deps := Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.network.Dial, Log: zerolog.New(&p.logs)}
				deps.Intercept = func(_ context.Context, c *remoting.Call) error {
					if !failing.Load() || c.Request().Code == protocol.GetBrokerHAStatus {
						return nil
					}
					if failure == "disconnected" {
						_ = c.Peer().Close()
					}
					return protocol.Errorf(protocol.NoPermission, "check signature failed.")
				}
				p.master = startBroker(t, &p.network, deps, nil)
				p.runSlave()
				p.awaitInSync(1)
				time.Sleep(2 * replication.ReportTimeout) // virtual time
				require.Equal(t, 1, p.master.replication.Status().InSyncSlaveNums)

				failing.Store(true)
				time.Sleep(replication.ReportTimeout + 3*replication.SyncInterval)
				require.Zero(t, p.master.replication.Status().InSyncSlaveNums)
				require.Equal(t, 1, strings.Count(p.logs.String(), "has stopped requesting metadata"))
				failing.Store(false)
				p.awaitInSync(1)
			})
		})
	}
}

// The second slave knows only the master's HA address. The test sends the metadata requests of each kind of slave for it.
func TestASlaveThatDoesNotNameItsHAConnectionIsInSyncWhileItRequestsMetadata(t *testing.T) {
	for kind, request := range map[string]struct {
		code int32
		body string
	}{"Java": {protocol.GetAllConsumerOffset, ""}, "without its HA address": {protocol.ExchangeBrokerHAInfo, `{"brokerId":2}`}} {
		t.Run(kind, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newVirtualPair(t)
				p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
				p.listsSecond.Store(true)
				p.run(vfs.NewMem(), func(c *Config) {
					c.BrokerID, c.BrokerRole, c.BindAddress, c.HAMasterAddress = 2, store.Slave, "second", "0.0.0.0:10912"
				})
				for range 3 {
					time.Sleep(70 * time.Second) // virtual time
					require.Equal(t, 2, p.master.replication.Status().InSyncSlaveNums)
					p.mustCall(request.code, "", request.body)
				}
				time.Sleep(190 * time.Second)
				require.Equal(t, 1, p.master.replication.Status().InSyncSlaveNums)
			})
		})
	}
}

// A SYNC_MASTER may accept no message until its slave has connected.
func TestAnEmptySlaveJoinsAnEmptyMasterByItsHAAddress(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t}}
		p.master = p.run(vfs.NewMem(), func(c *Config) { c.BrokerRole, c.InSyncReplicas = store.SyncMaster, 2 })
		p.slave = p.run(vfs.NewMem(), func(c *Config) {
			c.BrokerID, c.BrokerRole, c.BindAddress, c.HAMasterAddress = 1, store.Slave, "slave", "0.0.0.0:10912"
		})
		time.Sleep(20 * time.Second) // virtual time
		require.Equal(t, 1, p.master.replication.Status().InSyncSlaveNums)
		require.Zero(t, p.master.replication.Status().HAConnectionInfo[0].Diff)
		p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
		require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Appended)
	})
}
