// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const actingTopic = "Acting"

// actingKeys configures slave acting master mode. The second delay level is long enough to stop the master before it
// expires.
var actingKeys = map[string]string{
	"enableSlaveActingMaster": "true", "enableRemoteEscape": "true", "totalReplicas": "2", "messageDelayLevel": "1s 15s",
	"transactionCheckInterval": "1000", "transactionTimeOut": "60000", "mappedFileSizeCommitLog": "1048576", "mappedFileSizeTimerLog": "65536",
}

// trio is a master with a slave, plus the master of another broker name.
type trio struct {
	pair
	acting, other *target.Cluster
}

func newTrio(t *testing.T, master, slave target.Kind) *trio {
	t.Helper()
	target.Require(t, slave)
	names := map[string]string{"supportActingMaster": "true", "scanNotActiveBrokerInterval": "1000"}
	c := &trio{t: t, Cluster: target.New(t, master, target.Options{Broker: actingKeys, Names: names})}
	var err error
	c.slave, err = c.AddSlave(slave, actingKeys)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.slave.Stop() })
	other, err := c.AddMaster(target.InProc, "broker-b", maps.Clone(actingKeys))
	require.NoError(t, err)
	t.Cleanup(func() { _ = other.Stop() })
	c.acting = &target.Cluster{Kind: slave, Names: c.Names, Broker: c.slave}
	c.other = &target.Cluster{Kind: target.InProc, Names: c.Names, Broker: other}
	for _, at := range []*target.Cluster{c.Cluster, c.other} {
		c.must(at, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
			Topic: actingTopic, DefaultTopic: message.DefaultTopic, ReadQueueNums: 1, WriteQueueNums: 1,
			Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
		}))
	}
	return c
}

// put sends a message to the master.
func (c *trio) put(body, properties string, sysFlag int32) {
	c.t.Helper()
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: "ha_producer", Topic: actingTopic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 1,
		Properties: "UNIQ_KEY\x01" + body + "\x02PGROUP\x01ha_producer\x02" + properties, SysFlag: sysFlag, BornTimestampMs: time.Now().UnixMilli(),
	})
	req.Body = []byte(body)
	c.must(c.Cluster, req)
}

// count returns how often each message body of a topic is stored on the given Brokers.
func (c *trio) count(topic string, at ...*target.Cluster) map[string]int {
	c.t.Helper()
	count := map[string]int{}
	for _, broker := range at {
		records, err := broker.ReadQueues(topic, 1)
		if err != nil {
			return nil // the Broker is down or does not have the topic yet
		}
		for _, r := range records {
			count[string(r.Body)]++
		}
	}
	return count
}

// routedMaster returns the master address and the permission that the topic route has for broker-a.
func (c *trio) routedMaster() (addr string, perm int32) {
	names := &target.Cluster{Names: c.Names, Broker: c.Names}
	resp, err := names.Request(protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: actingTopic}))
	var route protocol.TopicRoute
	if err != nil || resp.Code != protocol.Success || fastjson.Unmarshal(resp.Body, &route) != nil {
		return "", 0
	}
	for _, b := range route.BrokerDatas {
		if b.BrokerName == "broker-a" {
			addr = b.BrokerAddrs[0]
		}
	}
	for _, q := range route.QueueDatas {
		if q.BrokerName == "broker-a" {
			perm = q.Perm
		}
	}
	return addr, perm
}

func (c *trio) commit(at *target.Cluster, offset int64) {
	c.t.Helper()
	c.must(at, protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{
		ConsumerGroup: "conformance_reader", Topic: actingTopic, CommitOffset: offset,
	}))
}

func (c *trio) awaitCommitted(at *target.Cluster, group, topic string, want int64) {
	c.t.Helper()
	testkit.Eventually(c.t, func() bool {
		offset, err := at.Committed(group, topic, 0)
		return err == nil && offset == want
	}, fmt.Sprintf("%s has the offset %d of %s", at.Broker.Addr, want, group))
}

// eachActing runs test with each kind of master. The slave is always rocketd.
func eachActing(t *testing.T, test func(t *testing.T, master, slave target.Kind)) {
	for _, kind := range kinds(t) {
		slave := kind
		if kind == target.Java {
			slave = target.InProc
		}
		t.Run(fmt.Sprintf("%s for %s", slave, kind), func(t *testing.T) {
			t.Parallel()
			test(t, kind, slave)
		})
	}
}

