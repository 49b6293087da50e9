// SPDX-License-Identifier: Apache-2.0

// controllermode.go: the configuration keys of controller mode, and the wiring of internal/controllerclient into a Member.
// Java: BrokerConfig, MessageStoreConfig, BrokerStartup.

package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rocketd/broker/internal/controllerclient"
	"rocketd/broker/internal/replication"
	"rocketd/remoting"
	"rocketd/store"
)

// ControllerSettings configure a Broker with enableControllerMode.
type ControllerSettings struct {
	// The controllers, as `host:port;host:port`.
	ControllerAddr string `conf:"controllerAddr,static"`
	// Resolve the hosts in `controllerAddr` with DNS, and treat every address as a controller.
	FetchControllerAddrByDNSLookup bool `conf:"fetchControllerAddrByDnsLookup,static"`
	// Milliseconds without a heartbeat after which the controllers consider this Broker down. A closed connection counts
	// at once.
	ControllerHeartbeatTimeoutMs int64 `conf:"controllerHeartBeatTimeoutMills,hot"`
	// Interval in milliseconds at which the Broker queries its role; at most 5000 on a master. During a failover it queries every 200 ms.
	SyncBrokerMetadataPeriod int64 `conf:"syncBrokerMetadataPeriod,hot"`
	// Interval in milliseconds at which the Broker checks that each controller responds.
	SyncControllerMetadataPeriod int64 `conf:"syncControllerMetadataPeriod,hot"`
	// Among in-sync replicas with equal commit logs, the one with the lowest value becomes master.
	BrokerElectionPriority int32 `conf:"brokerElectionPriority,hot"`
	// Keep slow slaves in the SyncStateSet, in every elected mode. In controller mode, a send then needs only
	// `minInSyncReplicas` in-sync replicas, not `inSyncReplicas`.
	AllAckInSyncStateSet bool `conf:"allAckInSyncStateSet,hot"`
	// This Broker replicates, but never joins the SyncStateSet: no send waits for it, and it is not elected.
	AsyncLearner bool `conf:"asyncLearner,static"`
	// A slave with an empty store replicates only from the master's last commit log file on.
	SyncFromLastFile bool `conf:"syncFromLastFile,static"`
	// The file with the epochs of the commit log. If empty, `epochFileCheckpoint` in `storePathRootDir`.
	StorePathEpochFile string `conf:"storePathEpochFile,static"`
	// The file with the broker id that the controller has assigned. If empty, `brokerIdentity` in `storePathRootDir`.
	StorePathBrokerIdentity string `conf:"storePathBrokerIdentity,static"`
}

func defaultControllerSettings() ControllerSettings {
	return ControllerSettings{
		ControllerHeartbeatTimeoutMs: 10_000, SyncBrokerMetadataPeriod: 5_000, SyncControllerMetadataPeriod: 10_000,
		BrokerElectionPriority: math.MaxInt32,
	}
}

// noBrokerID is the brokerId of a Broker until the controller has assigned one.
const noBrokerID = -1

func (c *ControllerSettings) controllerAddrs() (addrs []string, err error) {
	for addr := range strings.SplitSeq(c.ControllerAddr, ";") {
		if addr = strings.TrimSpace(addr); addr == "" {
			continue
		}
		host, port, err := net.SplitHostPort(addr)
		if number, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || host == "" || number == 0 {
			return nil, fmt.Errorf("controllerAddr: %q is not of the form host:port; separate several addresses with `;`", addr)
		}
		addrs = append(addrs, addr)
	}
	if len(addrs) == 0 {
		return nil, errors.New("enableControllerMode=true needs controllerAddr: the controllers, as host:port;host:port")
	}
	return addrs, nil
}

func (c *Config) validateControllerMode() error {
	if !c.EnableControllerMode {
		return nil
	}
	_, err := c.controllerAddrs()
	switch interval := period(c.BrokerHeartbeatInterval).Milliseconds(); {
	case c.ElectionVoters != "":
		return errors.New("enableControllerMode=true and electionVoters are two ways to elect the master: remove one of them")
	case strings.Contains(c.BrokerClusterName+c.BrokerName, "#"):
		return errors.New("enableControllerMode=true: brokerName and brokerClusterName must not contain `#`, which separates them in the file brokerIdentity")
	case c.ControllerHeartbeatTimeoutMs <= interval:
		return fmt.Errorf("controllerHeartBeatTimeoutMills=%d: it must be above brokerHeartbeatInterval (%d), or the controller takes this Broker for dead",
			c.ControllerHeartbeatTimeoutMs, interval)
	}
	return err
}

