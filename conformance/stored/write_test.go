// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

func (p peer) send(topic string, queue int, body string, properties ...string) *protocol.Command {
	p.t.Helper()
	var text []byte
	for i := 0; i < len(properties); i += 2 {
		text = message.AppendProperty(text, properties[i], properties[i+1])
	}
	text = message.AppendProperty(text, "UNIQ_KEY", "id of "+body[:min(len(body), 20)])
	return p.sendAs(protocol.SendMessage, topic, queue, []byte(body), text)
}

func (p peer) sendAs(code int32, topic string, queue int, body, properties []byte) *protocol.Command {
	p.t.Helper()
	return p.mustCall(sendRequest(code, topic, queue, body, properties))
}

// trySend sends a message and returns an error unless this Broker acknowledges it.
func (p peer) trySend(topic string, body []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	resp, err := p.client.Call(ctx, p.addr, target.Unrelayed(sendRequest(protocol.SendMessage, topic, 0, body, nil)))
	if err == nil && resp.Code != protocol.Success {
		err = errors.New(resp.Remark)
	}
	return err
}

func sendRequest(code int32, topic string, queue int, body, properties []byte) *protocol.Command {
	h := &protocol.SendHeader{
		ProducerGroup: "deciders", Topic: topic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 2, QueueID: int32(queue),
		BornTimestampMs: time.Now().UnixMilli(), Flag: 17, Properties: string(properties), Batch: code == protocol.SendBatchMessage,
	}
	if strings.Contains(h.Properties, "TRAN_MSG") {
		h.SysFlag = message.TranPrepared
	}
	names := "rmq"
	if h.Batch {
		names = "v2"
	}
	return &protocol.Command{
		Code: code, Fields: protocol.CodecOf[protocol.SendHeader](names).Append([]protocol.Field{}, h), Body: body, Language: protocol.LangJava, Version: 513,
	}
}

