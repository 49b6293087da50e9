// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/groupcommit"
	"rocketd/broker/internal/longpoll"
	"rocketd/broker/internal/stats"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

var queue = Queue{Topic: "T", Group: "G"}

// fixture is a Service on an in-memory store with three messages in T. It schedules nothing, so checkpoints and acks
// reach the revive topic immediately.
type fixture struct {
	*Service
	t   *testing.T
	mux *remoting.Mux
}

type noStarts struct{ Positions }

func (noStarts) SaveStarts(_, _ string) error { return nil }
func (noStarts) CheckStartsRecovered() error  { return nil }
func (noStarts) NoteRead(_, _ string)         {}
func (noStarts) MayBeReused(int64) bool       { return false }

// master is a Broker without slaves.
type master struct{ Role }

func (master) AcceptsWrites() bool         { return true }
func (master) ActsAsMaster() bool          { return true }
func (master) MayActAsMaster() bool        { return false }
func (master) CheckReadable() error        { return nil }
func (master) CheckWritable() error        { return nil }
func (master) Durability() groupcommit.For { return 0 }

func (master) MayHaveSuccessor() bool   { return false }
func (master) CheckGrantsLeases() error { return nil }

func (master) AwaitOffsets(context.Context) error { return nil }

func (master) HasReplicatedSince(time.Time) bool { return true }

type actingMaster struct{ master }

func (actingMaster) AcceptsWrites() bool  { return false }
func (actingMaster) MayActAsMaster() bool { return true }

// sender is a Cluster that only sends.
type sender struct {
	Cluster
	send func(*message.Message) error
}

func (s sender) Send(_ context.Context, _ string, m *message.Message) error { return s.send(m) }

func newFixture(t *testing.T) *fixture { return newFixtureWith(t, clockwork.NewFakeClock()) }

func newFixtureWith(t *testing.T, clock clockwork.Clock) *fixture {
	disk := vfs.NewMem()
	cfg := store.DefaultConfig()
	cfg.StorePathRootDir, cfg.StorePathCommitLog = "/store", "/store/commitlog"
	cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1<<20, 2000, 10, 100
	st, err := store.Open(cfg, store.Deps{FS: disk, Clock: clock})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: "/store/config/" + name, FS: disk, Clock: clock}
	}
	topic, host := protocol.NewTopicConfig("T", 1, 1, 6), netip.MustParseAddrPort("127.0.0.1:10911")
	s := New(Deps{
		Config:     func() Config { return Config{TimerMaxDelaySec: 60, BrokerPermission: protocol.PermRead} },
		BrokerName: "broker-a", StoreHost: host, ReviveTopic: "revive", ReviveQueues: 1, OrdersFile: file("orders"), BufferFile: file("buffer"),
		Topics: metadata.NewTopics(file("topics")), Groups: metadata.NewGroups(file("groups")), Offsets: metadata.NewOffsets(file("offsets")),
		Parked: longpoll.New(clock), Stats: stats.New(clock, message.IsSystemTopic), Clock: clock, Random: func(int32) int32 { return 0 },
		Positions: noStarts{}, Role: master{}, Accounting: noAccounting{}, HandingOver: func() bool { return false },

		FindGroup: func(name, _ string) (*protocol.GroupConfig, bool) { return protocol.NewGroupConfig(name), true },
		Filter:    func(*protocol.PopHeader) (Filter, error) { return Filter{}, nil },
		Schedule:  func(*message.Message, string) error { return nil },
	})
	require.NoError(t, s.Topics.Put(topic))
	s.Open(st, new(delay.Timer))
	for range 3 {
		_, err := st.Put(&message.Message{Topic: "T", Body: []byte("m"), BornHost: host, StoreHost: host})
		require.NoError(t, err)
	}
	f, lane := &fixture{s, t, remoting.NewMux(zerolog.Nop())}, remoting.NewLane("pop", 10, false)
	remoting.Handle(f.mux, protocol.PopMessage, lane, s.Pop, remoting.Needs(protocol.Sub))
	remoting.Handle(f.mux, protocol.AckMessage, lane, s.Ack, remoting.Needs(protocol.Sub))
	remoting.Handle(f.mux, protocol.ChangeMessageInvisibleTime, lane, s.ChangeInvisibleTime, remoting.Needs(protocol.Sub))
	return f
}

// pop requests two messages and returns the response code and the receipt of the batch at offset 0.
func (f *fixture) pop(ordered bool) (int32, protocol.PopReceipt) {
	resp, err := f.mux.Handle(f.t.Context(), nil, protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{
		ConsumerGroup: "G", Topic: "T", MaxMsgNums: 2, InvisibleMs: 10_000, InitMode: protocol.PopInitMin, Order: &ordered,
	}))
	require.NoError(f.t, err)
	var result protocol.PopResult
	require.NoError(f.t, protocol.CodecOf[protocol.PopResult]("rmq").Decode(resp.Fields, &result))
	return resp.Code, protocol.PopReceipt{
		PopTimeMs: result.PopTimeMs, InvisibleMs: result.InvisibleMs, ReviveQueue: result.ReviveQueue, Retry: protocol.PopFromTopic, BrokerName: "broker-a",
	}
}