func (c *trio) stopMaster() {
	c.t.Helper()
	end := c.Broker.Kill
	if c.Kind == target.InProc { // an in-process Broker cannot be killed
		end = c.Broker.Stop
	}
	require.NoError(c.t, end())
	testkit.Eventually(c.t, func() bool {
		addr, perm := c.routedMaster()
		return addr == c.slave.Addr && perm == protocol.PermRead
	}, "the topic route names the slave as read-only master")
}

func (c *trio) restartMaster() {
	c.t.Helper()
	require.NoError(c.t, c.Broker.Start())
	testkit.Eventually(c.t, func() bool {
		addr, perm := c.routedMaster()
		return addr == c.Broker.Addr && perm == protocol.PermRead|protocol.PermWrite
	}, "clients find the master again")
}

// When the master fails, its slave becomes acting master: consumers are routed to it, it locks queues, and it forwards
// due delayed, scheduled and half messages to another master, once each. The returning master resumes from the slave's
// offsets.
func TestASlaveActsForItsMaster(t *testing.T) {
	eachActing(t, testActing)
}

func testActing(t *testing.T, master, slave target.Kind) {
	c := newTrio(t, master, slave)
	due := time.Now().Add(15 * time.Second)
	c.put("one", "", 0)
	c.put("two", "", 0)
	c.put("level", "DELAY\x012\x02", 0)
	c.put("timer", fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", due.UnixMilli()), 0)
	c.put("later", fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", due.Add(time.Hour).UnixMilli()), 0)
	c.put("half", "TRAN_MSG\x01true\x02", message.TranPrepared)
	testkit.Eventually(t, func() bool { return c.count(actingTopic, c.Cluster)["two"] == 1 }, "the master can be read, which creates the consumer group")
	c.commit(c.Cluster, 1)
	c.awaitReplicated()
	c.awaitCommitted(c.acting, "conformance_reader", actingTopic, 1)
	testkit.Eventually(t, func() bool { // a slave can fetch the offset before the group
		resp, err := c.acting.Request(protocol.NewRequest[protocol.Empty](protocol.GetAllSubscriptionGroupConfig, nil))
		return err == nil && strings.Contains(string(resp.Body), "conformance_reader")
	}, "the slave has the consumer group")

	c.stopMaster()
	queues := []protocol.MessageQueue{{Topic: actingTopic, BrokerName: "broker-a"}}
	lock := protocol.NewRequest[protocol.Empty](protocol.LockBatchMQ, nil)
	var err error
	lock.Body, err = fastjson.Marshal(protocol.LockBatch{ConsumerGroup: "conformance_reader", ClientID: "me", MQSet: queues})
	require.NoError(t, err)
	testkit.Eventually(t, func() bool { // the NameServer may notice the master's exit before the slave does
		resp, err := c.acting.Request(lock)
		return err == nil && resp.Code == protocol.Success && strings.Contains(string(resp.Body), actingTopic)
	}, "the slave grants the queue lock")
	c.commit(c.acting, 2)
	testkit.Eventually(t, func() bool { return c.count(message.HalfTopic, c.other)["half"] == 1 }, "the half message is forwarded to another master")
	testkit.Eventually(t, func() bool {
		got := c.count(actingTopic, c.other)
		return got["level"] > 0 && got["timer"] > 0
	}, "the delayed and scheduled messages are forwarded to another master")

	c.restartMaster()
	c.awaitCommitted(c.Cluster, "conformance_reader", actingTopic, 2)
	c.awaitCommitted(c.Cluster, message.TransConsumerGroup, message.HalfTopic, 1)
	c.put("new level", "DELAY\x011\x02", 0)
	c.put("new timer", "TIMER_DELAY_MS\x011500\x02", 0)
	testkit.Eventually(t, func() bool {
		got := c.count(actingTopic, c.Cluster)
		return got["new level"] > 0 && got["new timer"] > 0
	}, "the master delivers again")
	require.Equal(t, map[string]int{"one": 1, "two": 1, "level": 1, "timer": 1, "new level": 1, "new timer": 1},
		c.count(actingTopic, c.Cluster, c.other), "every message is delivered exactly once")
	c.awaitReplicated()
}
