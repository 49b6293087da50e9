// SPDX-License-Identifier: Apache-2.0

// member.go: a Broker in a replica group with automatic failover. Each epoch gets a new Broker: the old one shuts down,
// and the new one opens the store as master or slave. A role change is thus a restart within the process.
// Java: ReplicasManager.

package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/broker/internal/controllerclient"
	"rocketd/broker/internal/dledger"
	"rocketd/broker/internal/replication"
	"rocketd/broker/internal/switchover"
	"rocketd/internal/base/run"
	"rocketd/internal/raft/election"
	"rocketd/remoting"
	"rocketd/store"
)

// restartInterval is the pause before a failed Broker is started again.
const restartInterval = 5 * time.Second

// Vote is this Broker's node in the Raft group that elects the master. Package election/vote implements it.
// In controller mode a client of the controllers takes its place.
type Vote interface {
	Run(ctx context.Context) error
	// Look returns the election state, the result of Leads, and a channel that is closed when either changes.
	Look() (s election.State, leads bool, changed <-chan struct{})
	// Leads reports whether this Broker is the Raft leader and eligible as master.
	Leads() bool
	// Change commits next through Raft as the new election state, provided that the current version is next.Version.
	Change(next election.State) error
	// SetCopy tells the Raft node the identity of this Broker's commit log.
	SetCopy(c election.Replica)
	// Resign transfers leadership to another in-sync replica, if there is one.
	Resign()
	// PassTo transfers Raft leadership to the given Broker. A Broker that is not in sync transfers it on to another.
	PassTo(id int64) error
}

// Member is a Broker whose role, master or slave, is decided by election.
type Member struct {
	cfg        Config
	deps       Deps
	voter      Vote
	voters     []election.Voter
	dledger    *dledger.Member // nil unless enableDLegerCommitLog is set
	current    atomic.Pointer[Broker]
	ready      chan struct{}
	readyOnce  sync.Once
	checkStore func() error // fails if this Broker must not take part in elections with its store
	syncGate   replication.SyncGate

	lastReady    atomic.Pointer[Broker]
	ports        *switchover.Ports
	restarting   atomic.Bool  // a Broker is stopping or has stopped for the next one, which is not ready yet
	leaving      atomic.Bool  // the shutdown has begun; see RelayBeforeStop
	lastMasterMs atomic.Int64 // when this Broker's last epoch as master ended

	controller *controllerclient.Client // the same value as voter in controller mode; otherwise nil
}

// NewMember validates the configuration and creates a Member. It does no disk or network I/O; Run does. With
// enableControllerMode, newVote is not used.
func NewMember(cfg Config, deps Deps, newVote func(election.Config) Vote) (*Member, error) {
	cfg, err := cfg.WithDLedger(deps.Log)
	if err != nil {
		return nil, err
	}
	if cfg.EnableControllerMode {
		return newControlledMember(cfg, deps)
	}
	voters, err := election.ParseVoters(cfg.ElectionVoters)
	if err == nil {
		err = cfg.validateMember(voters)
	}
	if err != nil {
		return nil, err
	}
	deps = deps.withDefaults()
	m := &Member{cfg: cfg, deps: deps, voters: voters, ready: make(chan struct{})}
	cfg.BrokerRole = store.Slave
	first, err := New(cfg, deps) // a placeholder until the first election; it is never run
	if err != nil {
		return nil, err
	}
	m.current.Store(first)
	m.checkStore = first.replication.CheckOwner
	links := first.replication.Links.ForVoters(m.voterHosts)
	voterCfg := election.Config{
		Voters: voters, Self: cfg.BrokerID, Bind: remoting.BareHost(cfg.BindAddress), Clock: deps.Clock,
		Log: deps.Log.With().Str("part", "election").Logger(), Listen: links.Listen(deps.Listen), Dial: links.Dial(deps.Dial),
		FS: deps.FS, Dir: first.replication.ElectionDir(),
		OnRepair: func(file string) { deps.repairs.Add(store.Repaired{Kind: store.RepairedElection, File: file}) },
	}
	if cfg.DLedger {
		m.joinDLedger(links, &voterCfg)
	}
	m.voter = newVote(voterCfg)
	return m, nil
}

// validateMember rejects the configuration keys that are incompatible with an elected master.
func (c *Config) validateMember(voters []election.Voter) error {
	switch {
	case c.BrokerID <= 0 || election.AddrOf(voters, c.BrokerID) == "":
		return fmt.Errorf("brokerId=%d: electionVoters has no Broker with this id", c.BrokerID)
	case c.EnableSlaveActingMaster || c.SlaveReadEnable:
		return errors.New("electionVoters: enableSlaveActingMaster and slaveReadEnable cannot be used with it")
	case c.HAMasterAddress != "":
		return errors.New("electionVoters: haMasterAddress cannot be used with it, because the master changes")
	}
	return nil
}

