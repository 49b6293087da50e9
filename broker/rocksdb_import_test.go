// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"encoding/binary"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/pending"
)

// javaState builds a store as the conversion leaves it. The timer's files lack what is stored after its creation.
type javaState struct {
	*popModel
	startMs int64
	keys    map[string][]byte
}

func newJavaState(t *testing.T) *javaState {
	m := newPopModel(t, 1, func(c *Config) { c.TimerStopEnqueue = true })
	return &javaState{m, m.clock.Now().UnixMilli(), map[string][]byte{}}
}

func int64Bytes(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

func (j *javaState) put(topic, body, properties string) store.Receipt {
	receipt, err := j.b.store.Put(&message.Message{Topic: topic, Body: []byte(body), BornTimestampMs: j.startMs, BornHost: j.b.storeHost, StoreHost: j.b.storeHost,
		Properties: props("UNIQ_KEY=" + body + " REAL_TOPIC=T REAL_QID=0 " + properties)})
	require.NoError(j.t, err)
	return receipt
}

func (j *javaState) due(seconds int64) string {
	return fmt.Sprint("TIMER_OUT_MS=", j.startMs+seconds*1000)
}

// convert stops the Broker and stores the keys.
func (j *javaState) convert(family string) {
	require.NoError(j.t, j.b.stop())
	j.change = nil
	require.NoError(j.t, rocksdb.Write(j.disk, "/store/rocksdb.pending/"+family+"-1", map[string]map[string][]byte{family: j.keys}))
}

func (j *javaState) startAndImport() {
	j.start()
	testkit.Eventually(j.t, func() bool {
		dirs, _ := pending.List(j.disk, "/store", pending.Transactions)
		more, _ := pending.List(j.disk, "/store", pending.Pops)
		return len(dirs)+len(more) == 0
	}, "the import")
}

// afterEachCrash calls check after an import, and after a kill and a power loss at each write of it.
func (j *javaState) afterEachCrash(check func()) {
	var mu sync.Mutex
	disk, now, crashed := j.disk, j.clock.Now(), []*vfs.Mem{j.disk.Clone()}
	disk.SetFault(func(op vfs.Op) error {
		if strings.Contains("write store sync rename remove", op.Kind) &&
			(strings.Contains(op.Name, "timer") || strings.Contains(op.Name, "rocksdb") || strings.Contains(op.Name, "commitlog")) {
			mu.Lock()
			defer mu.Unlock()
			crashed = append(crashed, disk.Clone(), disk.CrashClone(rand.New(rand.NewSource(int64(len(crashed))))))
		}
		return nil
	})
	j.startAndImport()
	disk.SetFault(nil)
	require.NoError(j.t, j.b.stop())
	require.Greater(j.t, len(crashed), 6)
	for _, j.disk = range append(crashed, disk) {
		j.clock.Advance(now.Sub(j.clock.Now()))
		j.startAndImport()
		check()
		require.NoError(j.t, j.b.stop())
	}
}

func (j *javaState) bodies(topic string) (bodies []string) {
	for _, m := range j.b.records(topic) {
		require.NotContains(j.t, m.Properties, "TIMER_ROLL_LABEL")
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestScheduledMessagesFromRocksDBAreDeliveredOnce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		inDatabase := func(body string, seconds int64) {
			receipt := j.put(message.TimerTopic, body, j.due(seconds))
			j.keys[string(int64Bytes(j.startMs+seconds*1000))+body] = append(make([]byte, 4), int64Bytes(receipt.PhyOffset)...)
			j.keys["sys_topic_scan_offset_checkpoint"] = int64Bytes(receipt.QueueOffset + 1)
		}
		j.keys["timeline_checkpoint"] = int64Bytes(j.startMs - 10_000)
		inDatabase("passed", -20)
		inDatabase("delivered", -5)
		inDatabase("overdue", -4)
		inDatabase("recalled-overdue", -3)
		inDatabase("waiting", 10)
		inDatabase("rolled", 11)
		inDatabase("recalled", 12)
		inDatabase("distant", 60*3600)
		// The database lacks the rest, because Java was killed.
		j.put("T", "delivered", j.due(-5))
		j.put(message.TimerTopic, "recall1", j.due(-3)+" TIMER_DEL_UNIQKEY=recalled-overdue")
		j.put(message.TimerTopic, "recall2", j.due(12)+" TIMER_DEL_UNIQKEY=T+recalled")
		j.put(message.TimerTopic, "rolled", j.due(11)+" TIMER_ROLL_LABEL=R")
		j.put(message.TimerTopic, "new", j.due(13))
		j.put(message.TimerTopic, "short", j.due(0))
		j.put("T", "short", j.due(0))
		j.convert(pending.Timers)
		j.afterEachCrash(func() {
			j.pass(2 * time.Second)
			require.Equal(t, []string{"delivered", "short", "overdue"}, j.bodies("T"))
			j.pass(time.Minute)
			require.Equal(t, []string{"waiting", "rolled", "new"}, j.bodies("T")[3:])
		})
		j.clock.Advance(61 * time.Hour)
		j.start()
		testkit.Eventually(t, func() bool { return len(j.bodies("T")) > 6 }, "the distant message")
		require.Equal(t, []string{"distant"}, j.bodies("T")[6:])
	})
}