// fill writes data to every kind of file in the store.
func (p peer) fill() {
	p.call(protocol.UpdateAndCreateTopic, nil, "topic", "Typed", "defaultTopic", message.DefaultTopic, "readQueueNums", "3", "writeQueueNums", "3",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", "+message.type=FIFO")
	for _, name := range []string{"patient", "reader"} {
		group, err := json.Marshal(map[string]any{"groupName": name, "retryMaxTimes": 7, "consumeTimeoutMinute": 9})
		require.NoError(p.t, err)
		p.call(protocol.UpdateAndCreateSubscriptionGroup, group)
	}
	p.call(protocol.HeartBeat, []byte(`{"clientID":"filtering","consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET","consumeType":"CONSUME_PASSIVELY",`+
		`"groupName":"over","messageModel":"CLUSTERING","subscriptionDataSet":[{"classFilterMode":false,"codeSet":[],"expressionType":"SQL92","subString":"a > 4",`+
		`"subVersion":7,"tagsSet":[],"topic":"Plain"}],"unitMode":false}],"producerDataSet":[{"groupName":"deciders"}]}`))
	for i := range 50 {
		p.send("Plain", i%2, fmt.Sprint("plain ", i), "TAGS", fmt.Sprint("Tag", i%3), "KEYS", fmt.Sprint("k", i), "a", fmt.Sprint(i%8), "name", "\u00e4\u4e2d")
	}
	for i := range 50 {
		p.send("Large", i%2, strings.Repeat(fmt.Sprint(i, " "), 1500))
	}
	var batch []byte
	for i := range 5 {
		batch = message.AppendBatchItem(batch, 0, fmt.Append(nil, "batch ", i), string(message.AppendProperty(nil, "TAGS", "B")))
	}
	p.sendAs(protocol.SendBatchMessage, "Batch", 0, batch, nil)
	for queue, offset := range []int{5, 20} {
		p.call(protocol.UpdateConsumerOffset, nil, "consumerGroup", "reader", "topic", "Plain", "queueId", fmt.Sprint(queue), "commitOffset", fmt.Sprint(offset))
	}
	p.send("Late", 0, "delay 1", "DELAY", "1")
	p.send("Late", 0, "timer 2", "TIMER_DELAY_SEC", "2")
	testkit.Eventually(p.t, func() bool { return p.end("Late", 0) == 2 }, "the messages with short delays are delivered")
	p.transact("committed", protocol.TransactionCommit)
}

// transact sends a half message and then commits it or rolls it back.
func (p peer) transact(body string, decision int32) {
	p.call(protocol.EndTransaction, nil, append(p.sendHalf(body), "commitOrRollback", fmt.Sprint(decision), "fromTransactionCheck", "false")...)
}

// sendHalf sends a half message, and returns the fields that identify it in END_TRANSACTION.
func (p peer) sendHalf(body string) []string {
	half := p.send("Decided", 0, body, "TRAN_MSG", "true", "PGROUP", "deciders")
	offset, _ := half.Field("queueOffset")
	id, _ := half.Field("msgId")
	_, phyOffset, err := message.ParseOffsetMsgID(id)
	require.NoError(p.t, err)
	return []string{"producerGroup", "deciders", "tranStateTableOffset", offset, "commitLogOffset", fmt.Sprint(phyOffset), "msgId", "id of " + body}
}

// sendPending sends the messages that must still be pending in the archive: delayed, scheduled, half and retry
// messages.
func (p peer) sendPending() {
	for body, wait := range waiting {
		if kind, level, _ := strings.Cut(body, " "); kind == "delay" {
			p.send("Late", 0, body, "DELAY", level)
		} else {
			p.send("Late", 0, body, "TIMER_DELAY_SEC", fmt.Sprint(int(wait.Seconds())))
		}
	}
	p.send("Decided", 0, "undecided", "TRAN_MSG", "true", "PGROUP", "deciders")
	p.sendBack(p.read("Plain", 0)[2], 4)
}

// fillConsumerState adds group attributes, a retry, a dead letter, a rollback and a broadcast offset to the store.
func (p peer) fillConsumerState() {
	group, err := json.Marshal(map[string]any{"groupName": "choosy", "retryMaxTimes": 3, "attributes": map[string]string{"+priority.factor": "7"}})
	require.NoError(p.t, err)
	p.call(protocol.UpdateAndCreateSubscriptionGroup, group)
	plain := p.read("Plain", 0)
	p.sendBack(plain[0], 1)
	p.sendBack(plain[1], -1)
	testkit.Eventually(p.t, func() bool { return p.end("%RETRY%patient", 0) == 1 }, "the first retry")
	p.transact("rolled back", protocol.TransactionRollback)
	p.call(protocol.PullMessage, nil, "consumerGroup", "everybody", "topic", "Plain", "queueId", "1", "queueOffset", "13", "maxMsgNums", "1", "sysFlag", "4",
		"commitOffset", "0", "suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0", "expressionType", "TAG",
		"requestSource", fmt.Sprint(protocol.SourceProxyBroadcast), "proxyFrowardClientId", "one of them")
}

// sendBack returns a message that a consumer failed to process. It is retried after delayLevel, or goes to the DLQ if
// that is -1.
func (p peer) sendBack(m message.Message, delayLevel int) {
	p.t.Helper()
	p.call(protocol.ConsumerSendMsgBack, nil, "offset", fmt.Sprint(m.PhyOffset), "group", "patient", "delayLevel", fmt.Sprint(delayLevel),
		"originMsgId", m.MsgID, "originTopic", m.Topic, "unitMode", "false", "maxReconsumeTimes", "7")
}

// writer runs the servers of a release to produce its store directories.
type writer struct {
	t *testing.T
	setup
	target.Installation
	dir, homes string
	running    map[int]*target.Process
}

// command returns the command that starts a server.
func (w *writer) command(id int) *exec.Cmd {
	w.t.Helper()
	in := w.Installation
	in.Home = filepath.Join(w.homes, strconv.Itoa(id))
	require.NoError(w.t, os.MkdirAll(in.Home, 0o755))
	launcher := "mqbroker"
	if w.isNameServer(id) {
		launcher = "mqnamesrv"
	}
	return in.Command(launcher, "-c", w.configure(w.t, w.dir, id))
}

func (w *writer) start(id int) { w.spawn(id, w.command(id)) }

func (w *writer) spawn(id int, cmd *exec.Cmd) {
	w.t.Helper()
	p, err := target.Spawn(cmd, filepath.Join(cmd.Dir, "out"))
	require.NoError(w.t, err)
	w.running[id] = p
}

func (w *writer) log(id int) string {
	text, err := os.ReadFile(filepath.Join(w.homes, strconv.Itoa(id), "logs", "rocketmqlogs", "broker.log"))
	require.NoError(w.t, err)
	return string(text)
}

// end stops or kills all servers concurrently.
func (w *writer) end(how func(*target.Process) error) {
	var all sync.WaitGroup
	errs := make([]error, 1+targetNameServer)
	for id, p := range w.running {
		all.Go(func() { errs[id] = how(p) })
	}
	all.Wait()
	clear(w.running)
	require.NoError(w.t, errors.Join(errs...))
}

// begin starts the servers and returns the master. With automatic failover it forces one failover first.
func (w *writer) begin(client *remoting.Client) peer {
	if w.brokers > 1 {
		w.start(0)
	}
	for id := range w.brokers {
		w.start(id + 1)
	}
	master := peer{w.t, client, serverAddr(1)}
	if w.voters != "" {
		testkit.Eventually(w.t, func() bool { return inSync(w.log(1), w.brokers) }, "all are in sync")
		require.NoError(w.t, w.running[1].Stop())
		master.addr = serverAddr(2)
		if w.brokers == 3 {
			testkit.Eventually(w.t, func() bool { return becameMaster(w.log(2)) || becameMaster(w.log(3)) }, "another master")
			if becameMaster(w.log(3)) {
				master.addr = serverAddr(3)
			}
		}
		w.start(1)
		testkit.Eventually(w.t, func() bool { return inSync(w.log(2), w.brokers) || w.brokers == 3 && inSync(w.log(3), w.brokers) }, "all are in sync again")
	}
	return master
}

// write creates the archives of a release with the servers built from checkout. Each setup gets one archive after a
// clean shutdown and one after a kill under load, and each state one archive.
func write(t *testing.T, checkout, release string) {
	out, err := filepath.Abs(filepath.Join("testdata", release))
	require.NoError(t, err)
	in, err := target.Checkout("")
	require.NoError(t, err)
	in.Root = checkout
	packOne := func(name string, s setup, leave func(w *writer)) {
		t.Run(name, func(t *testing.T) {
			w := &writer{t: t, setup: s, Installation: in, dir: t.TempDir(), homes: t.TempDir(), running: map[int]*target.Process{}}
			defer w.end((*target.Process).Kill)
			leave(w)
			require.Empty(t, w.running)
			archive := filepath.Join(out, name+".tar.gz")
			require.NoError(t, os.MkdirAll(filepath.Dir(archive), 0o755))
			w.run("tar", "--sparse", "--hole-detection=raw", "--owner=0", "--group=0", "-czf", archive, "-C", w.dir, ".")
		})
	}
	pack := func(name string, s setup, leave func(w *writer, kill bool)) {
		packOne(name+"-stopped", s, func(w *writer) { leave(w, false) })
		packOne(name+"-killed", s, func(w *writer) { leave(w, true) })
	}
	for name, state := range states {
		packOne("states/"+name, state.setup, func(w *writer) { state.write(w, w.connect()) })
	}
	pack("features/regions", regions, (*writer).writeFeatures)
	for name, format := range formats {
		pack("formats/"+name, format.setup, func(w *writer, kill bool) {
			format.write(w, w.connect())
			w.end(map[bool]func(*target.Process) error{false: (*target.Process).Stop, true: (*target.Process).Kill}[kill])
		})
	}
	for name, setup := range setups {
		pack(name, setup, (*writer).writeStores)
	}
}

// writeStores fills the stores and ends the servers.
func (w *writer) writeStores(kill bool) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	p := w.begin(client)
	p.fill()
	p.fillConsumerState()
	// Wait until the periodically saved files are on disk before sending the pending messages.
	for id := range w.brokers {
		for file, text := range map[string]string{
			"rocketd.queues": "", "config/delayOffset.json": "", "config/topics.json": "Typed", "config/subscriptionGroup.json": "choosy",
			"config/consumerOffset.json": "everybody@broadcast",
		} {
			testkit.Eventually(w.t, func() bool {
				saved, err := os.ReadFile(filepath.Join(w.store(w.dir, id+1), file))
				return err == nil && strings.Contains(string(saved), text)
			}, file)
		}
	}
	for id := 1; id <= w.brokers; id++ {
		if serverAddr(id) == p.addr { // only the master has the filter
			w.awaitSaved(id, "config/consumerFilter.json", "a > 4")
		}
	}
	p.sendPending()
	view, err := json.MarshalIndent(p.fullView(), "", "\t")
	require.NoError(w.t, err)
	testkit.Eventually(w.t, func() bool {
		return strings.Contains(string(p.call(protocol.GetBrokerRuntimeInfo, nil).Body), `"timerCongestNum":"2"`)
	}, "both scheduled messages are in the timer wheel")
	acked := map[string]bool{}
	if kill {
		const enough = 50
		load := target.StartLoad(4, func(body []byte) error { return p.trySend("Load", body) })
		testkit.Eventually(w.t, func() bool { return load.Count() >= enough }, "the load")
		w.end((*target.Process).Kill)
		acked = load.End()
	} else {
		w.end((*target.Process).Stop)
	}
	require.NoError(w.t, client.Close())
	list, err := json.Marshal(slices.Sorted(maps.Keys(acked)))
	require.NoError(w.t, err)
	require.NoError(w.t, errors.Join(os.WriteFile(filepath.Join(w.dir, "view.json"), view, 0o644),
		os.WriteFile(filepath.Join(w.dir, "acknowledged.json"), list, 0o644)))
}
