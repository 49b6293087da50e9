// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestAfterALossOfStateOnlyAnOperatorElects(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.startAll()
		b := c.newGroup(1, 2)
		b[1].offset.Store(500)
		b[2].offset.Store(400)
		b[3].kill()
		before, _ := c.state()
		c.loseState()
		c.startAll()

		require.Equal(t, protocol.ControllerBrokerIDInvalid, c.apply(groupName, 3).Code, "the id may belong to a Broker that is down")
		for _, id := range []int64{-1, 1, 2} {
			require.Contains(t, c.elect(id, false).Remark, "mqadmin electMaster")
		}
		require.Contains(t, c.elect(2, true).Remark, "broker 1 of broker-a may have acknowledged messages")
		b[1].kill()
		for _, stop := range c.stops {
			stop()
		}
		c.startAll()
		require.Contains(t, c.elect(2, true).Remark, "broker 1 of broker-a may have acknowledged messages", "the controller remembers a Broker that is down")
		require.Zero(t, c.master())

		c.broker(1, 1, 500)
		c.ok(c.elect(1, true))
		now, inSync := c.state()
		require.Equal(t, []int64{1}, inSync)
		require.Greater(t, now.MasterEpoch, before.MasterEpoch+1)
		require.Greater(t, now.SyncStateSetEpoch, before.SyncStateSetEpoch)
		c.ok(c.register(3))
		c.broker(3, 1, 100)
		c.ok(c.alter(1, 2, 3))
	})
}

func TestAnEmptyBrokerThatAsksFirstIsNotElected(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		c.start(0)
		require.Contains(t, c.apply(groupName, 1).Remark, "controllerRecoveryWaitMillis")
		c.broker(2, 7, 900)
		time.Sleep(5 * time.Second)
		require.Equal(t, protocol.ControllerBrokerIDInvalid, c.apply(groupName, 1).Code)
		c.ok(c.apply(groupName, 102))
		c.broker(102, 0, 0)
		require.Equal(t, protocol.ControllerElectMasterFailed, c.elect(102, false).Code)
		require.Equal(t, protocol.ControllerElectMasterFailed, c.elect(102, true).Code)
		c.ok(c.elect(2, true))
	})
}

func TestARestartedBrokerIsAdoptedWhenItRegisters(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		c.startAll()
		c.ok(c.register(1))
		c.ok(c.register(2))
		c.broker(2, 3, 100)
		require.Equal(t, protocol.ControllerElectMasterFailed, c.elect(2, false).Code)
		require.Contains(t, c.elect(2, true).Remark, "broker 1 of", "nothing is known about its commit log")
		c.ok(c.clean("1", false))
		c.ok(c.elect(2, true))
	})
}

func TestAnOutdatedStateIsNotUsedForAFailover(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		c.startAll()
		b := c.newGroup(1, 2)
		b[3].epoch.Store(4) // as if the controller had been restored from a backup
		time.Sleep(2 * time.Second)
		b[1].kill()
		require.Zero(t, c.master())
		c.ok(c.elect(3, true))
	})
}
