// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/clients"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fakeStore gives every queue the same end. No message is in memory, and each takes 100 bytes of the commit log.
type fakeStore struct{ end int64 }

func (s *fakeStore) QueueRange(string, int32) (first, end int64, ok bool)      { return 0, s.end, true }
func (*fakeStore) TagsCodeAt(string, int32, int64) (int64, int32, int64, bool) { return 0, 0, 0, true }
func (*fakeStore) OffsetFrom(_ string, _ int32, phyOffset int64) int64         { return phyOffset / 100 }

type fakePeer struct {
	remoting.Peer
	id uint64
}

func (p fakePeer) ID() uint64 { return p.id }

// newTracker returns a Tracker whose topic T has one queue with five messages.
func newTracker(t *testing.T) (*Tracker, *fakeStore, *clockwork.FakeClock) {
	disk, clock, store := vfs.NewMem(), clockwork.NewFakeClock(), &fakeStore{end: 5}
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: "/config/" + name, FS: disk, Clock: clock}
	}
	tracker := New(Deps{
		Clock: clock, Topics: metadata.NewTopics(file("topics")), Offsets: metadata.NewOffsets(file("offsets")),
		Consumers: clients.NewConsumers(), ClientsFile: file("clients"), LossFile: file("rewinds"),
		Settings: func() Settings { return Settings{TrackBroadcasts: true} },
		IsRecent: func(int64) bool { return false },
		IsMaster: func() bool { return true },
		LogStart: func() int64 { return 0 }, WakePulls: func(string, int32) {}, AwaitOffsets: func() error { return nil },
	})
	tracker.Open(store)
	require.NoError(t, tracker.deps.Topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))
	return tracker, store, clock
}

// join subscribes a push consumer of group G to T.
func (t *Tracker) join(peerID uint64, model string) {
	data := protocol.ConsumerData{
		GroupName: "G", ConsumeType: protocol.ConsumePassively, MessageModel: model, ConsumeFromWhere: protocol.ConsumeFromLastOffset,
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "T"}},
	}
	t.deps.Consumers.Register("G", clients.Client{Peer: fakePeer{id: peerID}, ClientID: fmt.Sprint("c", peerID)}, data)
	t.Subscribe(peerID, []protocol.ConsumerData{data})
}

func TestAGroupStartsAtTheEndAsOfItsFirstHeartbeat(t *testing.T) {
	tracker, store, _ := newTracker(t)
	tracker.join(1, protocol.Clustering)
	store.end = 9
	tracker.join(2, protocol.Clustering)
	start, ok := tracker.deps.Offsets.Beginning("G", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 5, start)
}

// Most broadcast consumers have stored offsets and never request a start offset. Their entries must not stay in memory.
func TestUnusedBroadcastStartOffsetsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker, _, clock := newTracker(t)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- tracker.Run(ctx) }()
		defer func() { cancel(); require.NoError(t, <-done) }()

		tracker.join(1, protocol.Broadcasting)
		count := func() int {
			tracker.starts.mu.Lock()
			defer tracker.starts.mu.Unlock()
			return len(tracker.starts.entries)
		}
		require.Positive(t, count())
		testkit.Eventually(t, func() bool {
			clock.Advance(tickInterval)
			return count() == 0
		}, "the entries expire")
	})
}

func TestABroadcastConsumerIsRewoundUntilItHasMoved(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.MessagesLost(200, false)
	tracker.join(1, protocol.Broadcasting)
	pull := func(offset int64) string {
		return outcome(tracker.TakeReset(1, &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: offset}))
	}
	require.Equal(t, []string{"retry 2", "retry 2", "served", "served"}, []string{pull(4), pull(4), pull(2), pull(4)})
}

func TestTheOldestBroadcastClientIsEvicted(t *testing.T) {
	tracker, _, _ := newTracker(t)
	for i := range int64(maxKnownClients + 1) {
		tracker.clients.add("T", fmt.Sprint("G@", i), i)
	}
	readers := tracker.clients.readersOf("T")
	require.Len(t, readers, maxKnownClients)
	require.NotContains(t, readers, "G@0")
}

func TestAGroupIsRewoundToTheFirstLossSinceItsLastPull(t *testing.T) {
	tracker, store, _ := newTracker(t)
	pull := func(group string, peerID uint64, offset int64) string {
		return outcome(tracker.TakeReset(peerID, &protocol.PullHeader{ConsumerGroup: group, Topic: "T", QueueOffset: offset}))
	}
	tracker.deps.Offsets.CommitPull("offline", "T", 0, 3)
	tracker.MessagesLost(200, true)
	require.Equal(t, "served", pull("running", 1, 2))

	tracker = New(tracker.deps)
	tracker.Open(store)
	require.NoError(t, tracker.LossTable().Load())
	tracker.MessagesLost(400, true)
	require.Equal(t, "moved 4", pull("running", 1, 5))
	require.Equal(t, "moved 4", pull("running", 2, 5), "the response may have been lost with the connection")
	require.Equal(t, "served", pull("running", 2, 5), "the application insists")
	require.Equal(t, "served", pull("TOOLS_CONSUMER", 1, 5))

	tracker.loss.expire(0, reconnectTime)
	require.Equal(t, "moved 2", pull("offline", 1, 3))
	require.Equal(t, "served", pull("new", 1, 5))
}

