// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/metadata"
)

// written lists the topics that only producers write to; the Broker adds nothing to them in the background.
var written = []string{"Plain", "Batch", "Large"}

// write sends every kind of message that both servers support.
func (n *node) write(round string) {
	n.t.Helper()
	for i := range 12 {
		props := pairs("TAGS", fmt.Sprint("Tag", i%3, "r", round), "KEYS", fmt.Sprintf("k%s-%d all%s", round, i, round), "UNIQ_KEY", fmt.Sprintf("U%s-%d", round, i),
			"WAIT", "true", "name", "wert \u00e4\u00f6\u4e2d")
		n.send("Plain", int32(i%4), 0, props, fmt.Sprintf("plain %s %d", round, i))
	}
	var batch []byte
	for i := range 5 {
		batch = message.AppendBatchItem(batch, int32(i), fmt.Appendf(nil, "batch %s %d", round, i), pairs("TAGS", "B", "UNIQ_KEY", fmt.Sprintf("B%s-%d", round, i)))
	}
	n.sendAs(protocol.SendBatchMessage, "Batch", 0, 0, "", batch)
	for i := range 30 { // more than one commit log file
		n.send("Large", 0, 0, pairs("TAGS", "L", "UNIQ_KEY", fmt.Sprintf("L%s-%d", round, i)), strings.Repeat(fmt.Sprint(i%10), 3000))
	}
	n.send("Delayed", 0, 0, pairs("DELAY", "2", "UNIQ_KEY", "D"+round), "delayed "+round)
	n.send("Delayed", 0, 0, pairs("DELAY", "1", "UNIQ_KEY", "E"+round), "soon "+round)
	n.commit("reader", "Plain", 0, 2)
	n.commit("reader", "Plain", 3, int64(len(round)))
}

// view returns a snapshot of the server's messages, consumer offsets and metadata.
func (n *node) view() map[string]any {
	n.t.Helper()
	v := map[string]any{}
	for _, topic := range written {
		v[topic] = n.records(topic)
	}
	for queue := range int32(4) {
		offset, err := n.Committed("reader", "Plain", queue)
		require.NoError(n.t, err)
		v[fmt.Sprint("reader on ", queue)] = offset
	}
	v["group"] = n.object(protocol.GetSubscriptionGroupConfig, "group", "patient")
	topic := n.object(protocol.GetTopicConfig, "topic", "Typed")
	delete(topic, "order") // rocketd omits the fields that Java adds for static topics
	v["topic"] = topic["attributes"]
	v["modes"] = n.object(protocol.GetAllMessageRequestMode)
	return v
}

// requireIndexed checks that the key index finds the messages of a round. After a kill, Java drops index files that
// were not full and reindexes only the tail of the commit log, so older rounds must not be checked then.
func (n *node) requireIndexed(round string) {
	n.t.Helper()
	require.Equal(n.t, []int{1, 12, 1, 4}, []int{n.queryIndex("Plain", "k"+round+"-3", "K"), n.queryIndex("Plain", "all"+round, "K"),
		n.queryIndex("Batch", "B"+round+"-2", "U"), n.queryIndex("Plain", "Tag1r"+round, "T")})
}

// delivered counts the messages of a topic that have the given body.
func (n *node) delivered(topic, body string) (count int) {
	n.t.Helper()
	if n.WaitRoute(topic) != nil {
		return 0
	}
	all, err := n.Read(topic)
	require.NoError(n.t, err)
	for _, r := range all {
		if string(r.Body) == body {
			count++
		}
	}
	return count
}

func (n *node) awaitDelivered(topic, body string) {
	n.t.Helper()
	n.eventually(body+" in "+topic, func() bool { return n.delivered(topic, body) > 0 })
}

