// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

type consolePeer struct{ *fakePeer }

func (consolePeer) Protocol() string { return "console" }

func TestTheConsoleLearnsTheUserOfADenial(t *testing.T) {
	t.Parallel()
	f := newDiscardFixture(t, nil)
	f.Rejections().Record(diagnostics.Event{Kind: diagnostics.RejectedSend, Denial: &diagnostics.Denial{Reason: diagnostics.DeniedSignature, User: "shop"}})
	reportTo := func(peer remoting.Peer) string {
		resp, err := f.Handle(t.Context(), peer, remotingtest.Request(protocol.GetBrokerRuntimeInfo, diagnostics.Field+"=true", ""))
		require.NoError(t, err)
		return string(resp.Body)
	}
	require.Contains(t, reportTo(consolePeer{&fakePeer{id: 1}}), "shop")
	anonymous := reportTo(&fakePeer{id: 2})
	require.Contains(t, anonymous, diagnostics.DeniedCredentials)
	require.NotContains(t, anonymous, "shop")
}

func TestASlaveReportsWhyItDoesNotReplicate(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.stop(p.master)
		p.until("the slave reports its error", func() bool {
			return strings.Contains(string(p.call(p.slave, protocol.GetBrokerRuntimeInfo, diagnostics.Field+"=true", "").Body), "replicationError")
		})
	})
}

func TestABroadcastConsumerThatLosesItsOffsetSkipsMessages(t *testing.T) {
	t.Parallel()
	f := &discardFixture{bareBroker: newBareBroker(t, nil)}
	runStore(t, f.Broker)
	f.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
	f.mustCall(protocol.HeartBeat, "", strings.Replace(heartbeatBody("cid", "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1))
	end := func() int64 { return number(t, f.call(protocol.GetMaxOffset, "topic=T queueId=0", ""), "offset") }
	f.pull(end(), "")
	f.send(3, "TAGS=a")
	require.EqualValues(t, 3, f.pull(0, ""))
	f.pull(end(), "")
	require.Empty(t, discardCounts(f.Broker), "it has received everything before the queried offset")
	f.send(2, "TAGS=a")
	f.pull(5, "")
	require.Empty(t, discardCounts(f.Broker), "it may have read from a slave")
	f.send(4, "TAGS=a")
	f.pull(end(), "")
	require.Equal(t, map[string]int64{"T/G/" + diagnostics.CauseStartOffset: 4}, discardCounts(f.Broker))
}

func TestTheFirstCommitReplacesTheEstimatedStartOfAGroup(t *testing.T) {
	t.Parallel()
	for name, hideStart := range map[string]func(*discardFixture){
		"the pull is not yet counted as delivered": func(f *discardFixture) { f.offsets.CommitPull("G", "T", 0, 4) },
		"another queue has an offset": func(f *discardFixture) {
			f.offsets.Commit("G", "T", 1, 0)
			require.EqualValues(f.t, 4, f.pull(0, ""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &discardFixture{bareBroker: newBareBroker(t, nil)}
			runStore(t, f.Broker)
			f.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", "readQueueNums=2 writeQueueNums=2"), "")
			f.send(4, "TAGS=a")
			heartbeat := strings.Replace(heartbeatBody("cid", "G", 0, false, "T"), protocol.ConsumeFromLastOffset, protocol.ConsumeFromFirstOffset, 1)
			f.mustCall(protocol.HeartBeat, "", heartbeat)
			progress := func() diagnostics.QueueProgress {
				var status protocol.KVTable
				var report diagnostics.BrokerReport
				require.NoError(t, fastjson.Unmarshal(f.mustCall(protocol.GetBrokerRuntimeInfo, diagnostics.Field+"=true", "").Body, &status))
				require.NoError(t, fastjson.Unmarshal([]byte(status.Table[diagnostics.Field]), &report))
				require.Len(t, report.Consumption.Groups["G"].Queues, 1)
				return report.Consumption.Groups["G"].Queues[0]
			}
			hideStart(f)
			require.EqualValues(t, -1, progress().Next, "the estimated start is the end of the queue")

			f.clock.Advance(time.Minute)
			f.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=0", "")
			q := progress()
			require.Zero(t, q.StillMs, "the commit may be a rewind, so the time before it is not a stall")
			require.Zero(t, q.Next, "the first message is not consumed")
			require.EqualValues(t, 4, q.Inflight)
			require.False(t, q.Moved)
		})
	}
}
