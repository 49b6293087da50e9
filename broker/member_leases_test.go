// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func TestConsumersKeepWhatTheyHoldWhenTheMasterIsKilled(t *testing.T) {
	for name, replicas := range map[string]int{"restart": 1, "failover": 3} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newLiteModel(t, 1, replicas)
				const long = "maxMsgNum=1 maxMsgNums=1 invisibleTime=300000 "
				lock := func(client string) string {
					return string(m.must(protocol.LockBatchMQ, "", `{"consumerGroup":"G","clientId":"`+client+`","mqSet":[{"topic":"T","brokerName":"broker-a","queueId":0}]}`).Body)
				}
				popInOrder := func() *protocol.Command {
					resp, _ := m.g.call(m.master, remotingtest.Request(protocol.PopMessage, popFields("T", long+"order=true"), ""))
					return resp
				}
				x, y := m.consumer("S", "x"), m.consumer("S", "y")
				m.send("a", "first", "second")
				x.change(protocol.LitePartialAdd, "a")
				held := x.pop(long)
				_, receipts := popped(t, popInOrder())
				lock("x")
				time.Sleep(6 * time.Second)
				m.kill()
				time.Sleep(11 * time.Second)

				y.change(protocol.LitePartialAdd, "a")
				require.Empty(t, y.pop(long))
				require.Empty(t, popInOrder().Body)
				require.NotContains(t, lock("y"), "broker-a")
				require.Contains(t, lock("x"), "broker-a")

				x.ack(held...)
				require.Equal(t, "second", y.pop(long)[0].body)
				ack := remotingtest.Request(protocol.AckMessage, ackFields("T", receipts[0]), "")
				ack.SetField("extraInfo", receipts[0].String())
				_, err := m.g.call(m.master, ack)
				require.NoError(t, err)
				_, receipts = popped(t, popInOrder())
				require.EqualValues(t, 1, receipts[0].Offset)
			})
		})
	}
}

func TestALiteDeliveryJustBeforeAShutdownKeepsItsInvisibleTime(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newLiteModel(t, 1, 1)
		const long = "maxMsgNum=1 invisibleTime=300000 "
		x, y := m.consumer("S", "x"), m.consumer("S", "y")
		m.send("a", "first", "second")
		x.change(protocol.LitePartialAdd, "a")
		held := x.pop(long)
		m.master.stop()
		m.start(m.master)
		m.awaitMaster()
		time.Sleep(time.Minute)

		y.change(protocol.LitePartialAdd, "a")
		require.Empty(t, y.pop(long))
		x.ack(held...)
		require.Equal(t, "second", y.pop(long)[0].body)
	})
}

func TestASlaveGrantsNoQueueLocks(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		lock := func(m *liveMember, client string) (string, error) {
			return g.admin(m, protocol.LockBatchMQ, "", `{"consumerGroup":"G","clientId":"`+client+`","mqSet":[{"topic":"T"}]}`)
		}
		held, _ := lock(g.members[1], "x")
		require.Contains(t, held, `"topic":"T"`, "the master grants it")
		held, _ = lock(g.members[0], "y")
		require.JSONEq(t, `{"lockOKMQSet":[]}`, held)
		g.partition(g.members[1])
		time.Sleep(time.Second)
		_, err := lock(g.members[1], "y")
		require.ErrorContains(t, err, "is a slave")
	})
}

// An application that restarts together with its Broker cannot unlock its queues, and returns with another client ID.
func TestARestartDoesNotExtendAQueueLock(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newLiteModel(t, 1, 1)
		lock := func(client string) string {
			return string(m.must(protocol.LockBatchMQ, "", `{"consumerGroup":"G","clientId":"`+client+`","mqSet":[{"topic":"T"}]}`).Body)
		}
		lock("old")
		end := time.Now().Add(brokerLease)
		m.master.stop()
		time.Sleep(20 * time.Second)
		m.start(m.master)
		m.awaitMaster()
		require.NotContains(t, lock("new"), `"topic":"T"`)
		time.Sleep(time.Until(end) + time.Millisecond)
		require.Contains(t, lock("new"), `"topic":"T"`)
	})
}