func TestALossDoesNotReplayAWholeQueue(t *testing.T) {
	tracker, _, _ := newTracker(t)
	pull := func(group string) string {
		return outcome(tracker.TakeReset(2, &protocol.PullHeader{ConsumerGroup: group, Topic: "T", QueueOffset: 4}))
	}
	tracker.MessagesLost(200, true)
	tracker.join(1, protocol.Broadcasting)
	require.Equal(t, "moved 2", pull("G"), "another broadcast consumer pulls before its heartbeat")

	tracker.deps.Consumers.Register("new", clients.Client{Peer: fakePeer{id: 2}, ClientID: "c2"}, protocol.ConsumerData{
		GroupName: "new", ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromTimestamp,
	})
	require.Equal(t, "served", pull("new"))
}

func outcome(offset int64, code int32) string {
	return map[int32]string{
		protocol.Success: "served", protocol.PullOffsetMoved: fmt.Sprint("moved ", offset), protocol.PullRetryImmediately: fmt.Sprint("retry ", offset),
	}[code]
}

func TestABroadcastConsumerIsRewoundAgainIfItRestartsAtItsStoredOffset(t *testing.T) {
	tracker, store, clock := newTracker(t)
	header := func(offset int64) *protocol.PullHeader {
		return &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: offset}
	}
	pull := func(peerID uint64, offset int64) string {
		tracker.deps.Consumers.Register("G", clients.Client{Peer: fakePeer{id: peerID}, ClientID: "c"},
			protocol.ConsumerData{GroupName: "G", ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting})
		return outcome(tracker.TakeReset(peerID, header(offset)))
	}
	waits := func(offset int64) bool {
		group, _ := tracker.deps.Consumers.Group("G")
		return tracker.AwaitsHeartbeat(9, group, header(offset))
	}
	tracker.MessagesLost(200, true)
	require.Equal(t, []string{"retry 2", "served", "served"}, []string{pull(1, 4), pull(1, 2), pull(1, 3)})
	require.True(t, waits(5))

	tracker = New(tracker.deps)
	tracker.Open(store)
	require.NoError(t, tracker.LossTable().Load())
	tracker.loss.expire(0, reconnectTime)
	require.Equal(t, []bool{false, true, false}, []bool{waits(2), waits(4), waits(5)})
	require.Equal(t, []string{"retry 2", "served"}, []string{pull(2, 4), pull(2, 2)})
	for range 2 {
		clock.Advance(processingTime)
		require.Equal(t, "served", pull(2, 3))
	}
	require.Equal(t, []string{"served", "retry 3", "served"}, []string{pull(3, 3), pull(4, 4), pull(5, 5)})
}

func TestAnUnknownPushConsumerKeepsItsBufferWhenItIsRewound(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.MessagesLost(200, true)
	h := &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: 4, SysFlag: protocol.PullFlagSuspend}
	require.Equal(t, "retry 2", outcome(tracker.TakeReset(1, h)))
}

func TestAPushConsumerThatReloadsItsOldOffsetIsRewoundAgain(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.MessagesLost(200, true)
	pull := func(offset int64) string {
		return outcome(tracker.TakeReset(1, &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: offset,
			SysFlag: protocol.PullFlagSuspend | protocol.PullFlagCommitOffset, CommitOffset: offset}))
	}
	require.Equal(t, "moved 2", pull(4))
	require.Equal(t, "moved 2", pull(4))
	require.Equal(t, "served", pull(2))
	require.Equal(t, "served", pull(4))
}

func TestWhoseCommitsALossLimits(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.deps.ReadsFromSlave = func(group string, _ int64) bool { return group == "lagging" }
	limited := func(fromConsumer bool) (groups []string) {
		for _, group := range []string{"known", "lagging", "new"} {
			if tracker.LimitsCommits(group, "T", 0, func() bool { return fromConsumer }) {
				groups = append(groups, group)
			}
		}
		return groups
	}
	tracker.deps.Offsets.CommitPull("known", "T", 0, 1)
	tracker.deps.Offsets.CommitPull("lagging", "T", 0, 1)
	require.Empty(t, limited(true))
	tracker.MessagesLost(200, true)
	require.Equal(t, []string{"known", "lagging", "new"}, limited(true))
	require.Equal(t, []string{"known", "lagging"}, limited(false))
	tracker.loss.expire(0, reconnectTime)
	require.Equal(t, []string{"known"}, limited(true))
}