func (f *fixture) ack(r protocol.PopReceipt, offset int64) {
	_, err := rpc.Check(f.mux.Handle(f.t.Context(), nil, protocol.NewRequest(protocol.AckMessage,
		&protocol.AckHeader{ConsumerGroup: "G", Topic: "T", Offset: offset, ExtraInfo: r.String()})))
	require.NoError(f.t, err)
}

func (f *fixture) committed() int64 {
	offset, _ := f.Offsets.Query("G", "T", 0)
	return offset
}

func (f *fixture) reviveRecords() int64 {
	_, end, _ := f.store.QueueRange("revive", 0)
	return end
}

func TestPopWritesACheckpointAndCommitsTheOffset(t *testing.T) {
	f := newFixture(t)
	_, receipt := f.pop(false)
	require.Equal(t, []int64{2, 1}, []int64{f.committed(), f.reviveRecords()})
	f.ack(receipt, 0)
	require.EqualValues(t, 2, f.reviveRecords())
	require.Equal(t, Outstanding{Inflight: 1, Oldest: 1}, f.Outstanding(queue))

	f.ForgetIf(func(group, _ string) bool { return group == "G" })
	require.Zero(t, f.Outstanding(queue).Inflight)
}

func TestOrderedQueueIsBlockedUntilAllAreAcknowledged(t *testing.T) {
	f := newFixture(t)
	_, receipt := f.pop(true)
	f.ack(receipt, 1)
	code, _ := f.pop(true)
	require.Equal(t, protocol.PollingTimeout, code)
	require.Zero(t, f.committed())

	f.ack(receipt, 0)
	code, _ = f.pop(true)
	require.Equal(t, protocol.Success, code)
	require.Equal(t, []int64{2, 0}, []int64{f.committed(), f.reviveRecords()})
}

func TestRecordsAreBufferedUntilAMasterAcceptsThem(t *testing.T) {
	f := newFixture(t)
	f.Role = actingMaster{}
	_, receipt := f.pop(false)
	f.ack(receipt, 0)
	require.Zero(t, f.reviveRecords())

	f.Cluster = sender{send: func(*message.Message) error { return context.DeadlineExceeded }}
	require.ErrorIs(t, f.ReturnBuffered(t.Context(), "master"), context.DeadlineExceeded)
	require.True(t, f.HasBuffered())

	var returned Checkpoint
	f.Cluster = sender{send: func(m *message.Message) error { return fastjson.Unmarshal(m.Body, &returned) }}
	require.NoError(t, f.ReturnBuffered(t.Context(), "master"))
	require.False(t, f.HasBuffered())
	require.Equal(t, []int32{2, 0b01}, []int32{returned.Count, returned.Acked})
}

func TestARetryWhoseAckWasLostInACrashIsNotStoredAgain(t *testing.T) {
	f := newFixture(t)
	f.EnsureTopic = func(topic *protocol.TopicConfig) (*protocol.TopicConfig, error) { return topic, nil }
	c := &Checkpoint{Topic: "T", Group: "G", Count: 2, LogEnd: f.logEnd()}
	retry := func(key string) (stored int64) {
		m := &message.Message{Body: []byte("m"), ReconsumeTimes: 1}
		m.SetProperty(message.PropUniqKey, key)
		require.NoError(t, f.retryPopped(c, m))
		_, stored, _ = f.store.QueueRange(m.Topic, 0)
		return stored
	}
	require.EqualValues(t, 1, retry("first"))
	f.Recover()
	require.EqualValues(t, 1, retry("first"))
	require.EqualValues(t, 2, retry("second"))

	c.LogEnd = f.logEnd() // popped again after an offset reset
	require.EqualValues(t, 3, retry("other"))
	f.Recover()
	require.EqualValues(t, 4, retry("second"))
}

func TestAnActingMasterRecoversOffsetsWithoutReturningThem(t *testing.T) {
	f := newFixture(t)
	f.pop(false)
	require.NoError(t, f.Groups.Put(protocol.NewGroupConfig("G")))
	f.Offsets.Commit("G", "T", 0, 0) // as replicated before the pop
	f.Offsets.SetPopsBefore(func() int64 { return 1 })
	f.Offsets.BeginFollowing()
	f.Role = actingMaster{}
	stopped := make(chan error)
	go func() { stopped <- f.store.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	f.Lead()
	require.EqualValues(t, 2, f.committed())
	require.Equal(t, f.logEnd(), f.store.Marks().Flushed)
	require.Empty(t, f.Offsets.Ahead(new(metadata.Committed)), "the master may have reset the offset")
}

type noAccounting struct{}

func (noAccounting) BeforeStart(Queue, int64)                             {}
func (noAccounting) BeforeCorrection(Queue)                               {}
func (noAccounting) Scanned(_ Queue, _, _, _, _ int64, _ bool)            {}
func (noAccounting) Unreadable(Queue, int64, int64)                       {}
func (noAccounting) Unacknowledged(_, _ string, _ bool)                   {}
func (noAccounting) Retried(Queue, int64)                                 {}
func (noAccounting) AckedLate(_, _ string, _ int64)                       {}
func (noAccounting) DiscardPopped(diagnostics.Discard, diagnostics.Place) {}
