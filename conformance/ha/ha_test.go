// SPDX-License-Identifier: Apache-2.0

// Package ha tests master-slave replication between rocketd and Apache RocketMQ 5.5.1, in both directions.
package ha

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// smallFiles makes the store files so small that a few messages fill several of them.
var smallFiles = map[string]string{
	"mappedFileSizeCommitLog": "65536", "maxHashSlotNum": "100", "maxIndexNum": "200", "timerWheelEnable": "false",
}

// pair is a master with a slave.
type pair struct {
	*target.Cluster
	t     *testing.T
	slave *target.Server
}

func (p *pair) must(at *target.Cluster, req *protocol.Command) *protocol.Command {
	p.t.Helper()
	resp, err := at.Request(req)
	require.NoError(p.t, err)
	require.Equal(p.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// outcome is the code and remark of a response.
type outcome struct {
	code   int32
	remark string
}

// send sends one message and returns the response code.
func (p *pair) send(body, properties string) int32 {
	p.t.Helper()
	return p.sendOutcome(body, properties).code
}

func (p *pair) sendOutcome(body, properties string) outcome {
	p.t.Helper()
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: "ha_producer", Topic: "Copied", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1, Properties: properties,
	})
	req.Body = []byte(body)
	resp, err := p.Request(req)
	require.NoError(p.t, err)
	return outcome{resp.Code, resp.Remark}
}

func (p *pair) status() (status protocol.HAStatus) {
	p.t.Helper()
	var resp *protocol.Command
	testkit.Eventually(p.t, func() bool { // Java fails if a slave connects while it lists the connections
		var err error
		resp, err = p.Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerHAStatus, nil))
		require.NoError(p.t, err)
		return !strings.Contains(resp.Remark, "ConcurrentModificationException")
	}, "the master reports its HA status")
	require.Equal(p.t, protocol.Success, resp.Code, resp.Remark)
	require.NoError(p.t, fastjson.Unmarshal(resp.Body, &status), string(resp.Body))
	return status
}

// awaitReplicated waits until the slave has caught up with the master.
func (p *pair) awaitReplicated() {
	p.t.Helper()
	testkit.Eventually(p.t, func() bool {
		s := p.status()
		return len(s.HAConnectionInfo) == 1 && s.HAConnectionInfo[0].SlaveAckOffset == s.MasterCommitLogMaxOffset && s.MasterCommitLogMaxOffset > 0
	}, "the slave has caught up")
}

// commitLogOf returns the file names and the contents of a commit log, without trailing zeros.
func commitLogOf(t *testing.T, dir string) (names []string, all []byte) {
	t.Helper()
	files, err := os.ReadDir(filepath.Join(dir, "commitlog"))
	require.NoError(t, err)
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(dir, "commitlog", f.Name()))
		require.NoError(t, err)
		if len(bytes.Trim(b, "\x00")) == 0 {
			continue // a preallocated file
		}
		names = append(names, f.Name())
		all = append(all, b...)
	}
	return names, bytes.TrimRight(all, "\x00")
}

// kinds returns the selected targets. It drops InProc if Binary is selected too, because both run the same code.
func kinds(t *testing.T) []target.Kind {
	t.Helper()
	all, err := target.Chosen()
	require.NoError(t, err)
	if slices.Contains(all, target.Binary) {
		all = slices.DeleteFunc(all, func(k target.Kind) bool { return k == target.InProc })
	}
	return all
}

func TestReplicas(t *testing.T) {
	for _, master := range kinds(t) {
		for _, slave := range kinds(t) {
			if master == target.Java && slave == target.Java {
				continue
			}
			t.Run(fmt.Sprintf("%s replicated to %s", master, slave), func(t *testing.T) {
				t.Parallel()
				testReplica(t, master, slave)
			})
		}
	}
}

