// SPDX-License-Identifier: Apache-2.0

package once

import (
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// lateOps configures a Broker so that it writes no op record and checks no transaction during a test.
var lateOps = map[string]string{"transactionOpBatchInterval": "3600000", "transactionTimeOut": "3600000"}

// prepare sends a half message and returns a function that commits it on a given Broker.
func prepare(t *testing.T, c *target.Cluster, key string) (commit func(at *target.Cluster)) {
	req := order("T", key, "")
	properties, _ := req.Field("properties")
	req.SetField("properties", message.SetProperty(message.SetProperty(properties, message.PropTranMsg, "true"), message.PropProducerGroup, "shop"))
	req.SetField("sysFlag", strconv.Itoa(int(message.TranPrepared)))
	req.SetField("bornTimestamp", strconv.FormatInt(time.Now().UnixMilli(), 10))
	var sent protocol.SendResult
	require.NoError(t, protocol.CodecOf[protocol.SendResult]("rmq").Decode(mustCall(t, c, req).Fields, &sent))
	_, phyOffset, err := message.ParseOffsetMsgID(sent.MsgID)
	require.NoError(t, err)
	return func(at *target.Cluster) {
		mustCall(t, at, protocol.NewRequest(protocol.EndTransaction, &protocol.EndTransactionHeader{
			ProducerGroup: "shop", TranStateTableOffset: sent.QueueOffset, CommitLogOffset: phyOffset,
			CommitOrRollback: protocol.TransactionCommit, FromTransactionCheck: true, MsgID: key,
		}))
	}
}

func awaitLastMessage(t *testing.T, c *target.Cluster, topic, body string) {
	testkit.Eventually(t, func() bool {
		records, _ := c.ReadQueues(topic, 1)
		return len(records) > 0 && string(records[len(records)-1].Body) == body
	}, body+" in "+topic)
}

// A repeated commit, such as the producer's response to a transaction check, does not duplicate the message.
func TestACommitIsStoredOnceAfterAKillAndAtAPromotedSlave(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{Broker: lateOps})
	slave, err := c.AddSlave(target.Binary, maps.Clone(lateOps))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, slave.Kill()) })
	promoted := &target.Cluster{Names: c.Names, Broker: slave}
	require.NoError(t, c.ShareTopic("T", "", 1))
	commit := prepare(t, c, "paid")
	commit(c)
	awaitLastMessage(t, promoted, "T", "paid")

	require.NoError(t, slave.Kill())
	require.NoError(t, c.Broker.Kill())
	require.NoError(t, c.Broker.Start())
	commit(c)
	require.Equal(t, map[string]int{"paid": 1}, copies(t, "T", c))

	require.NoError(t, c.Broker.Kill())
	require.NoError(t, c.Promote())
	require.NoError(t, slave.Start())
	commit(promoted)
	require.Equal(t, map[string]int{"paid": 1}, copies(t, "T", promoted))
}

// electedGroup starts three Brokers with automatic failover. awaitMaster waits for a master with the given number of
// slaves and points the cluster at it.
func electedGroup(t *testing.T) (_ *target.Cluster, awaitMaster func(slaves int)) {
	group := *target.New(t, target.Binary, target.Options{})
	members, err := group.AddElected("elected", 0)
	t.Cleanup(func() {
		for _, m := range members {
			require.NoError(t, m.Kill())
		}
	})
	require.NoError(t, err)
	awaitMaster = func(slaves int) {
		require.Eventually(t, func() bool {
			group.Broker = target.MasterOf(members, slaves)
			return group.Broker != nil
		}, target.WaitTimeout, 20*time.Millisecond)
	}
	awaitMaster(2)
	return &group, awaitMaster
}

func TestACommitIsStoredOnceAtTheNextElectedMaster(t *testing.T) {
	t.Parallel()
	group, awaitMaster := electedGroup(t)
	require.NoError(t, group.ShareTopic("T", "", 1))
	commit := prepare(t, group, "paid")
	commit(group)
	require.NoError(t, group.Broker.Kill())
	awaitMaster(1)
	commit(group)
	require.Equal(t, map[string]int{"paid": 1}, copies(t, "T", group))
}

func TestActingMasterDoesNotForwardCommittedTransactions(t *testing.T) {
	t.Parallel()
	keys := map[string]string{"enableSlaveActingMaster": "true", "enableRemoteEscape": "true", "totalReplicas": "2", "transactionCheckInterval": "500"}
	maps.Copy(keys, lateOps)
	c := target.New(t, target.Binary, target.Options{Broker: keys, Names: map[string]string{"supportActingMaster": "true", "scanNotActiveBrokerInterval": "1000"}})
	slave, err := c.AddSlave(target.Binary, maps.Clone(keys))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, slave.Kill()) })
	other := addBroker(t, c, target.Binary, "broker-b", maps.Clone(keys))
	require.NoError(t, c.ShareTopic("T", "", 1))
	require.NoError(t, other.ShareTopic("T", "", 2))
	commit := prepare(t, c, "paid")
	prepare(t, c, "undecided")
	commit(c)
	awaitLastMessage(t, &target.Cluster{Names: c.Names, Broker: slave}, "T", "paid")

	require.NoError(t, c.Broker.Kill())
	awaitLastMessage(t, other, message.HalfTopic, "undecided")
	require.Equal(t, map[string]int{"undecided": 1}, copies(t, message.HalfTopic, other))
}
