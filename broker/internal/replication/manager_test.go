// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/groupcommit"
	"rocketd/broker/internal/ha"
	"rocketd/broker/internal/statictopic"
	"rocketd/internal/auth"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fakeVoter commits every change immediately.
type fakeVoter struct {
	Voter
	state election.State
	leads bool
}

func (v *fakeVoter) Look() (election.State, bool, <-chan struct{}) { return v.state, v.leads, nil }
func (v *fakeVoter) Leads() bool                                   { return v.leads }
func (v *fakeVoter) SetCopy(election.Replica)                      {}

func (v *fakeVoter) Change(next election.State) error {
	v.state = next
	return nil
}

// testManager is a Manager with a store, and without a Broker.
type testManager struct {
	*Manager
	t       *testing.T
	visible chan store.Arrival
	stop    func()
}

// openManager opens a Manager on disk. It returns the error of Open. The store runs until stop.
func openManager(t *testing.T, disk vfs.FS, cfg Config, epoch *Epoch) (*testManager, error) {
	clock, settings := clockwork.NewRealClock(), ha.DefaultSettings()
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: "/store/config/" + name, FS: disk, Clock: clock}
	}
	links, err := innerlink.New(innerlink.DefaultInnerConfig(), certs.DefaultTLSConfig(), remoting.Credentials{}, zerolog.Nop())
	require.NoError(t, err)
	cfg.ClusterName, cfg.BrokerName, cfg.StoreDir = "C", "B", "/store"
	m := &testManager{t: t, visible: make(chan store.Arrival, 10)}
	m.Manager = New(cfg, Deps{
		Topics: metadata.NewTopics(file(TopicsFile)), Groups: metadata.NewGroups(file(GroupsFile)), Modes: metadata.NewRequestModes(file(ModesFile)),
		Accounts: auth.NewAccounts(file(AccountsFile)), Offsets: metadata.NewOffsets(file(OffsetsFile)),
		Mappings: statictopic.New(file(MappingsFile), "B", metadata.NewTopics(file(TopicsFile))), Manifest: NewManifest(file("tableManifest.json")),
		WakeConsumers: func(a store.Arrival) { m.visible <- a }, Register: func() {},
		Settings: func() Settings { return Settings{Settings: &settings} },
		Addr:     func() string { return "b:10911" },
		Pending:  groupcommit.New(clock, 10, func() groupcommit.Timeouts { return groupcommit.Timeouts{Disk: time.Minute, Slaves: time.Minute} }),
		FS:       disk, Clock: clock, Links: links, MayReplicate: func(*remoting.Call) bool { return true }, NewLogID: func() int64 { return 1 + rand.Int64N(1<<62) },
	}, epoch)

	storeCfg := store.DefaultConfig()
	storeCfg.StorePathRootDir, storeCfg.StorePathCommitLog, storeCfg.BrokerRole = "/store", "/store/commitlog", cfg.BrokerRole
	storeCfg.CommitLogFileSize, storeCfg.ConsumeQueueFileSize, storeCfg.MaxHashSlotNum, storeCfg.MaxIndexNum = 1<<20, 2000, 100, 400
	s, err := store.Open(storeCfg, store.Deps{FS: disk, Clock: clock, OnArrive: m.OnArrival, OnFlush: m.OnFlush, AfterFlush: m.AfterFlush})
	require.NoError(t, err)
	if err := m.Open(s); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	require.NoError(t, errors.Join(m.Topics.Put(protocol.NewTopicConfig("T", 1, 1, protocol.PermWrite)), m.Groups.Put(protocol.NewGroupConfig("G"))))
	stopStore := background(t, s.Run)
	m.stop = sync.OnceFunc(func() {
		stopStore()
		assert.NoError(t, errors.Join(m.Close(), s.Close()))
	})
	t.Cleanup(m.stop)
	return m, nil
}

func background(t *testing.T, fn func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- fn(ctx) }()
	return func() {
		cancel()
		require.NoError(t, <-done)
	}
}

// put stores a message and returns its end offset once it is visible.
func (m *testManager) put(body string) int64 {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	_, err := m.store.Put(&message.Message{Topic: "T", Body: []byte(body), BornHost: host, StoreHost: host})
	require.NoError(m.t, err)
	return (<-m.visible).EndOffset
}

func openElectedMaster(t *testing.T, disk vfs.FS, voter *fakeVoter) *testManager {
	m, err := openManager(t, disk, Config{BrokerRole: store.SyncMaster}, NewEpoch(voter, nil, 1))
	require.NoError(t, err)
	return m
}

func TestAnElectedMasterAcceptsWritesOnlyWhenOnlineAndWithAQuorum(t *testing.T) {
	voter := &fakeVoter{leads: true}
	m := openElectedMaster(t, vfs.NewMem(), voter)
	require.EqualValues(t, 1, voter.state.Epoch)
	require.ErrorContains(t, m.CheckWritable(), "has just been elected")

	end := m.put("m")
	require.GreaterOrEqual(t, m.store.Marks().Flushed, end, "a message is fsynced before it is visible")
	require.NoError(t, m.CheckWritable())

	voter.leads = false
	require.ErrorContains(t, m.CheckWritable(), "lost its Raft quorum")
	require.NoError(t, m.CheckReadable())
}

