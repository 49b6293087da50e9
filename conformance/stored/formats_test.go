// SPDX-License-Identifier: Apache-2.0

// The archives in formats/ hold the files that only certain features or modes write.

package stored

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
)

// formats is keyed by the prefix of the archives' file names.
var formats = map[string]struct {
	setup
	write func(w *writer, p peer)
	check func(w *testbed)
	// files are patterns that every archive must match, and afterKill those that only a killed server leaves.
	files, afterKill []string
}{
	"tables": {
		setup{brokers: 2, extra: map[int]map[string]string{1: lightKeys("172800"), 2: lightKeys("3")}}, (*writer).writeTables, (*testbed).requireTables,
		[]string{"1/config/tableManifest.json", "1/config/broadcastClients.json", "1/config/lmqConsumerOffset.json", "1/config/topicQueueMapping.json",
			"1/rocketd.light", "1/consumequeue/%LMQ%long", "2/config/timerunrolled", "names/kvConfig.members.json"},
		[]string{"1/config/topics.json.journal", "1/config/subscriptionGroup.json.journal"},
	},
	"preallocated": {
		setup{brokers: 1, extra: map[int]map[string]string{1: {"mappedFileSizeCommitLog": "33554432"}}}, (*writer).writePreallocated, (*testbed).requirePreallocated,
		nil, []string{nextCommitLogFile},
	},
	"controller": {controlled, (*writer).writeControlled, (*testbed).requireControlled, []string{"controller/raft-n0/raft.db", "2/epochFileCheckpoint", "2/brokerIdentity"}, nil},
	"dledger":    {dledgerSetup(), (*writer).writeDLedger, (*testbed).requireBothEpochs, []string{"1/dledger-n0/data/*", "3/dledger-n2/data/*"}, nil},
}

func TestFormatsOfEarlierReleases(t *testing.T) {
	t.Parallel()
	eachArchive(t, "testdata/*/formats/*.tar.gz", func(t *testing.T, archive, dir string, written time.Time) {
		name, end, _ := strings.Cut(filepath.Base(archive), "-")
		format := formats[name]
		if end == "killed.tar.gz" {
			format.files = slices.Concat(format.files, format.afterKill)
		}
		for _, pattern := range format.files {
			found, err := filepath.Glob(filepath.Join(dir, pattern))
			require.NoError(t, err)
			require.NotEmpty(t, found, pattern)
		}
		format.check(newTestbed(t, format.setup, dir, written.Add(time.Second)))
	})
}

// lightKeys enables light queues. A slave with a shorter roll window than its master's writes config/timerunrolled.
func lightKeys(rollWindow string) map[string]string {
	return map[string]string{
		"enableLmq": "true", "enableMultiDispatch": "true", "timerRollWindowSlot": rollWindow, "mappedFileSizeConsumeQueue": "4000", "maxIndexNum": "1000",
		"slaveTimeout": "20", // for deleteWithoutSlave
	}
}

const (
	journalEntries = 500 // the table size from which changes go to a journal
	longLightQueue = 260 // more entries than a light queue keeps in memory
	unrolledDelay  = 10 * time.Minute
)

func topicFields(topic string) []string {
	return []string{"topic", topic, "defaultTopic", message.DefaultTopic, "readQueueNums", "3", "writeQueueNums", "3", "perm", "6",
		"topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false"}
}

func (p peer) subscribeToBroadcast() {
	p.call(protocol.HeartBeat, []byte(`{"clientID":"listener","consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","consumeType":"CONSUME_PASSIVELY",`+
		`"groupName":"everybody","messageModel":"BROADCASTING","subscriptionDataSet":[{"subString":"*","subVersion":1,"topic":"News"}]}]}`))
}