func TestATimerThatAJavaSlaveHasPassedIsImported(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		j.keys[string(int64Bytes(j.startMs+5000))+"m"] = append(make([]byte, 4), int64Bytes(j.put(message.TimerTopic, "m", j.due(5)).PhyOffset)...)
		j.keys["sys_topic_scan_offset_checkpoint"], j.keys["timeline_checkpoint"] = int64Bytes(1), int64Bytes(j.startMs+6000)
		j.convert(pending.Timers)
		j.start()
		j.pass(time.Minute)
		require.Equal(t, []string{"m"}, j.bodies("T"))
	})
}

func TestAReplicaImportsTheTimersThatItsMasterWasLateFor(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		for _, body := range []string{"delivered", "late"} {
			j.keys[string(int64Bytes(j.startMs-60_000))+body] = append(make([]byte, 4), int64Bytes(j.put(message.TimerTopic, body, j.due(-60)).PhyOffset)...)
		}
		j.put("T", "delivered", j.due(-60))
		j.keys["sys_topic_scan_offset_checkpoint"], j.keys["timeline_checkpoint"], j.keys["replica"] = int64Bytes(2), int64Bytes(j.startMs), nil
		j.convert(pending.Timers)
		j.afterEachCrash(func() {
			j.pass(2 * time.Second)
			require.Equal(t, []string{"delivered", "late"}, j.bodies("T"))
		})
	})
}

// A new slave has no database, and enqueues each of Java's hourly copies.
func TestCopiesRolledByTheRocksDBTimerAreDeliveredOnce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		for _, label := range []string{"", " TIMER_ROLL_LABEL=R", " TIMER_ROLL_LABEL=R"} {
			j.put(message.TimerTopic, "rolled", j.due(5)+label)
			j.put(message.TimerTopic, "resent", j.due(5))
		}
		j.change = nil
		j.restart()
		j.pass(time.Minute)
		require.Equal(t, []string{"rolled", "resent", "resent", "resent"}, j.bodies("T"))
	})
}

func TestTransactionsFromRocksDBAreImportedOnce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		begin := func(body string, inDatabase bool) int64 {
			at := j.put(pending.HalfTopic, body, "PGROUP=P").PhyOffset
			if inDatabase {
				j.keys[string(int64Bytes(at))+"@T@"+body], j.keys["lastOffsetPy"] = make([]byte, 8), int64Bytes(at)
			}
			return at
		}
		end := func(at int64) { j.put(pending.OpTopic, "op", fmt.Sprint("TRANS_OFFSET=", at)) }
		begin("discarded", false)
		end(begin("ended", true))
		begin("open", true)
		end(begin("new-ended", false))
		begin("new", false)
		j.convert(pending.Transactions)

		slave := newBroker(t, j.disk, j.clock, func(c *Config) { c.BrokerRole, c.BrokerID = store.Slave, 1 })
		logEnd := slave.store.Marks().Appended
		require.NoError(t, slave.stop())
		require.Equal(t, logEnd, slave.store.Marks().Appended)
		j.afterEachCrash(func() { require.Equal(t, []string{"open", "new"}, j.bodies(message.HalfTopic)) })

		// A promoted slave has its own database, and Java creates an empty one after a rollback.
		for _, j.keys = range []map[string][]byte{j.keys, nil} {
			j.convert(pending.Transactions)
			j.startAndImport()
			require.Equal(t, []string{"open", "new"}, j.bodies(message.HalfTopic))
		}
		copied := j.b.records(message.HalfTopic)[0]
		j.mustCall(protocol.EndTransaction, endFields(half{"", 0, copied.PhyOffset}, protocol.TransactionCommit, "msgId=open"), "")
		require.Equal(t, []string{"open"}, j.bodies("T"))
	})
}