// An elected master begins the fsync when a message is appended, so it can end before the send waits for it.
func TestASendThatIsAlreadyFsyncedDoesNotWait(t *testing.T) {
	m := openElectedMaster(t, vfs.NewMem(), &fakeVoter{leads: true})
	end, mux, waiting := m.put("m"), remoting.NewMux(zerolog.Nop()), -1
	remoting.Handle(mux, protocol.SendMessage, remoting.NewLane("send", 0, true), func(_ context.Context, c *remoting.Call, _ *struct{}) (*struct{}, error) {
		m.ParkUntilDurable(c, m.Durability(), end, nil)
		waiting = m.Pending.Len()
		m.Pending.Flushed(end, nil) // so that a failing test ends
		return nil, remoting.Parked
	})
	resp, err := mux.Handle(t.Context(), nil, &protocol.Command{Code: protocol.SendMessage})
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code)
	require.Zero(t, waiting)
}

func TestAFormerMasterTruncatesToTheNewEpoch(t *testing.T) {
	disk, voter := vfs.NewMem(), &fakeVoter{leads: true}
	m := openElectedMaster(t, disk, voter)
	replicated := m.put("replicated")
	m.put("only here")
	m.stop()

	voter.leads, voter.state.Epoch, voter.state.Master = false, 2, two
	voter.state.History = voter.state.History.With(election.EpochEntry{Epoch: 2, PhyOffset: replicated})
	m, err := openManager(t, disk, Config{BrokerID: 1, BrokerRole: store.Slave}, NewEpoch(voter, nil, 1))
	require.NoError(t, err)
	require.Equal(t, replicated, m.StartOffset())
	backup, err := vfs.ReadFile(disk, fmt.Sprintf("/store/election/cut-%020d-before-reign-2", replicated))
	require.NoError(t, err)
	require.Contains(t, string(backup), "only here")
}

func TestANewMasterDropsEpochsThatItHasNotReached(t *testing.T) {
	disk, voter := vfs.NewMem(), &fakeVoter{leads: true}
	m := openElectedMaster(t, disk, voter)
	end := m.put("m")
	m.stop()
	file, err := election.ReadEpochFile(disk, m.epochFile())
	require.NoError(t, err)
	// It connected to the master of epoch 2, which failed before it had sent the rest of epoch 1.
	longerSlave := file.History
	file.History = file.History.With(election.EpochEntry{Epoch: 2, PhyOffset: end + 500})
	require.NoError(t, file.Save(disk, m.epochFile()))

	openElectedMaster(t, disk, voter)
	require.EqualValues(t, 3, voter.state.Epoch)
	for _, own := range []election.Epochs{longerSlave, file.History} {
		require.Equal(t, end, own.Parted(voter.state.History))
		require.Equal(t, end, partedByTerm(own, voter.state.History))
	}
}

func TestAReplicaWithoutItsMessagesIsNotElected(t *testing.T) {
	disk, voter := vfs.NewMem(), &fakeVoter{leads: true}
	m := openElectedMaster(t, disk, voter)
	voter.state.Safe = m.put("m") + 1 // the group has confirmed more than this store has
	m.stop()
	_, err := openManager(t, disk, Config{BrokerRole: store.SyncMaster}, NewEpoch(voter, nil, 1))
	require.ErrorIs(t, err, ErrNotElected)
	require.EqualValues(t, 1, voter.state.Epoch)
}

func TestASlaveRunsTheServicesOfItsMode(t *testing.T) {
	m, err := openManager(t, vfs.NewMem(), Config{BrokerID: 1, BrokerRole: store.Slave, ActingMaster: true}, nil)
	require.NoError(t, err)
	events := make(chan string, 10)
	service := func(name string) func(context.Context) error {
		return func(ctx context.Context) error {
			events <- "start " + name
			<-ctx.Done()
			events <- "stop " + name
			return nil
		}
	}
	m.SetFeatures(Features{
		{Name: "local", Following: service("following"), Acting: service("acting"), Local: true},
		{Name: "forwards", Acting: service("without enableRemoteEscape")},
	})
	stop := background(t, m.slave.runServices)

	m.SetMembers(map[int64]string{0: "master", 1: "slave"})
	require.Equal(t, "start following", <-events)
	require.False(t, m.ActsAsMaster())

	m.SetMembers(map[int64]string{1: "slave", 2: "other"})
	require.Equal(t, []string{"stop following", "start acting"}, []string{<-events, <-events})
	require.True(t, m.ActsAsMaster())
	require.Error(t, m.CheckWritable(), "an acting master is read-only")

	stop()
	require.Equal(t, "stop acting", <-events)
	require.Empty(t, events)
}