func (w *writer) writeTables(p peer) {
	for id := range 3 {
		w.start(id)
	}
	p.send("Late", 0, "unrolled", "TIMER_DELAY_SEC", fmt.Sprint(unrolledDelay.Seconds()))
	p.send("Late", 0, "delivered", "TIMER_DELAY_SEC", "10") // moves the master's checkpoint past the slave's roll time
	p.call(protocol.UpdateAndCreateStaticTopic, []byte(`{"bname":"broker-a","epoch":1,"scope":"__global__","topic":"Static","totalQueues":8,"hostedQueues":`+
		`{5:[{"bname":"broker-a","endOffset":-1,"gen":0,"logicOffset":0,"queueId":1,"startOffset":0,"timeOfEnd":-1,"timeOfStart":-1}]}}`), topicFields("Static")...)
	p.send("Static", 5, "in logical queue 5")
	p.sendAll("News", numbered(0, 2))
	p.call(protocol.SetMessageRequestMode, []byte(`{"topic":"News","consumerGroup":"popper","mode":"POP"}`))
	p.subscribeToBroadcast()
	require.NoError(w.t, doctor.Dismiss(p.admin(), doctor.Finding{ID: "no-consumers/idle", Level: doctor.Warning}, "operator", 0))

	for _, body := range numbered(0, longLightQueue) {
		p.send("Parent", 0, body, message.PropInnerMultiDispatch, "%LMQ%long")
	}
	p.send("Parent", 0, "in the snapshot", message.PropInnerMultiDispatch, "%LMQ%short,%LMQ%deleted")
	p.call(protocol.UpdateConsumerOffset, nil, "consumerGroup", "%LMQ%device", "topic", "%LMQ%long", "queueId", "0", "commitOffset", "7")
	p.commitPatient("Parent")
	var topics, groups []string
	for i := range journalEntries {
		topics = append(topics, fmt.Sprintf(`{"topicName":"Bulk%d","readQueueNums":1,"writeQueueNums":1,"perm":6}`, i))
		groups = append(groups, fmt.Sprintf(`{"groupName":"Bulk%d"}`, i))
	}
	p.call(protocol.UpdateAndCreateTopicList, []byte(`{"topicConfigList":[`+strings.Join(topics, ",")+`]}`))
	p.call(protocol.UpdateAndCreateSubscriptionGroupList, []byte(`{"groupConfigList":[`+strings.Join(groups, ",")+`]}`))
	w.awaitSaved(1, "rocketd.light", "%LMQ%short")
	w.awaitSaved(1, "config/lmqConsumerOffset.json", "Parent@patient")
	w.awaitSaved(1, "config/broadcastClients.json", "listener")
	w.awaitSaved(2, "config/timerunrolled", "")
	w.await("the slave has the delivered message", func() bool { return peer{w.t, p.client, serverAddr(2)}.end("Late", 0) == 1 })
	w.stop(2)

	// After a kill, the following changes are only in the commit log and in the journals.
	p.call(protocol.DeleteTopicInBroker, nil, "topic", "%LMQ%deleted")
	p.send("Parent", 0, "after the snapshot", message.PropInnerMultiDispatch, "%LMQ%short")
	p.call(protocol.UpdateAndCreateTopic, nil, topicFields("Journaled")...)
	p.call(protocol.UpdateAndCreateSubscriptionGroup, []byte(`{"groupName":"Journaled","retryMaxTimes":3}`))
	p.deleteWithoutSlave(protocol.DeleteTopicInBroker, "topic", "Bulk0")
	p.deleteWithoutSlave(protocol.DeleteSubscriptionGroup, "groupName", "Bulk0")
}

// deleteWithoutSlave sends a deletion to a master whose slave is down. It applies, even if the wait for that slave times out.
func (p peer) deleteWithoutSlave(code int32, fields ...string) {
	p.t.Helper()
	resp, err := p.client.Call(testkit.Context(p.t), p.addr, request(code, nil, fields...))
	require.NoError(p.t, err)
	require.Contains(p.t, []int32{protocol.Success, protocol.FlushSlaveTimeout}, resp.Code, resp.Remark)
}

func (p peer) admin() *adminclient.Admin {
	return &adminclient.Admin{Ctx: p.t.Context(), Client: p.client, Names: []string{serverAddr(0)}, Clock: clockwork.NewRealClock(), Timeout: time.Minute}
}