// forControllerMode switches off the keys that Java accepts in controller mode, but that rocketd cannot honour there.
func (c Config) forControllerMode(log zerolog.Logger) Config {
	if c.SlaveReadEnable {
		log.Warn().Msg("slaveReadEnable has no effect in controller mode: a slave may have messages that a failover removes")
	}
	if c.EnableSlaveActingMaster {
		log.Warn().Msg("enableSlaveActingMaster has no effect in controller mode: the controller elects a new master instead")
	}
	if c.HAMasterAddress != "" {
		log.Warn().Msg("haMasterAddress has no effect in controller mode: the controller names the master")
	}
	if !c.AllAckInSyncStateSet {
		log.Info().Msg("allAckInSyncStateSet=false: rocketd still acknowledges a send only when all in-sync replicas have it on disk, " +
			"so that a failover loses nothing; this is stricter than Apache RocketMQ, and a send takes longer")
	}
	c.SlaveReadEnable, c.EnableSlaveActingMaster, c.HAMasterAddress = false, false, ""
	c.BrokerID, c.BrokerRole = noBrokerID, store.Slave
	return c
}

func (c *Config) controllerConfig() replication.ControllerConfig {
	return replication.ControllerConfig{
		EpochFile: cmp.Or(c.StorePathEpochFile, path.Join(c.StorePathRootDir, "epochFileCheckpoint")),
		Learner:   c.AsyncLearner, SyncFromLastFile: c.SyncFromLastFile,
	}
}

// newControlledMember is NewMember for controller mode.
func newControlledMember(cfg Config, deps Deps) (*Member, error) {
	deps = deps.withDefaults()
	m := &Member{cfg: cfg.forControllerMode(deps.Log), deps: deps, ready: make(chan struct{})}
	first, err := newInEpoch(m.cfg, deps, nil) // a placeholder; it is never run
	if err != nil {
		return nil, err
	}
	m.current.Store(first)
	cfg = *first.Config()
	addrs, _ := cfg.controllerAddrs() // Validate has checked them
	log := deps.Log.With().Str("part", "election").Logger()
	client := cfg.clientConfig(log)
	m.controller = controllerclient.New(controllerclient.Config{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, Addrs: addrs, DNS: cfg.FetchControllerAddrByDNSLookup, Learner: cfg.AsyncLearner,
		IdentityFile: cmp.Or(cfg.StorePathBrokerIdentity, path.Join(cfg.StorePathRootDir, "brokerIdentity")),
		MasterFile:   path.Join(first.replication.ElectionDir(), "master.json"),
	}, controllerclient.Deps{
		Settings:   func() controllerclient.Settings { return m.Config().controllerClientSettings() },
		NewClient:  func() *remoting.Client { return remoting.NewClient(client, nil, log, deps.Dial) },
		LookupHost: deps.LookupHost, FS: deps.FS, Clock: deps.Clock, Log: log,
	})
	m.voter = m.controller
	m.checkStore = func() error { return first.replication.CheckControllerFiles(cfg.controllerConfig()) }
	return m, nil
}

func (c *Config) controllerClientSettings() controllerclient.Settings {
	millis := func(ms int64) time.Duration { return period(int32(min(max(ms, 0), math.MaxInt32))) }
	return controllerclient.Settings{
		Addr: c.AdvertisedAddr(), Priority: c.BrokerElectionPriority,
		HeartbeatInterval: period(c.BrokerHeartbeatInterval), HeartbeatTimeout: millis(c.ControllerHeartbeatTimeoutMs),
		PollInterval: millis(c.SyncBrokerMetadataPeriod), ProbeInterval: millis(c.SyncControllerMetadataPeriod),
	}
}

// runControlledEpoch runs the Broker of one epoch under the id that the store has now.
func (m *Member) runControlledEpoch(ctx context.Context) error {
	if err := m.controller.Load(); err != nil {
		m.controller.Detach(0, false, true)
		return err
	}
	id := m.controller.ID()
	m.cfg.BrokerID = cmp.Or(id, noBrokerID)
	epoch, mode := replication.NewControllerEpoch(m.controller, m.Config().controllerConfig(), m.cfg.BrokerID)
	if m.controller.ID() != id {
		return replication.ErrEpochOver // the id has just been assigned
	}
	if !epoch.IsMaster() { // a slave that is shutting down must not be elected
		defer context.AfterFunc(ctx, func() { m.controller.Detach(epoch.Number(), false, true) })()
	}
	err := m.runBroker(ctx, epoch, func() { m.controller.Attach(mode, epoch.Number()) })
	m.controller.Detach(epoch.Number(), epoch.IsMaster(), !errors.Is(err, replication.ErrEpochOver))
	return err
}
