// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
)

// The readiness check fails with a reason whenever the Broker cannot accept messages.
func TestReadiness(t *testing.T) {
	ns := newFakeNamesrv(t)
	dead := newDeadNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+dead, nil)
	change := func(change func(*Config)) {
		cfg := *b.Config()
		change(&cfg)
		b.cfg.Store(&cfg)
	}
	require.EqualError(t, b.CheckReady(), "the broker is starting: opening the store")
	close(b.lifecycle.ready)
	require.EqualError(t, b.CheckReady(), "no name server has accepted the registration yet: 127.0.0.1:"+dead+" does not respond")
	change(func(c *Config) { c.BrokerPermission = 4 })
	require.ErrorContains(t, b.CheckReady(), "no name server has accepted", "consumers need a read-only Broker")
	change(func(c *Config) { c.BrokerPermission = 0 })
	require.EqualError(t, b.CheckReady(), "brokerPermission=0: the broker serves neither producers nor consumers")
	change(func(c *Config) {
		c.BrokerPermission, c.StartAcceptSendRequestTimeMs = 6, b.nowMs()+60_000
	})
	require.ErrorContains(t, b.CheckReady(), "startAcceptSendRequestTimeStamp: the broker rejects sends until ")
	change(func(c *Config) { c.StartAcceptSendRequestTimeMs = 0 })

	registered, stop := newRegisteringBroker(t, "127.0.0.1:"+dead+";127.0.0.1:"+ns.port, nil)
	close(registered.lifecycle.ready)
	testkit.Eventually(t, func() bool { return registered.CheckReady() == nil }, "one name server is enough")
	stop()
	require.NoError(t, registered.CheckReady(), "clients keep the routes that they have")
}

func TestABrokenDiskIsNotReady(t *testing.T) {
	disk := vfs.NewMem()
	l := newBroker(t, disk, clockwork.NewRealClock(), func(c *Config) { c.FlushIntervalCommitLog = 1 })
	require.NoError(t, l.CheckReady(), "no registration is needed without NameServers")
	disk.SetFault(func(op vfs.Op) error {
		if op.Syncs() {
			return syscall.EIO
		}
		return nil
	})
	testkit.Eventually(t, func() bool {
		_, _ = l.store.Put(&message.Message{Topic: "T", Body: make([]byte, 20<<10), BornTimestampMs: time.Now().UnixMilli()})
		return l.CheckReady() != nil
	}, "the store rejects messages")
	require.ErrorIs(t, l.CheckReady(), syscall.EIO)
	require.Error(t, l.stop())
	require.Error(t, l.CheckReady())
}