func (w *testbed) requireTables() {
	t, p := w.t, w.at(1)
	w.requireNameServerState()
	require.Contains(t, string(w.commitLog(1)), "rmq_sys_LMQ_DELETED")
	// Only tableManifest.json shows that this store had the file.
	for _, file := range []string{"messageRequestMode.json", "messageRequestMode.json.bak"} {
		require.NoError(t, os.RemoveAll(filepath.Join(w.store(w.dir, 1), "config", file)))
	}
	w.startWithoutSlave(1)
	require.Contains(t, strings.Join(w.nodes[1].problems(), ""), "messageRequestMode.json")

	require.Equal(t, numbered(0, longLightQueue), p.bodies("%LMQ%long"))
	require.Equal(t, []string{"in the snapshot", "after the snapshot"}, p.bodies("%LMQ%short"))
	require.Empty(t, p.bodies("%LMQ%deleted"))
	require.EqualValues(t, 7, p.number(protocol.QueryConsumerOffset, "offset", "consumerGroup", "%LMQ%device", "topic", "%LMQ%long", "queueId", "0"))
	p.requirePatient("Parent")
	require.Equal(t, "in logical queue 5", string(p.read("Static", 5)[0].Body))

	for _, code := range []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
		table := string(p.call(code, nil).Body)
		require.Equal(t, journalEntries-1, strings.Count(table, `Name":"Bulk`))
		require.NotContains(t, table, `Name":"Bulk0"`)
	}
	require.Contains(t, string(p.call(protocol.GetTopicConfig, nil, "topic", "Journaled").Body), `"readQueueNums":3`)
	require.Contains(t, string(p.call(protocol.GetSubscriptionGroupConfig, nil, "group", "Journaled").Body), `"retryMaxTimes":3`)

	// The broadcasting consumer is offline while its topic is re-created.
	p.deleteWithoutSlave(protocol.DeleteTopicInBroker, "topic", "News")
	p.sendAll("News", numbered(0, 3))
	p.subscribeToBroadcast()
	pull := pullRequest("News", 0, 2)
	pull.SetField("consumerGroup", "everybody")
	resp, err := w.client.Call(testkit.Context(t), p.addr, pull)
	require.NoError(t, err)
	require.Equal(t, protocol.PullOffsetMoved, resp.Code)

	w.nodes[1].stop()
	w.set(2, lightKeys("172800"))
	w.clock.Advance(unrolledDelay)
	w.promote(2)
	testkit.Eventually(t, func() bool { return slices.Contains(w.at(2).bodies("Late"), "unrolled") }, "the promoted slave delivers the message in timerunrolled")
}

// knownBrokers returns the name, id and address of each Broker that the NameServer knows.
func (w *testbed) knownBrokers() (members []string) {
	var info diagnostics.ClusterInfo
	require.NoError(w.t, fastjson.Unmarshal(w.at(0).call(protocol.GetBrokerClusterInfo, nil, diagnostics.Field, "true").Body, &info))
	for _, m := range info.Report.Members {
		members = append(members, fmt.Sprint(m.Name, " ", m.ID, " ", m.Addr))
	}
	return members
}

// requireNameServerState checks the known Brokers and the dismissed finding, before any Broker has registered.
func (w *testbed) requireNameServerState() {
	require.ElementsMatch(w.t, []string{"broker-a 0 " + serverAddr(1), "broker-a 1 " + serverAddr(2)}, w.knownBrokers())
	dismissed := doctor.Look(*w.at(0).admin(), nil).Dismissed
	require.Len(w.t, dismissed, 1)
	require.Equal(w.t, "no-consumers/idle by operator", dismissed[0].ID+" by "+dismissed[0].By)
}

// A commit log file of 32 MiB gets an empty successor when it is three quarters full.
const (
	nextCommitLogFile = "commitlog/00000000000033554432"
	largeBodyBytes    = 3 << 20
	largeMessages     = 9
)

func (w *writer) writePreallocated(p peer) {
	w.start(1)
	for range largeMessages {
		require.NoError(w.t, p.trySend("Large", make([]byte, largeBodyBytes)))
	}
	p.sendAll("Plain", numbered(0, 2))
	w.await("the next commit log file", func() bool { return len(w.fileOf(1, nextCommitLogFile)) > 0 })
}

func (w *testbed) requirePreallocated() {
	w.start(1)
	p := w.at(1)
	for range 2 { // the second one starts the next file
		p.sendAs(protocol.SendMessage, "Large", 0, make([]byte, largeBodyBytes), nil)
	}
	p.sendAll("Plain", numbered(2, 4))
	require.Equal(w.t, numbered(0, 4), p.bodies("Plain"))
	require.EqualValues(w.t, largeMessages+2, p.end("Large", 0))
}
