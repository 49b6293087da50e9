// SPDX-License-Identifier: Apache-2.0

// Package interop runs Apache RocketMQ and rocketd alternately on one store directory. Each must read what the
// other wrote and continue from there, after a clean shutdown and after kill -9.
package interop

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store"
)

// requestTimeout allows for a Java Broker that has just started on a busy machine.
const requestTimeout = 30 * time.Second

// smallFiles makes a few messages fill several files of each kind. The second delay level is longer than a shutdown of
// the Java Broker.
var smallFiles = map[string]string{
	"mappedFileSizeCommitLog": "65536", "mappedFileSizeConsumeQueue": "200", "mappedFileSizeTimerLog": "65536",
	"maxHashSlotNum": "100", "maxIndexNum": "200", "messageDelayLevel": "1s 12s 60s",
	"transactionTimeOut": "3600000", "transactionCheckInterval": "3600000",
}

// smallStore returns the matching configuration for opening the store directly, without a Broker.
func smallStore(dir string) store.Config {
	cfg := store.DefaultConfig()
	cfg.StorePathRootDir, cfg.MaxHashSlotNum, cfg.MaxIndexNum = dir, 100, 200
	return cfg
}

// node is a server that runs on the shared store directory.
type node struct {
	*target.Cluster
	t      *testing.T
	client *remoting.Client
	keys   remoting.Signer
}

// newClient returns a client that signs with keys and serves the Broker's requests with mux. Both may be nil.
func newClient(keys remoting.Signer, mux *remoting.Mux) *remoting.Client {
	cfg := remoting.DefaultClientConfig()
	cfg.Signer = keys
	return remoting.NewClient(cfg, mux, zerolog.Nop(), new(net.Dialer).DialContext)
}

// start starts a server in home, which is kept after the server stops.
func start(t *testing.T, kind target.Kind, home string) *node {
	t.Helper()
	return startWith(t, kind, home, smallFiles)
}

func startWith(t *testing.T, kind target.Kind, home string, keys map[string]string) *node {
	t.Helper()
	return startWithOptions(t, kind, target.Options{Home: home, Broker: keys})
}

func startWithOptions(t *testing.T, kind target.Kind, o target.Options) *node {
	t.Helper()
	target.Require(t, kind)
	o.RocketdNames = kind == target.Java
	c, err := target.Start(kind, o)
	require.NoError(t, err)
	n := &node{Cluster: c, t: t, client: newClient(o.Keys, nil), keys: o.Keys}
	t.Cleanup(func() { _ = c.Close(true) }) // stop any server that a failed test left running
	return n
}

// stop shuts the server down gracefully.
func (n *node) stop() {
	n.t.Helper()
	require.NoError(n.t, n.client.Close())
	require.NoError(n.t, n.Close(true))
}

// discard ends a server whose store directory is not needed again.
func (n *node) discard() {
	n.t.Helper()
	require.NoError(n.t, n.client.Close())
	require.NoError(n.t, n.Close(false))
}

func (n *node) kill() {
	n.t.Helper()
	require.NoError(n.t, n.Broker.Kill())
	n.stop()
}

func (n *node) call(cmd *protocol.Command) *protocol.Command {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	resp, err := n.client.Call(ctx, n.Broker.Addr, cmd)
	require.NoError(n.t, err)
	return resp
}

func (n *node) mustCall(cmd *protocol.Command) *protocol.Command {
	n.t.Helper()
	resp := n.call(cmd)
	require.Equal(n.t, protocol.Success, resp.Code, "%s: %s", protocol.RequestName(cmd.Code), resp.Remark)
	return resp
}

// pairs encodes alternating names and values as a message properties string.
func pairs(p ...string) string {
	var text []byte
	for i := 0; i < len(p); i += 2 {
		text = message.AppendProperty(text, p[i], p[i+1])
	}
	return string(text)
}

type sent struct {
	id     string // offset message id
	txn    string
	offset int64
	recall string // the recall handle of a scheduled message
}

func (n *node) send(topic string, queue int32, sysFlag int32, properties, body string) sent {
	n.t.Helper()
	return n.sendAs(protocol.SendMessage, topic, queue, sysFlag, properties, []byte(body))
}

