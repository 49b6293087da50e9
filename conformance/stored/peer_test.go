// SPDX-License-Identifier: Apache-2.0

// Package stored tests that the current build opens the store directories of every earlier release. Each release has a
// directory of archives in testdata. The archive of a replica group holds the stores of all members, taken at the same
// moment.
//
// To write the archives of a new release (Linux with Java and strace, about ten minutes), run
//
//	go -C conformance test ./stored -timeout 30m -run /write -write CHECKOUT -as NUMBER
//
// where CHECKOUT is the absolute path of the release's source tree. The archives in features/ hold POP state, users and
// the progress of a route. formats_test.go lists those in formats/, and states_test.go those in states/.
// The numbers 1 to 6 are the releases 292d53e, 2c98264, 95b2084, 8f41a44, f15132f1 (0.2.0) and 2b73c934 (0.3.0).
// Apache RocketMQ wrote those in java/controller/, with -write-controller-mode.
package stored

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// keys is the Broker configuration. Its small file sizes make a few messages fill several files of each kind.
var keys = map[string]string{
	"mappedFileSizeCommitLog": "65536", "mappedFileSizeConsumeQueue": "200", "mappedFileSizeTimerLog": fmt.Sprint(52*4 + 16),
	"maxHashSlotNum": "100", "maxIndexNum": "50",
	"enablePropertyFilter": "true", "enableConsumeQueueExt": "true", "enableCalcFilterBitMap": "true", "mappedFileSizeConsumeQueueExt": "400",
	"messageDelayLevel": "1s 30s 1m 5m", "flushConsumerOffsetInterval": "500", "transactionOpBatchInterval": "200", "diskMaxUsedSpaceRatio": "95",
	"serverChannelMaxIdleTimeSeconds": "1000000", "slaveTimeout": "1000000000", // the tests advance the fake clock in large steps
}

// waiting maps the body of each pending delayed or scheduled message to its delay.
var waiting = map[string]time.Duration{"delay 2": 30 * time.Second, "delay 3": time.Minute, "delay 4": 5 * time.Minute, "timer 90": 90 * time.Second, "timer 240": 4 * time.Minute}

// peer is a client of a Broker, which may run in this process or in another one.
type peer struct {
	t      testing.TB
	client *remoting.Client
	addr   string
}

func (p peer) mustCall(cmd *protocol.Command) *protocol.Command {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := p.client.Call(ctx, p.addr, cmd)
	require.NoError(p.t, err)
	require.Equal(p.t, protocol.Success, resp.Code, "%s: %s", protocol.RequestName(cmd.Code), resp.Remark)
	return resp
}

func (p peer) call(code int32, body []byte, fields ...string) *protocol.Command {
	p.t.Helper()
	return p.mustCall(request(code, body, fields...))
}

func request(code int32, body []byte, fields ...string) *protocol.Command {
	cmd := &protocol.Command{Code: code, Fields: []protocol.Field{}, Body: body, Language: protocol.LangJava, Version: 513}
	for i := 0; i < len(fields); i += 2 {
		cmd.SetField(fields[i], fields[i+1])
	}
	return cmd
}

func (p peer) number(code int32, name string, fields ...string) (n int64) {
	p.t.Helper()
	text, _ := p.call(code, nil, fields...).Field(name)
	_, err := fmt.Sscan(text, &n)
	require.NoError(p.t, err, name)
	return n
}

// end returns the queue's max offset.
func (p peer) end(topic string, queue int) int64 {
	p.t.Helper()
	return p.number(protocol.GetMaxOffset, "offset", "topic", topic, "queueId", fmt.Sprint(queue))
}

// read pulls all messages of a queue.
func (p peer) read(topic string, queue int) (records []message.Message) {
	p.t.Helper()
	for next, end := int64(0), p.end(topic, queue); next < end; {
		resp := p.mustCall(pullRequest(topic, queue, next))
		for body := resp.Body; len(body) > 0; next++ {
			var m message.Message
			size := message.RecordSize(body)
			require.NoError(p.t, message.DecodeRecord(body[:size], &m))
			if m.Topic == topic { // a light queue returns the records of other topics
				require.Equal(p.t, next, m.QueueOffset)
			}
			records, body = append(records, m), body[size:]
		}
	}
	return records
}

func pullRequest(topic string, queue int, offset int64) *protocol.Command {
	return request(protocol.PullMessage, nil, "consumerGroup", "reader", "topic", topic, "queueId", fmt.Sprint(queue), "queueOffset", fmt.Sprint(offset),
		"maxMsgNums", "32", "sysFlag", "4", "commitOffset", "0", "suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0", "expressionType", "TAG")
}

func (p peer) bodies(topic string) (bodies []string) {
	p.t.Helper()
	for _, m := range p.read(topic, 0) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// view returns a snapshot of the Broker's messages, offsets, key index and metadata.
func (p peer) view() map[string]string {
	p.t.Helper()
	view := map[string]string{}
	for _, topic := range []string{"Plain", "Large", "Batch"} {
		for queue := range 2 {
			for _, m := range p.read(topic, queue) {
				text, err := json.Marshal(m)
				require.NoError(p.t, err)
				view[fmt.Sprint(topic, "/", queue, "/", m.QueueOffset)] = string(text)
			}
		}
	}
	for queue := range 2 {
		id := fmt.Sprint(queue)
		view["offset of the reader in "+id] = fmt.Sprint(p.number(protocol.QueryConsumerOffset, "offset", "consumerGroup", "reader", "topic", "Plain", "queueId", id))
		view["units with extensions of "+id] = string(p.call(protocol.QueryConsumeQueue, nil, "topic", "Plain", "queueId", id, "index", "0", "count", "100").Body)
	}
	view["key"] = fmt.Sprintf("%x", p.call(protocol.QueryMessage, nil, "topic", "Plain", "key", "k7", "maxNum", "32", "indexType", "K", "beginTimestamp", "0",
		"endTimestamp", "9000000000000").Body)
	view["topic"] = string(p.call(protocol.GetTopicConfig, nil, "topic", "Typed").Body)
	view["group"] = string(p.call(protocol.GetSubscriptionGroupConfig, nil, "group", "patient").Body)
	return view
}

// fullView is view plus retry and dead-letter messages, all offsets and group attributes. The first release's archives
// do not have these.
func (p peer) fullView() map[string]string {
	p.t.Helper()
	view := p.view()
	for _, topic := range []string{"%RETRY%patient", "%DLQ%patient"} {
		first, err := json.Marshal(p.read(topic, 0)[0])
		require.NoError(p.t, err)
		view[topic] = string(first)
	}
	var offsets struct {
		OffsetTable map[string]map[string]int64 `json:"offsetTable"`
	}
	text := p.call(protocol.GetAllConsumerOffset, nil).Body
	require.NoError(p.t, fastjson.Unmarshal(text, &offsets), string(text))
	maps.DeleteFunc(offsets.OffsetTable, func(key string, _ map[string]int64) bool { return !strings.HasPrefix(key, "Plain@") })
	view["offsets"] = fmt.Sprint(offsets.OffsetTable)
	view["group with attributes"] = string(p.call(protocol.GetSubscriptionGroupConfig, nil, "group", "choosy").Body)
	return view
}
