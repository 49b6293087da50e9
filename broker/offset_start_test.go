// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// beat sends a heartbeat that subscribes G to T, with where as its ConsumeFromWhere.
func (w *testConn) beat(where string) {
	w.t.Helper()
	body := strings.Replace(heartbeatBody("cid", "G", 0, false, "T", "%RETRY%G"), protocol.ConsumeFromLastOffset, where, 1)
	require.Equal(w.t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
}

// startOffset determines the start offset of G in a queue of T as the official clients do. It sends a message just
// before it requests the max offset.
func (w *testConn) startOffset(where string, queueID int) string {
	w.t.Helper()
	queue := fmt.Sprintf("topic=T queueId=%d", queueID)
	resp := w.call(protocol.QueryConsumerOffset, "consumerGroup=G "+queue, "")
	if resp.Code == protocol.QueryNotFound {
		if where == protocol.ConsumeFromFirstOffset {
			return "0"
		}
		w.sendTo(queueID)
		resp = w.call(protocol.GetMaxOffset, queue, "")
	}
	require.Equal(w.t, protocol.Success, resp.Code)
	offset, _ := resp.Field("offset")
	return offset
}

func (w *testConn) sendTo(queueID int) {
	w.t.Helper()
	require.Equal(w.t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", fmt.Sprintf("queueId=%d", queueID)), "m").Code)
}

func (w *testConn) makeTopic(queues int) {
	w.t.Helper()
	fields := fmt.Sprintf("topic=T defaultTopic=TBW102 readQueueNums=%d writeQueueNums=%d perm=6 topicFilterType=SINGLE_TAG topicSysFlag=0 order=false", queues, queues)
	require.Equal(w.t, protocol.Success, w.call(protocol.UpdateAndCreateTopic, fields, "").Code)
}

func TestLittleMemoryDoesNotMakeANewGroupSkipMessages(t *testing.T) {
	network := new(remotingtest.Network)
	deps := Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial, Host: Host{MemoryBytes: 1 << 10}}
	b := startBroker(t, network, deps, nil)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	for range 20 {
		w.sendTo(0)
	}
	require.False(t, b.store.InMemory(0))
	w.beat(protocol.ConsumeFromLastOffset)
	require.Equal(t, "0", w.startOffset(protocol.ConsumeFromLastOffset, 0))
}

// A group receives every message sent after it subscribed, however late its client requests the offset.
func TestAGroupStartsWhereItSubscribed(t *testing.T) {
	// No message counts as in memory, as if the topics were old.
	old := func(c *Config) { c.AccessMessageInMemoryMaxRatio = 0 }
	for _, where := range []string{protocol.ConsumeFromLastOffset, protocol.ConsumeFromFirstOffset} {
		t.Run(where, func(t *testing.T) {
			disk := vfs.NewMem()
			b := newBroker(t, disk, clockwork.NewRealClock(), old)
			w := dial(t, b, "10911")
			end := func(offset string) string {
				if where == protocol.ConsumeFromFirstOffset {
					return "0"
				}
				return offset
			}
			w.makeTopic(2)
			w.sendTo(0)
			w.sendTo(0)
			w.beat(where)
			require.Equal(t, end("2"), w.startOffset(where, 0))
			w.sendTo(0)
			w.sendTo(1)
			require.Equal(t, end("2"), w.startOffset(where, 0))
			require.Equal(t, "0", w.startOffset(where, 1), "a queue that was empty")

			w.makeTopic(3)
			w.sendTo(2)
			require.Equal(t, "0", w.startOffset(where, 2), "a queue added later")

			require.NoError(t, b.stop())
			b = newBroker(t, disk, clockwork.NewRealClock(), old)
			w = dial(t, b, "10911")
			w.makeTopic(4) // while no consumer is connected
			for queueID := range 4 {
				w.sendTo(queueID)
			}
			w.beat(where)
			for queueID, offset := range []string{end("2"), "0", "0", "0"} {
				require.Equal(t, offset, w.startOffset(where, queueID), "after a restart")
			}
		})
	}
}

func TestAGroupStartsWhereItSubscribedInTheLargestTopic(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), func(c *Config) { c.AccessMessageInMemoryMaxRatio = 0 })
	w := dial(t, b, "10911")
	const last = maxTopicQueues - 1
	w.makeTopic(last)
	w.sendTo(last - 1)
	w.beat(protocol.ConsumeFromLastOffset)
	require.Equal(t, "1", w.startOffset(protocol.ConsumeFromLastOffset, last-1))

	w.makeTopic(last + 1)
	w.sendTo(last)
	require.Equal(t, "0", w.startOffset(protocol.ConsumeFromLastOffset, last), "a queue added later")
}

// The first send auto-creates a topic to which a group already subscribes.
func TestAGroupStartsAtTheFirstMessageOfANewTopic(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), func(c *Config) { c.AccessMessageInMemoryMaxRatio = 0 })
	w := dial(t, b, "10911")
	w.beat(protocol.ConsumeFromLastOffset)
	w.sendTo(3)
	for queueID := range 4 {
		require.Equal(t, "0", w.startOffset(protocol.ConsumeFromLastOffset, queueID))
	}
}

// No start offset is recorded for pull consumers, broadcast consumers or CONSUME_FROM_TIMESTAMP.
func TestConsumersWithoutAStartOffset(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	for _, change := range [][2]string{
		{protocol.ConsumePassively, protocol.ConsumeActively},
		{protocol.Clustering, protocol.Broadcasting},
		{protocol.ConsumeFromLastOffset, protocol.ConsumeFromTimestamp},
	} {
		body := strings.Replace(heartbeatBody("cid", "G", 0, false, "T"), change[0], change[1], 1)
		require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
		require.Equal(t, protocol.QueryNotFound, w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Code, change[1])
		require.Equal(t, protocol.Success, w.call(protocol.UnregisterClient, "clientID=cid consumerGroup=G", "").Code)
	}
}

func TestConsumeFromTimestampGetsNoDefaultOffset(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	w.sendTo(0)
	w.beat(protocol.ConsumeFromTimestamp)
	require.Equal(t, protocol.QueryNotFound, w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Code)
	w.beat(protocol.ConsumeFromFirstOffset)
	require.Equal(t, protocol.Success, w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Code)
}

// Java 5.0.0 consumers send setZeroIfNotFound=false, as do tools that want only a committed offset.
func TestAMemberGetsItsStartOffsetWithoutSetZeroIfNotFound(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	member, tool := dial(t, b, "10911"), dial(t, b, "10911")
	tool.makeTopic(1)
	member.beat(protocol.ConsumeFromLastOffset)
	tool.makeTopic(2)
	for queueID := range 2 {
		tool.sendTo(queueID)
		query := fmt.Sprint("consumerGroup=G topic=T setZeroIfNotFound=false queueId=", queueID)
		require.Equal(t, protocol.QueryNotFound, tool.call(protocol.QueryConsumerOffset, query, "").Code)
		require.Zero(t, number(t, member.mustServe(protocol.QueryConsumerOffset, query, ""), "offset"))
	}
}