func testReplica(t *testing.T, master, slave target.Kind) {
	target.Require(t, slave)
	keys := map[string]string{"brokerRole": "SYNC_MASTER", "inSyncReplicas": "1", "slaveTimeout": "30000"}
	maps.Copy(keys, smallFiles)
	p := &pair{Cluster: target.New(t, master, target.Options{Broker: keys}), t: t}
	large := string(bytes.Repeat([]byte("x"), 3000))
	for range 70 { // more than three files
		require.Equal(t, protocol.Success, p.send(large, ""))
	}
	both := protocol.NewRequest[protocol.Empty](protocol.UpdateBrokerConfig, nil)
	both.Body = []byte("inSyncReplicas=2\n")
	p.must(p.Cluster, both)
	mode := protocol.NewRequest[protocol.Empty](protocol.SetMessageRequestMode, nil)
	mode.Body = []byte(`{"consumerGroup":"popping","mode":"POP","popShareQueueNum":2,"topic":"Copied"}`)
	p.must(p.Cluster, mode)
	var err error
	p.slave, err = p.AddSlave(slave, smallFiles)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	p.awaitReplicated()

	// A send is acknowledged only after master and slave have stored the message.
	require.Equal(t, protocol.Success, p.send("on both", ""))
	names, masterLog := commitLogOf(t, p.StoreDir())
	copies, slaveLog := commitLogOf(t, p.SlaveDir())
	require.Greater(t, len(names), 3)
	require.Equal(t, names, copies, "an empty slave replicates the whole commit log")
	require.True(t, bytes.Equal(masterLog, slaveLog), "the logs are equal")

	if slave == target.Java {
		return // a Java slave synchronizes topics only a minute later
	}
	want, err := p.Read("Copied")
	require.NoError(t, err)
	replica := &target.Cluster{Kind: slave, Names: p.Names, Broker: p.slave}
	pops := func() bool {
		return bytes.Contains(p.must(replica, protocol.NewRequest[protocol.Empty](protocol.GetAllMessageRequestMode, nil)).Body, []byte(`"POP"`))
	}
	testkit.Eventually(t, pops, "the slave has the metadata, which it fetches independently of the commit log")
	require.NoError(t, p.Broker.Stop())
	got, err := replica.Read("Copied")
	require.NoError(t, err)
	require.Equal(t, want, got, "the slave has what the master had")
	require.True(t, pops(), "the group still pops")

	require.NoError(t, p.Broker.Start())
	p.awaitReplicated()
	require.Equal(t, protocol.Success, p.send("after the return", ""))
	got, err = replica.Read("Copied")
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(got, func(r target.Record) bool { return string(r.Body) == "after the return" }))
}

// A slave that is promoted after its master died has all messages and consumer offsets, and delivers pending delayed
// and scheduled messages exactly once.
func TestASlaveTakesOver(t *testing.T) {
	for _, kind := range kinds(t) {
		if kind != target.InProc { // an in-process Broker cannot be killed
			t.Run("from "+string(kind), func(t *testing.T) {
				t.Parallel()
				testTakeOver(t, kind)
			})
		}
	}
}

func testTakeOver(t *testing.T, master target.Kind) {
	keys := map[string]string{"mappedFileSizeCommitLog": "65536", "mappedFileSizeTimerLog": "65536", "messageDelayLevel": "1s 10s"}
	p := &pair{Cluster: target.New(t, master, target.Options{Broker: keys}), t: t}
	var err error
	p.slave, err = p.AddSlave(target.Binary, keys)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	for body, properties := range map[string]string{"plain": "", "soon": "DELAY\x011\x02", "timed soon": "TIMER_DELAY_MS\x011500\x02"} {
		require.Equal(t, protocol.Success, p.send(body, properties), body)
	}
	require.NoError(t, p.WaitStored("Copied", 3))
	_, err = p.Read("Copied") // creates the consumer group
	require.NoError(t, err)
	resp, err := p.Request(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "conformance_reader", Topic: "Copied", CommitOffset: 2}))
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code)
	replica := &target.Cluster{Kind: target.Binary, Names: p.Names, Broker: p.slave}
	testkit.Eventually(t, func() bool {
		offset, err := replica.Committed("conformance_reader", "Copied", 0)
		return err == nil && offset == 2
	}, "the slave knows the group's offset")
	for body, properties := range map[string]string{ // due long after the master is killed
		"later": "DELAY\x012\x02", "timed later": fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", time.Now().Add(10*time.Second).UnixMilli()),
	} {
		require.Equal(t, protocol.Success, p.send(body, properties), body)
	}
	p.awaitReplicated()

	require.NoError(t, p.Broker.Kill())
	require.NoError(t, p.slave.Stop())
	require.NoError(t, p.Promote())
	require.NoError(t, p.slave.Start())
	offset, err := replica.Committed("conformance_reader", "Copied", 0)
	require.NoError(t, err)
	require.Equal(t, int64(2), offset)
	count := map[string]int{}
	testkit.Eventually(t, func() bool {
		got, err := replica.Read("Copied")
		clear(count)
		for _, r := range got {
			count[string(r.Body)]++
		}
		return err == nil && count["later"] > 0 && count["timed later"] > 0
	}, "the delayed and scheduled messages are delivered")
	require.Equal(t, []int{1, 1, 1}, []int{count["plain"], count["later"], count["timed later"]}, "no message is duplicated")
	require.Positive(t, count["soon"]) // duplicated if the master delivered the message in its last seconds
	require.Positive(t, count["timed soon"])
}