// createMetadata creates a topic and two consumer groups with non-default settings.
func (n *node) createMetadata() {
	n.t.Helper()
	n.raw(protocol.UpdateAndCreateTopic, "topic", "Typed", "defaultTopic", message.DefaultTopic, "readQueueNums", "3", "writeQueueNums", "3",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", "+message.type=FIFO")
	n.group("reader")
	n.group("patient")
}

func (n *node) group(name string) {
	n.t.Helper()
	cfg := protocol.NewGroupConfig(name)
	cfg.RetryMaxTimes, cfg.RetryQueueNums, cfg.ConsumeTimeoutMinute = 7, 2, 9
	cfg.GroupRetryPolicy = &protocol.RetryPolicy{Type: protocol.RetryExponential,
		ExponentialRetryPolicy: &protocol.ExponentialRetry{InitialMs: 7000, MaxMs: 70000, Multiplier: 3}}
	body, err := fastjson.Marshal(cfg)
	require.NoError(n.t, err)
	cmd := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	cmd.Body = body
	n.mustCall(cmd)
}

// enablePop switches a consumer group to POP mode for the topic Typed.
func (n *node) enablePop() {
	n.t.Helper()
	cmd := protocol.NewRequest[protocol.Empty](protocol.SetMessageRequestMode, nil)
	cmd.Body = []byte(`{"consumerGroup":"patient","mode":"POP","popShareQueueNum":2,"topic":"Typed"}`)
	n.mustCall(cmd)
}

// sendPending sends a half message and two scheduled messages, one of which becomes due while the next server runs.
func (n *node) sendPending() (half sent) {
	n.t.Helper()
	half = n.send("Txn", 0, message.TranPrepared, pairs("TRAN_MSG", "true", "PGROUP", "interop_producer", "UNIQ_KEY", "HALF1"), "in a transaction")
	now := time.Now().UnixMilli()
	n.send("Timed", 0, 0, pairs("TIMER_DELIVER_MS", fmt.Sprint(now+12_000), "UNIQ_KEY", "TIMED1"), "timed early")
	n.send("Timed", 0, 0, pairs("TIMER_DELIVER_MS", fmt.Sprint(now+35_000), "UNIQ_KEY", "TIMED2"), "timed late")
	return half
}

// commitHalf commits the transaction of a half message.
func (n *node) commitHalf(half sent) {
	n.t.Helper()
	_, phyOffset, err := message.ParseOffsetMsgID(half.id)
	require.NoError(n.t, err)
	n.raw(protocol.EndTransaction, "producerGroup", "interop_producer", "tranStateTableOffset", fmt.Sprint(half.offset), "commitLogOffset", fmt.Sprint(phyOffset),
		"commitOrRollback", fmt.Sprint(message.TranCommit), "fromTransactionCheck", "false", "msgId", "HALF1", "transactionId", half.txn)
}

// One store directory is used in turn by Java (clean shutdown), rocketd (killed), Java (killed) and rocketd, which must
// then have all data.
func TestJavaAndRocketdAlternateOnOneStore(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	storeDir := filepath.Join(home, "store")
	require.NoError(t, os.MkdirAll(filepath.Join(storeDir, "foreign"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(storeDir, "foreign", "notes"), []byte("mine"), 0o644))

	java := start(t, target.Java, home)
	java.createMetadata()
	java.enablePop()
	java.write("1")
	half := java.sendPending()
	java.awaitDelivered("Delayed", "soon 1")
	wrote := java.view()
	requireLocked(t, storeDir)
	java.stop()
	require.NoFileExists(t, filepath.Join(storeDir, "abort"), "Java ended cleanly")
	requireUndamaged(t, storeDir)
	record(t, "stopped", storeDir, wrote)

	rocketd := start(t, target.Binary, home)
	require.Equal(t, wrote, rocketd.view(), "rocketd reads Java's store")
	rocketd.requireIndexed("1")
	rocketd.awaitDelivered("Delayed", "delayed 1")
	rocketd.awaitDelivered("Timed", "timed early")
	rocketd.write("2")
	rocketd.awaitDelivered("Delayed", "soon 2")
	rocketd.requireIndexed("1")
	rocketd.requireIndexed("2")
	wrote = rocketd.view()
	rocketd.kill()
	require.FileExists(t, filepath.Join(storeDir, "abort"))
	requireUndamaged(t, storeDir)

	java = start(t, target.Java, home)
	require.Equal(t, wrote, java.view(), "Java reads rocketd's store")
	java.commitHalf(half)
	java.awaitDelivered("Txn", "in a transaction")
	java.awaitDelivered("Delayed", "delayed 2")
	java.awaitDelivered("Timed", "timed late")
	java.write("3")
	wrote = java.view()
	java.kill()
	requireUndamaged(t, storeDir)
	record(t, "killed", storeDir, wrote)

	rocketd = start(t, target.InProc, home)
	require.Equal(t, wrote, rocketd.view(), "rocketd reads the store of a killed Java Broker")
	rocketd.requireIndexed("3")
	for _, body := range []string{"delayed 1", "delayed 2", "soon 1", "soon 2"} {
		// a kill can cause duplicate deliveries, with both servers
		require.Positive(t, rocketd.delivered("Delayed", body), body)
	}
	require.Positive(t, rocketd.delivered("Timed", "timed early"))
	require.Positive(t, rocketd.delivered("Timed", "timed late"))
	require.Positive(t, rocketd.delivered("Txn", "in a transaction"))
	rocketd.awaitDelivered("Delayed", "delayed 3")
	rocketd.stop()
	requireUndamaged(t, storeDir)
	require.FileExists(t, filepath.Join(storeDir, "foreign", "notes"))
}

const manyTopics = 2000

// createManyTopics creates so many topics that rocketd appends the last ones to a journal.
func (n *node) createManyTopics() {
	n.t.Helper()
	for first := 0; first < manyTopics; first += manyTopics / 4 {
		var list protocol.CreateTopicList
		for i := range manyTopics / 4 {
			list.TopicConfigList = append(list.TopicConfigList, protocol.NewTopicConfig(fmt.Sprint("Many", first+i), 1, 1, protocol.PermRead|protocol.PermWrite))
		}
		cmd := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateTopicList, nil)
		var err error
		cmd.Body, err = fastjson.Marshal(list)
		require.NoError(n.t, err)
		n.mustCall(cmd)
	}
}

// Rolling back to Java works: Java runs on a store directory that rocketd created and shut down cleanly. It serves
// the commit log's part of an archived topic, and leaves the archive intact.
func TestJavaOpensAStoreCreatedByRocketd(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	archived, local := archiveOldFiles(t, home)
	rocketd := start(t, target.InProc, home)
	rocketd.createMetadata()
	rocketd.enablePop()
	rocketd.write("1")
	rocketd.createManyTopics()
	wrote := rocketd.view()
	rocketd.stop()
	require.NoFileExists(t, filepath.Join(home, "store", "config", "topics.json.journal"))
	java := start(t, target.Java, home)
	topics, _ := java.object(protocol.GetAllTopicConfig)["topicConfigTable"].(map[string]any)
	for i := range manyTopics {
		require.NotNil(t, topics[fmt.Sprint("Many", i)], i)
	}
	require.Equal(t, wrote, java.view())
	java.requireIndexed("1")
	java.awaitDelivered("Delayed", "delayed 1")
	java.write("2")
	java.requireIndexed("2")
	require.Equal(t, local, java.records(archivedTopic))
	java.kill()

	rocketd = start(t, target.InProc, home)
	rocketd.eventually("the archived messages", func() bool { // reads fail until the archive is listed
		all, err := rocketd.Read(archivedTopic)
		return err == nil && len(all) == len(archived)
	})
	require.Equal(t, archived, rocketd.records(archivedTopic))
	rocketd.stop()
}

// requireUndamaged runs the offline store check on a directory that is not in use.
func requireUndamaged(t *testing.T, dir string) {
	t.Helper()
	damaged, err := store.Check(vfs.OS, smallStore(dir), func(f store.Finding) {
		if f.Damage {
			t.Error(f)
		}
	}, metadata.CheckTables)
	require.NoError(t, err)
	require.Zero(t, damaged)
}

// requireLocked requires that opening a store directory fails because it is in use.
func requireLocked(t *testing.T, dir string) {
	t.Helper()
	_, err := store.Open(smallStore(dir), store.Deps{FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop()})
	require.ErrorIs(t, err, vfs.ErrLocked)
	require.ErrorContains(t, err, dir)
}
