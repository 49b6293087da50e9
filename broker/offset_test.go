// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strconv"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

// Clients commit with a one-way request and query the offset right afterwards. The query must see the commit.
func TestACommitTakesEffectBeforeTheNextQuery(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "m").Code)
	require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T")).Code)
	for i := range int64(200) {
		offset := strconv.FormatInt(i, 10)
		commit := protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "G", Topic: "T", CommitOffset: i})
		commit.Flag |= protocol.FlagOneway
		query := protocol.NewRequest(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetHeader{ConsumerGroup: "G", Topic: "T"})
		both, err := protocol.Append(nil, commit)
		require.NoError(t, err)
		both, err = protocol.Append(both, query)
		require.NoError(t, err)
		w.WriteRaw(both)
		got, _ := w.readResponse().Field("offset")
		require.Equal(t, offset, got)
	}
}

// Pulls also commit offsets. The commit of a later request must win, even if an earlier pull is served after it.
func TestAPullDoesNotOverwriteALaterCommit(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "m").Code)
	require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", heartbeatBody("cid", "G", 0, false, "T")).Code)
	for i := int64(1); i < 1000; i += 5 {
		var all []byte
		add := func(cmd *protocol.Command) {
			var err error
			all, err = protocol.Append(all, cmd)
			require.NoError(t, err)
		}
		pull := func(commit int64) *protocol.Command {
			return protocol.NewRequest(protocol.PullMessage, &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", MaxMsgNums: 32,
				SysFlag: protocol.PullFlagCommitOffset | protocol.PullFlagSubscription, CommitOffset: commit, Subscription: "*"})
		}
		add(pull(i))
		responses := 2
		if i%2 == 0 {
			responses = 1
			commit := protocol.NewRequest(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetHeader{ConsumerGroup: "G", Topic: "T", CommitOffset: i + 1})
			commit.Flag |= protocol.FlagOneway
			add(commit)
		} else {
			add(pull(i + 1))
		}
		w.WriteRaw(all)
		for range responses {
			require.Equal(t, protocol.Success, w.readResponse().Code)
		}
		got, _ := w.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "").Field("offset")
		require.Equal(t, strconv.FormatInt(i+1, 10), got)
	}
}

func TestConsumerOffsets(t *testing.T) {
	b := newBareBroker(t, nil)
	b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T1", ""), "")
	b.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G1"}`)
	const notFound = "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first"
	const query, update = protocol.QueryConsumerOffset, protocol.UpdateConsumerOffset
	b.requireResponses([]requestCase{
		{"nothing", query, "consumerGroup=G1 topic=T1 queueId=0", "", 22, notFound},
		{"not zero", query, "consumerGroup=G1 topic=T1 queueId=0 setZeroIfNotFound=false", "", 22, "Not found, do not set to zero, maybe this group boot first"},
		{"unknown topic", query, "consumerGroup=G1 topic=nope queueId=0", "", 22, notFound},
		{"no such queue", query, "consumerGroup=G1 topic=T1 queueId=-1", "", 22, notFound},
		{"stored", update, "consumerGroup=G1 topic=T1 queueId=0 commitOffset=5", "", 0, ""},
		{"found", query, "consumerGroup=G1 topic=T1 queueId=0", "", 0, ""},
		{"negative", update, "consumerGroup=G1 topic=T1 queueId=0 commitOffset=-5", "", 0, ""},
		{"reads as none", query, "consumerGroup=G1 topic=T1 queueId=0", "", 22, notFound},
		{"beyond the end", update, "consumerGroup=G1 topic=T1 queueId=0 commitOffset=999999", "", 0, ""},
		{"beyond the queues", update, "consumerGroup=G1 topic=T1 queueId=77 commitOffset=5", "", 0, ""},
		{"no group", update, "consumerGroup=newg topic=T1 queueId=0 commitOffset=5", "", 26, "Group newg not exist!"},
		{"bad group", update, "consumerGroup=../newg topic=T1 queueId=0 commitOffset=5", "", 26, "Group ../newg not exist!"},
		{"no topic", update, "consumerGroup=G1 topic=nope queueId=0 commitOffset=5", "", 17, "Topic nope not exist!"},
		{"no queue", update, "consumerGroup=G1 topic=T1 commitOffset=5", "", 29, "QueueId is null, topic is T1"},
		{"no offset", update, "consumerGroup=G1 topic=T1 queueId=0", "", 29, "Offset is null, topic is T1"},
		// Java stores it.
		{"queue -1", update, "consumerGroup=G1 topic=T1 queueId=-1 commitOffset=5", "", 29, "QueueId -1 is illegal, topic is T1"},
	})
	resp := b.mustCall(query, "consumerGroup=G1 topic=T1 queueId=0", "")
	require.Equal(t, []protocol.Field{{Key: "offset", Value: "999999"}}, resp.Fields)
	resp = b.call(query, "consumerGroup=G1 topic=T1 queueId=1", "")
	require.NotNil(t, resp.Fields)
	require.Empty(t, resp.Fields)

	b.mustPut("T1", 1)
	resp = b.mustCall(query, "consumerGroup=G1 topic=T1 queueId=1", "")
	require.Equal(t, []protocol.Field{{Key: "offset", Value: "0"}}, resp.Fields, "a young queue is read from its start")
	require.EqualValues(t, 22, b.call(query, "consumerGroup=G1 topic=T1 queueId=1 setZeroIfNotFound=false", "").Code)

	b.offsets.AssignReset("G1", "T1", 0, 2)
	b.requireResponses([]requestCase{{"reset pending", update, "consumerGroup=G1 topic=T1 queueId=0 commitOffset=9", "", 0, "Offset has been previously reset"}})
	resp = b.mustCall(query, "consumerGroup=G1 topic=T1 queueId=0", "")
	require.Equal(t, "2", resp.Fields[0].Value)
}

func TestAnAdminsCommitAppliesOrFailsWhileAResetIsPending(t *testing.T) {
	const commit = "consumerGroup=G topic=T queueId=0 commitOffset=2 "
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	must := func(code int32, fields, body string) {
		require.Equal(t, protocol.Success, w.call(code, fields, body).Code, fields)
	}
	for range 3 {
		must(protocol.SendMessage, sendFields("T", ""), "m")
	}
	must(protocol.PullMessage, pullFields("T", 0, ""), "")
	b.offsets.Commit("S", "T", 0, 2)
	for cause, begin := range map[string]func(){
		"reset": func() { b.offsets.AssignReset("G", "T", 0, 1) },
		"loss":  func() { b.offsets.ResetBack("G", "T", 0, 1) },
	} {
		for code, fields := range map[int32]string{
			protocol.UpdateConsumerOffset: commit + "rocketdReplaceReset=true",
			protocol.CloneGroupOffset:     "srcGroup=S destGroup=G topic=T offline=true",
		} {
			b.offsets.Commit("G", "T", 0, 1)
			begin()
			require.Equal(t, protocol.SystemError, w.call(protocol.UpdateConsumerOffset, commit+"bname=broker-a", "").Code, "Java's mqadmin")
			must(protocol.UpdateConsumerOffset, commit+"bname=broker-a lo=false", "") // a slave
			must(code, fields, "")
			must(protocol.UpdateConsumerOffset, commit+"commitOffset=3", "") // a consumer with its old offset
			require.Equal(t, map[int32]int64{0: 2}, b.offsets.QueryAll("G", "T"), cause)
			next, _ := w.call(protocol.PullMessage, pullFields("T", 3, ""), "").Field("nextBeginOffset")
			require.Equal(t, "2", next, cause)
		}
	}
}