func TestPopsFromRocksDBAreRedeliveredUnlessAcknowledged(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		j := newJavaState(t)
		j.call(protocol.PopMessage, popFields("T", ""), "") // creates the group
		j.put("T", "acked-by-java", "")
		for _, body := range []string{"acked", "unacked", "suspended"} {
			j.keys[body] = fmt.Appendf(nil, `{"popTime":%d,"groupId":"G","topicId":"T","queueId":0,"invisibleTime":10000,"offset":%d,"suspend":%t}`,
				j.startMs, j.put("T", body, "").QueueOffset, body == "suspended")
		}
		j.convert(pending.Pops)
		j.afterEachCrash(func() {
			ack := &protocol.Command{Code: protocol.AckMessage}
			for key, value := range map[string]string{"consumerGroup": "G", "topic": "T", "queueId": "0", "offset": "1",
				"extraInfo": fmt.Sprintf("0 %d 10000 0 0 broker-a 0 1", j.startMs)} {
				ack.SetField(key, value)
			}
			require.Equal(t, protocol.Success, j.handle(ack).Code)
			j.pass(9 * time.Second)
			require.Empty(t, j.bodies(message.PopRetryTopic("T", "G")))
			for range 7 {
				j.pass(time.Second)
			}
			var retries []string
			for _, m := range j.b.records(message.PopRetryTopic("T", "G")) {
				retries = append(retries, fmt.Sprint(string(m.Body), m.ReconsumeTimes))
			}
			require.ElementsMatch(t, []string{"unacked1", "suspended0"}, retries)
		})
	})
}

func TestAFailoverRepeatsNoImportFromRocksDB(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			m.configure = func(c *Config) { c.TimerStopEnqueue = true }
			g.start(m)
		}
		state := func(m *liveMember) *javaState {
			return &javaState{popModel: &popModel{t: t, b: &liveBroker{t: t, Broker: m.current.Load()}}, startMs: time.Now().Unix() * 1000}
		}
		j := state(g.master("<one>"))
		j.put(pending.HalfTopic, "open", "PGROUP=P")
		j.put(message.TimerTopic, "scheduled", j.due(120))
		g.requireSameLog("scheduled")
		for _, m := range g.members {
			m.stop()
			require.NoError(t, rocksdb.Write(m.disk, m.dir+"/rocksdb.pending/timer-1", nil))
			require.NoError(t, rocksdb.Write(m.disk, m.dir+"/rocksdb.pending/trans-1", nil))
			require.NoError(t, rocksdb.Write(m.disk, m.dir+"/rocksdb.pending/popState-1", map[string]map[string][]byte{pending.Pops: {"k": []byte(`{"groupId":"G","topicId":"T"}`)}}))
		}
		for _, m := range g.members {
			m.configure, m.logs = func(c *Config) { c.TransactionCheckInterval = 3_600_000 }, new(logBuffer)
			g.start(m)
		}
		first := g.master("<two>")
		g.awaitAllInSync()
		g.requireSameLog(pending.PropImported)
		first.stop()
		second := g.master("<three>")
		state(second).put(message.TimerTopic, "later", j.due(125)) // it is delivered after any duplicate
		require.Eventually(t, func() bool { return strings.Contains(fmt.Sprint(state(second).bodies("T")), "later") }, 3*time.Minute, time.Second)
		require.True(t, second.logs.contains(`"scheduledMessages":1`))
		require.True(t, second.logs.contains("make it the master once"))
		require.True(t, second.logs.contains("imported the unacknowledged pops"))
		require.NoDirExists(t, second.dir+"/rocksdb.pending")
		require.Equal(t, []string{"open"}, state(second).bodies(message.HalfTopic))
		require.Equal(t, 1, strings.Count(fmt.Sprint(state(second).bodies("T")), "scheduled"))
	})
}