func (n *node) sendAs(code int32, topic string, queue int32, sysFlag int32, properties string, body []byte) sent {
	n.t.Helper()
	h := &protocol.SendHeader{
		ProducerGroup: "interop_producer", Topic: topic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 4,
		QueueID: queue, SysFlag: sysFlag, BornTimestampMs: time.Now().UnixMilli(), Flag: 17, Properties: properties,
		Batch: code == protocol.SendBatchMessage,
	}
	cmd := &protocol.Command{Code: code, Language: protocol.LangJava, Version: 513, Body: body}
	tag := "rmq"
	if code == protocol.SendBatchMessage {
		tag = "v2"
	}
	cmd.Fields = protocol.CodecOf[protocol.SendHeader](tag).Append([]protocol.Field{}, h)
	resp := n.mustCall(cmd)
	var r protocol.SendResult
	require.NoError(n.t, protocol.CodecOf[protocol.SendResult]("rmq").Decode(resp.Fields, &r))
	recall, _ := resp.Field("recallHandle")
	return sent{id: r.MsgID, txn: r.TransactionID, offset: r.QueueOffset, recall: recall}
}

// raw sends a request whose header has the given fields.
func (n *node) raw(code int32, fields ...string) *protocol.Command {
	n.t.Helper()
	return n.mustCall(rawRequest(code, fields...))
}

// withBody is raw for a request that has a body.
func (n *node) withBody(code int32, body string, fields ...string) {
	n.t.Helper()
	cmd := rawRequest(code, fields...)
	cmd.Body = []byte(body)
	n.mustCall(cmd)
}

// topic creates a topic.
func (n *node) topic(name string, queues int, attributes string) {
	n.t.Helper()
	n.raw(protocol.UpdateAndCreateTopic, "topic", name, "defaultTopic", message.DefaultTopic, "readQueueNums", fmt.Sprint(queues), "writeQueueNums", fmt.Sprint(queues),
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", attributes)
}

func rawRequest(code int32, fields ...string) *protocol.Command {
	cmd := &protocol.Command{Code: code, Language: protocol.LangJava, Version: 513, Fields: []protocol.Field{}}
	for i := 0; i < len(fields); i += 2 {
		cmd.SetField(fields[i], fields[i+1])
	}
	return cmd
}

func (n *node) commit(group, topic string, queue int32, offset int64) {
	n.t.Helper()
	n.mustCall(protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{
		ConsumerGroup: group, Topic: topic, QueueID: queue, CommitOffset: offset}))
}

// object sends a request and returns the decoded JSON body of the response.
func (n *node) object(code int32, fields ...string) map[string]any {
	n.t.Helper()
	var v map[string]any
	require.NoError(n.t, fastjson.Unmarshal(n.raw(code, fields...).Body, &v))
	return v
}

// records returns the raw commit log records of a topic, one line each.
func (n *node) records(topic string) []string {
	n.t.Helper()
	require.NoError(n.t, n.WaitRoute(topic))
	all, err := n.Read(topic)
	require.NoError(n.t, err)
	lines := make([]string, len(all))
	for i, r := range all {
		lines[i] = fmt.Sprintf("%d/%d at %d: %x", r.QueueID, r.QueueOffset, r.PhyOffset, r.Raw)
	}
	return lines
}

// queryIndex returns how many messages the key index finds.
func (n *node) queryIndex(topic, key, indexType string) int {
	n.t.Helper()
	resp := n.raw(protocol.QueryMessage, "topic", topic, "key", key, "maxNum", "32", "indexType", indexType, "beginTimestamp", "0",
		"endTimestamp", fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()))
	return recordsIn(resp.Body)
}

// recordsIn counts the records in a response body.
func recordsIn(body []byte) (count int) {
	for ; len(body) > 0; count++ {
		body = body[message.RecordSize(body):]
	}
	return count
}

// eventually polls cond and fails the test after 90 seconds.
func (n *node) eventually(what string, cond func() bool) {
	n.t.Helper()
	deadline := time.Now().Add(90 * time.Second)
	for !cond() {
		if time.Now().After(deadline) {
			n.t.Fatal("timed out waiting for: " + what)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
