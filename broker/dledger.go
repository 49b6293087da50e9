// SPDX-License-Identifier: Apache-2.0

// dledger.go: the configuration of a DLedger group (enableDLegerCommitLog), translated into that of an elected master.
// Java: MessageStoreConfig, DLedgerRoleChangeHandler.

package broker

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/rs/zerolog"

	"rocketd/broker/internal/dledger"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/raft/election"
	"rocketd/remoting"
	"rocketd/store"
)

// DLedgerSettings are the keys of a DLedger group, besides those of its store.
type DLedgerSettings struct {
	// With `enableDLegerCommitLog`: the name of the group, the same on all members.
	DLedgerGroup string `conf:"dLegerGroup,static"`
	// With `enableDLegerCommitLog`: the members, as `n0-host:port;n1-host:port;n2-host:port`. They use these ports for the
	// election and for replication. One member, or at least three, are needed.
	DLedgerPeers string `conf:"dLegerPeers,static"`
	// With `enableDLegerCommitLog`: the member, such as `n0`, that becomes master whenever it is in sync.
	PreferredLeaderID string `conf:"preferredLeaderId,static"`
}

func (c *Config) dledgerGroup() (dledger.Group, error) {
	return dledger.ParseGroup(c.DLedgerGroup, c.DLedgerPeers, c.DLedgerSelfID)
}

// WithDLedger returns the configuration with the values that enableDLegerCommitLog implies, and logs the keys that it
// overrides. A group of several members gets ElectionVoters, and needs NewMember. New and NewMember call it too.
func (c Config) WithDLedger(log zerolog.Logger) (Config, error) {
	switch {
	case !c.EnableDLegerCommitLog || c.DLedger:
		return c, nil
	case c.EnableControllerMode:
		return c, errors.New("enableControllerMode=true, enableDLegerCommitLog=true: a Broker can have only one of these modes; keep the one that wrote its store")
	case c.ElectionVoters != "":
		return c, errors.New("electionVoters cannot be used with enableDLegerCommitLog=true, where dLegerPeers lists the voters: remove it")
	}
	g, err := c.dledgerGroup()
	if err != nil {
		return c, err
	}
	if _, unknown := g.IDsOf(c.PreferredLeaderID); len(unknown) > 0 {
		log.Warn().Msg("preferredLeaderId: ignoring " + strings.Join(unknown, ", ") + ", which is not in dLegerPeers")
	}
	for _, key := range []struct {
		name string
		set  bool
	}{{"slaveReadEnable", c.SlaveReadEnable}, {"enableSlaveActingMaster", c.EnableSlaveActingMaster}, {"haMasterAddress", c.HAMasterAddress != ""}} {
		if key.set {
			log.Warn().Msg(key.name + " has no effect with enableDLegerCommitLog=true: only the elected master serves producers and consumers")
		}
	}
	c.SlaveReadEnable, c.EnableSlaveActingMaster, c.HAMasterAddress = false, false, ""
	c.DLedger, c.BrokerID, c.BrokerRole = true, 0, store.SyncMaster
	c.InSyncReplicas = min(max(c.InSyncReplicas, int32(g.Quorum())), int32(len(g.Peers)))
	if len(g.Peers) > 1 {
		c.ElectionVoters, c.BrokerID, c.BrokerRole = g.ElectionVoters(), g.Self.ID, store.Slave
	}
	return c, nil
}

// validateDLedger rejects a run-time change that would acknowledge messages which only a minority has.
func (c *Config) validateDLedger() error {
	if !c.DLedger {
		return nil
	}
	g, err := c.dledgerGroup()
	if err == nil && int(c.InSyncReplicas) < g.Quorum() {
		err = fmt.Errorf("inSyncReplicas=%d: a DLedger group of %d members needs at least %d", c.InSyncReplicas, len(g.Peers), g.Quorum())
	}
	return err
}

// joinDLedger makes the Member one of a DLedger group, and adapts the configuration of its Raft voter.
func (m *Member) joinDLedger(links *innerlink.Links, voter *election.Config) {
	g, _ := m.cfg.dledgerGroup() // validated by New
	m.dledger = dledger.NewMember(g, m.cfg.PreferredLeaderID, dledger.Deps{Clock: m.deps.Clock, Log: voter.Log, Links: links, Dial: m.deps.Dial})
	voter.Voters, voter.First = g.RaftVoters(), m.dledger.First
	voter.Listen, voter.Dial = links.Listen(m.dledger.ListenRaft), links.Dial(m.dledger.DialRaft)
}

// listenDLedger opens the Member's port in dLegerPeers.
func (m *Member) listenDLedger() (net.Listener, error) {
	_, port, _ := net.SplitHostPort(m.dledger.Self.Addr) // validated by New
	addr := net.JoinHostPort(remoting.BareHost(m.cfg.BindAddress), port)
	l, err := m.deps.Listen("tcp", addr)
	if err != nil {
		return nil, listenError("dLegerPeers", addr, err)
	}
	return l, nil
}