// Run takes part in the replica group until ctx ends.
func (m *Member) Run(ctx context.Context) error {
	const (
		stageRelay = iota
		stageBroker
		stageVoter // the Raft node stops last, so that a stopping master can transfer leadership
	)
	if err := m.checkStore(); err != nil {
		return err
	}
	g := run.NewGroup(ctx)
	runVoter := m.voter.Run
	if m.dledger != nil {
		port, err := m.listenDLedger()
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		runVoter = m.dledger.Start(g, stageVoter, port, runVoter)
	}
	g.Go(stageVoter, "voter", runVoter)
	if ctx.Err() == nil { // a later stage would not see at once that ctx has ended
		g.Go(stageBroker, "epochs", m.runEpochs)
		g.Go(stageRelay, "relay", m.RelayBeforeStop)
	}
	return g.Wait()
}

// runEpochs runs a new Broker for each election epoch, until ctx ends. An error is fatal only before the first Broker
// was ready. After that the Broker is restarted, because the cause, such as a full disk, may go away.
func (m *Member) runEpochs(ctx context.Context) error {
	m.ports = switchover.NewPorts(m.deps.Listen, m.deps.Clock, m.deps.Log)
	defer m.ports.Close()
	// A restart that has begun is completed, because only a store that was closed for good is ready for Apache RocketMQ.
	for ctx.Err() == nil || m.restarting.Swap(false) {
		err := m.runEpoch(ctx)
		if err == nil || errors.Is(err, replication.ErrEpochOver) || errors.Is(err, replication.ErrNotElected) {
			continue
		}
		m.restarting.Store(false)
		m.ports.Close()
		select {
		case <-ctx.Done():
			return err
		case <-m.ready:
		default:
			return err
		}
		m.deps.Log.Error().Err(err).Msg("this Broker stopped with an error and is out of its replica group; restarting the Broker within this process")
		run.Sleep(ctx, m.deps.Clock, restartInterval)
	}
	return nil
}

func (m *Member) runEpoch(ctx context.Context) error {
	switch {
	case m.controller != nil:
		return m.runControlledEpoch(ctx)
	case m.dledger != nil:
		return m.runBroker(ctx, replication.NewDLedgerEpoch(m.voter, m.voters, m.cfg.BrokerID, m.dledger), func() {})
	}
	return m.runBroker(ctx, replication.NewEpoch(m.voter, m.voters, m.cfg.BrokerID), func() {})
}

// runBroker runs the Broker of one epoch until the epoch or ctx ends. It calls onReady once the Broker accepts connections.
func (m *Member) runBroker(ctx context.Context, epoch *replication.Epoch, onReady func()) error {
	b, err := newInEpoch(m.config(epoch.IsMaster()), m.deps, epoch)
	if err != nil {
		return err
	}
	b.lifecycle.bootMs = m.current.Load().lifecycle.bootMs // a new boot time would make NameServers undo wipeWritePerm
	b.limits.Cold.Inherit(m.current.Load().limits.Cold)
	b.lifecycle.leaving = &m.leaving
	b.lifecycle.lastMaster = time.UnixMilli(m.lastMasterMs.Load())
	b.lifecycle.wasMaster = m.deps.Clock.Since(b.lifecycle.lastMaster) < switchover.MaxHold
	b.lifecycle.ports, b.lifecycle.restarts = m.ports, func() bool {
		restarts := b.replication.Deposed() && ctx.Err() == nil
		if restarts {
			m.restarting.Store(true)
		}
		return restarts
	}
	m.current.Store(b)

	g := run.NewGroup(ctx)
	g.Go(0, "broker", b.Run)
	g.Go(0, "epoch", b.replication.WatchEpoch)
	g.Go(0, "ready", func(ctx context.Context) error {
		select {
		case <-b.Ready():
			if previous := m.lastReady.Swap(b); previous != nil {
				b.gate.Inherit(previous.gate)
			}
			m.restarting.Store(false)
			m.readyOnce.Do(func() { close(m.ready) })
			onReady()
		case <-ctx.Done():
		}
		return nil
	})
	err = g.Wait()
	if epoch.IsMaster() {
		m.lastMasterMs.Store(m.deps.Clock.Now().UnixMilli())
	}
	return err
}

// config returns the previous Broker's configuration, including its run-time changes, with the new role.
func (m *Member) config(isMaster bool) Config {
	last := m.current.Load()
	cfg := *last.Config()
	cfg.ListenPort = m.cfg.ListenPort // bind the original port; a run-time change only alters the advertised one
	if cfg.BrokerIP1 == last.registrar.DetectedIP() {
		cfg.BrokerIP1 = ""
	}
	cfg.BrokerID, cfg.BrokerRole = m.cfg.BrokerID, store.Slave
	if isMaster {
		cfg.BrokerID, cfg.BrokerRole = 0, store.SyncMaster
	}
	return cfg
}

// Ready is closed once the Member has accepted connections for the first time.
func (m *Member) Ready() <-chan struct{} { return m.ready }

// Config returns the current configuration. The caller must not modify it.
func (m *Member) Config() *Config { return m.current.Load().Config() }

// CheckReady calls Broker.CheckReady on the current Broker.
func (m *Member) CheckReady() error {
	if m.controller != nil {
		if err := m.controller.CheckReady(); err != nil {
			return err
		}
	}
	return m.current.Load().CheckReady()
}

// PeerClosed reports a closed client connection to the currently running Broker.
func (m *Member) PeerClosed(p remoting.Peer) { m.current.Load().PeerClosed(p) }