// A Java master has no tombstones, so its slave keeps the messages of a deleted topic. They must not make a promotion recreate it.
func TestAPromotionRecreatesNoDeletedTopic(t *testing.T) {
	for _, kind := range kinds(t) {
		t.Run("from "+string(kind), func(t *testing.T) {
			t.Parallel()
			keys := map[string]string{"mappedFileSizeCommitLog": "65536", "mappedFileSizeTimerLog": "65536"} // Java deletes no topic without its timer
			p := &pair{Cluster: target.New(t, kind, target.Options{Broker: keys}), t: t}
			var err error
			p.slave, err = p.AddSlave(target.Binary, keys)
			require.NoError(t, err)
			t.Cleanup(func() { _ = p.slave.Stop() })
			replica := &target.Cluster{Kind: target.Binary, Names: p.Names, Broker: p.slave}
			hasTopic := func() bool {
				var topics protocol.TopicConfigTable
				require.NoError(t, fastjson.Unmarshal(p.must(replica, protocol.NewRequest[protocol.Empty](protocol.GetAllTopicConfig, nil)).Body, &topics))
				return topics.TopicConfigTable["Copied"] != nil
			}
			require.Equal(t, protocol.Success, p.send("deleted", ""))
			p.awaitReplicated()
			testkit.Eventually(t, hasTopic, "the slave has the topic")
			p.must(p.Cluster, protocol.NewRequest(protocol.DeleteTopicInBroker, &protocol.DeleteTopicHeader{Topic: "Copied"}))
			testkit.Eventually(t, func() bool { return !hasTopic() }, "the slave has the deletion")

			require.NoError(t, p.Broker.Stop())
			require.NoError(t, p.slave.Stop())
			require.NoError(t, p.Promote())
			require.NoError(t, p.slave.Start())
			require.False(t, hasTopic())
		})
	}
}

// When a master restarts with an empty disk, its slave does not replicate from it and keeps its messages, topics and
// offsets.
func TestSlaveKeepsItsDataWhenMasterIsEmpty(t *testing.T) {
	t.Parallel()
	kind := kinds(t)[0]
	p := &pair{Cluster: target.New(t, kind, target.Options{Broker: smallFiles}), t: t}
	var err error
	p.slave, err = p.AddSlave(target.InProc, smallFiles)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	require.Equal(t, protocol.Success, p.send("kept", ""))
	var want []target.Record
	testkit.Eventually(t, func() bool { // the NameServer learns of the topic only after the send
		want, err = p.Read("Copied")
		return err == nil && len(want) == 1
	}, "the message can be read")
	p.awaitReplicated()
	replica := &target.Cluster{Kind: target.InProc, Names: p.Names, Broker: p.slave}
	kept := func() bool {
		got, err := replica.Read("Copied")
		return err == nil && assert.ObjectsAreEqual(want, got)
	}
	testkit.Eventually(t, kept, "the slave has messages and topics")

	require.NoError(t, p.Broker.Stop())
	require.NoError(t, os.RemoveAll(p.StoreDir()))
	require.NoError(t, p.Broker.Start())
	require.Equal(t, protocol.Success, p.send("new", ""))
	for range 4 { // the slave keeps reconnecting; wait longer than one metadata synchronization interval
		time.Sleep(time.Second)
		require.Empty(t, p.status().HAConnectionInfo)
		require.True(t, kept())
	}
}

// A master that restarts without its config directory restores topics and offsets from its slave before it serves
// requests, so the slave does not lose them either.
func TestMasterRestoresLostMetadataFromSlave(t *testing.T) {
	t.Parallel()
	p := &pair{Cluster: target.New(t, target.Binary, target.Options{}), t: t}
	var err error
	p.slave, err = p.AddSlave(target.Binary, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	for _, body := range []string{"consumed", "waiting"} {
		require.Equal(t, protocol.Success, p.send(body, ""))
	}
	require.NoError(t, p.WaitStored("Copied", 2))
	_, err = p.Read("Copied") // creates the consumer group
	require.NoError(t, err)
	p.must(p.Cluster, protocol.NewRequest(protocol.UpdateConsumerOffset,
		&protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "conformance_reader", Topic: "Copied", CommitOffset: 1}))
	replica := &target.Cluster{Kind: target.Binary, Names: p.Names, Broker: p.slave}
	testkit.Eventually(t, func() bool {
		offset, err := replica.Committed("conformance_reader", "Copied", 0)
		return err == nil && offset == 1
	}, "the slave knows the group's offset")

	require.NoError(t, p.Broker.Stop())
	require.NoError(t, os.RemoveAll(filepath.Join(p.StoreDir(), "config")))
	require.NoError(t, p.Broker.Start())
	offset, err := p.Committed("conformance_reader", "Copied", 0)
	require.NoError(t, err)
	require.EqualValues(t, 1, offset)
	require.NoError(t, p.WaitStored("Copied", 2))
	log, err := os.ReadFile(filepath.Join(p.Home, "logs", "rocketmqlogs", "broker.log"))
	require.NoError(t, err)
	require.Contains(t, string(log), "has restored the lost metadata files")
}