func TestAPromotedSlaveRewindsTheGroupsThatItsMasterHasNot(t *testing.T) {
	pull := func(tracker *Tracker, group string, offset int64) string {
		return outcome(tracker.TakeReset(1, &protocol.PullHeader{ConsumerGroup: group, Topic: "T", QueueOffset: offset}))
	}
	master, _, _ := newTracker(t)
	master.MessagesLost(200, true)
	require.Equal(t, "served", pull(master, "current", 2))
	snapshot, err := master.SnapshotLosses()
	require.NoError(t, err)

	slave, store, _ := newTracker(t)
	restart := func() {
		require.NoError(t, slave.LossTable().Save())
		slave = New(slave.deps)
		slave.Open(store)
		require.NoError(t, slave.LossTable().Load())
	}
	require.NoError(t, slave.FollowLosses(snapshot, 0))
	restart()
	slave.ForgetLosses(true)
	restart()
	slave.MessagesLost(500, true)
	require.Equal(t, "served", pull(slave, "current", 4))
	require.Equal(t, "moved 2", pull(slave, "stale", 4))
}

func TestABroadcastReplayOutlastsRetention(t *testing.T) {
	tracker, store, _ := newTracker(t)
	pull := func(peerID uint64, offset int64) string {
		tracker.join(peerID, protocol.Broadcasting)
		return outcome(tracker.TakeReset(peerID, &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: offset}))
	}
	tracker.MessagesLost(200, true)
	require.Equal(t, []string{"retry 2", "served"}, []string{pull(1, 4), pull(1, 2)})
	tracker.loss.expire(300, reconnectTime)
	require.NoError(t, tracker.LossTable().Save())

	tracker = New(tracker.deps)
	tracker.Open(store)
	require.NoError(t, tracker.LossTable().Load())
	require.Equal(t, "retry 2", pull(1, 4), "the consumer has restarted at its stored offset")
	require.Equal(t, "served", pull(2, 4))
}

func TestAPullConsumerKeepsItsBufferAndRepeatsNoOldMessage(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.deps.Offsets.Commit("G", "T", 0, 1)
	tracker.deps.Consumers.Register("G", clients.Client{Peer: fakePeer{id: 1}, ClientID: "c"},
		protocol.ConsumerData{GroupName: "G", ConsumeType: protocol.ConsumeActively, MessageModel: protocol.Clustering})
	tracker.MessagesLost(300, true)
	h := &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: 4, SysFlag: protocol.PullFlagSuspend}
	require.Equal(t, "retry 3", outcome(tracker.TakeReset(1, h)))
}

func (t *Tracker) pullAt(peerID uint64, offsets ...int64) (outcomes []string) {
	for _, offset := range offsets {
		outcomes = append(outcomes, outcome(t.TakeReset(peerID, &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: offset})))
	}
	return outcomes
}

func TestABroadcastConsumerThatReloadsItsOldOffsetIsMovedAgain(t *testing.T) {
	for name, cause := range map[string]func(*Tracker){
		"reset":           func(tracker *Tracker) { tracker.Reset("G", "T", map[int32]int64{0: 0}) },
		"recreated topic": func(tracker *Tracker) { tracker.TopicDeleted("T", []int32{0}) },
		"empty store":     func(tracker *Tracker) { tracker.SetStoreEmpty(true) },
	} {
		t.Run(name, func(t *testing.T) {
			tracker, _, _ := newTracker(t)
			tracker.join(1, protocol.Broadcasting)
			cause(tracker)
			require.Equal(t, []string{"moved 0", "retry 0", "served", "served"}, tracker.pullAt(1, 4, 4, 0, 2))

			data := protocol.ConsumerData{ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting}
			tracker.deps.Consumers.Register("G", clients.Client{Peer: fakePeer{id: 2}, ClientID: "c1"}, data)
			require.Equal(t, []string{"retry 0", "served", "served"}, tracker.pullAt(2, 4, 0, 4), "it has restarted at its stored offset")
			require.Equal(t, []string{"served"}, tracker.pullAt(1, 3), "two processes with one client id do not rewind each other")
		})
	}
}

func TestAResetReachesEveryOfflineBroadcastConsumer(t *testing.T) {
	for offline := uint64(1); offline <= 2; offline++ {
		tracker, _, _ := newTracker(t)
		tracker.join(1, protocol.Broadcasting)
		tracker.join(2, protocol.Broadcasting)
		for i := range offline {
			tracker.deps.Consumers.Drop(fakePeer{id: i + 1})
		}
		tracker.Reset("G", "T", map[int32]int64{0: 1})
		for id := uint64(1); id <= 2; id++ {
			tracker.join(id, protocol.Broadcasting)
			require.Equal(t, []string{"moved 1", "served", "served"}, tracker.pullAt(id, 5, 1, 5))
		}
	}
}

func TestBroadcastConsumersWithOneClientIDAreMovedOnlyOnce(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.join(1, protocol.Broadcasting)
	data := protocol.ConsumerData{ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting}
	tracker.deps.Consumers.Register("G", clients.Client{Peer: fakePeer{id: 2}, ClientID: "c1"}, data)
	tracker.Reset("G", "T", map[int32]int64{0: 1})
	require.Equal(t, []string{"moved 1"}, tracker.pullAt(1, 4))
	require.Equal(t, []string{"served"}, tracker.pullAt(2, 4))
}
