// SPDX-License-Identifier: Apache-2.0

// config.go: the controller's configuration keys, and the members that they describe. Java: ControllerConfig,
// JraftConfig.

package controller

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/certs"
	"rocketd/internal/monitoring/web"
	"rocketd/namesrv"
	"rocketd/remoting"
)

const (
	typeDLedger = "DLedger"
	typeJRaft   = "jRaft"
	maxMembers  = 9
)

// Settings are the keys that only a controller has.
type Settings struct {
	// In `namesrv.conf`: the NameServer's process also runs a controller.
	EnableControllerInNamesrv bool `conf:"enableControllerInNamesrv,static"`
	// Which keys list the members: `DLedger` (`controllerDLeger…`) or `jRaft` (`jRaft…`). rocketd uses its own Raft
	// protocol with both, so the members of a quorum cannot be a mix of rocketd and Apache RocketMQ.
	ControllerType string `conf:"controllerType,static"`
	// The name of the controller quorum.
	DLedgerGroup string `conf:"controllerDLegerGroup,static"`
	// The members, as in `n0-host0:9878;n1-host1:9878;n2-host2:9878`. Each port serves both requests and Raft.
	DLedgerPeers string `conf:"controllerDLegerPeers,static"`
	// This member's id in `controllerDLegerPeers`.
	DLedgerSelfID string `conf:"controllerDLegerSelfId,static"`
	// With `controllerType=jRaft`, the name of the controller quorum.
	JRaftGroupID string `conf:"jRaftGroupId,static"`
	// The Raft addresses of the members, separated by `,`.
	JRaftInitConf string `conf:"jRaftInitConf,static"`
	// The members' addresses for requests, in the order of `jRaftInitConf`.
	JRaftRPCAddrs string `conf:"jRaftControllerRPCAddr,static"`
	// This member's address in `jRaftInitConf`.
	JRaftServerID string `conf:"jRaftServerId,static"`
	// The directory of the controller's state. The default is `~/DLedgerController` or `~/jRaftController`.
	ControllerStorePath string `conf:"controllerStorePath,static"`

	// If no replica of the SyncStateSet is alive, another replica may be elected. Acknowledged messages are then lost.
	EnableElectUncleanMaster bool `conf:"enableElectUncleanMaster,hot"`
	// Notifies the Brokers of a new master immediately. Otherwise they learn of it at their next poll.
	NotifyBrokerRoleChanged bool `conf:"notifyBrokerRoleChanged,hot"`
	// For this many milliseconds after its start, the controller creates no new replica group. If it has lost its
	// state, the heartbeats of running Brokers reveal that in the meantime.
	RecoveryWaitMs int64 `conf:"controllerRecoveryWaitMillis,static"`
	// Maximum number of replica groups.
	MaxReplicaGroups int32 `conf:"controllerMaxReplicaGroups,hot"`
	// Maximum number of Brokers in all replica groups. One group can have 256.
	MaxBrokers int32 `conf:"controllerMaxBrokers,hot"`
	// Maximum number of in-flight requests, not counting heartbeats. Further requests are rejected with SYSTEM_BUSY.
	RequestQueueCapacity int32 `conf:"controllerRequestThreadPoolQueueCapacity,static"`
}

// Config holds one controller's settings. The keys outside Settings mean the same as for a NameServer.
type Config struct {
	BindAddress     string `conf:"bindAddress,static"`
	ConfigStorePath string `conf:"configStorePath,static"`
	ConfigBlackList string `conf:"configBlackList,static"`

	Settings
	namesrv.AccessSettings
	remoting.ServerConfig
	certs.TLSConfig
	innerlink.InnerConfig
	web.ExporterConfig
}

// DefaultConfig returns Java's defaults.
func DefaultConfig() Config {
	c := Config{
		BindAddress: "0.0.0.0", ConfigBlackList: "configBlackList;configStorePath",
		ControllerType: typeDLedger, JRaftGroupID: "jRaft-Controller", JRaftServerID: "localhost:9880",
		JRaftInitConf: "localhost:9880,localhost:9881,localhost:9882", JRaftRPCAddrs: "localhost:9770,localhost:9771,localhost:9772",
		NotifyBrokerRoleChanged: true, RecoveryWaitMs: 5000, MaxReplicaGroups: 10_000, MaxBrokers: 50_000, RequestQueueCapacity: 50_000,
		ServerConfig: remoting.DefaultServerConfig(), TLSConfig: certs.DefaultTLSConfig(),
		InnerConfig: innerlink.DefaultInnerConfig(), ExporterConfig: web.DefaultExporterConfig(),
	}
	c.MetricsExporterType = web.Disable
	c.MaxFrameBytes = 1 << 20 // the largest request is a list of broker names
	return c
}

// Validate returns an error for invalid settings.
func (c *Config) Validate() error {
	for _, check := range []struct {
		key             string
		value, min, max int64
	}{
		{"controllerRecoveryWaitMillis", c.RecoveryWaitMs, 0, 3600_000},
		{"controllerMaxReplicaGroups", int64(c.MaxReplicaGroups), 1, 1 << 20},
		{"controllerMaxBrokers", int64(c.MaxBrokers), 1, 1 << 20},
		{"controllerRequestThreadPoolQueueCapacity", int64(c.RequestQueueCapacity), 1, 1 << 30},
	} {
		if check.value < check.min || check.value > check.max {
			return fmt.Errorf("%s=%d: must be between %d and %d", check.key, check.value, check.min, check.max)
		}
	}
	_, err := c.quorum()
	return errors.Join(err, c.ServerConfig.Validate(), c.TLSConfig.Validate(), c.ExporterConfig.Validate())
}

// member is one controller of the quorum.
type member struct {
	id       string
	raftID   int64  // the position among the sorted ids, from 1; after an online change only Raft knows the real one
	raftAddr string // equals addr with controllerType=DLedger
	addr     string // for requests
}

// quorum describes all members.
type quorum struct {
	jRaft   bool
	name    string
	key     string   // the configuration key that lists the members
	members []member // in the order of the configuration
	self    member
}

func (c *Config) quorum() (q quorum, err error) {
	selfKey, self := "controllerDLegerSelfId", c.DLedgerSelfID
	switch {
	case strings.EqualFold(c.ControllerType, typeDLedger):
		q = quorum{name: c.DLedgerGroup, key: "controllerDLegerPeers"}
		for _, peer := range splitList(c.DLedgerPeers, ";") {
			m, ok := q.parseEntry(peer)
			if !ok {
				return q, fmt.Errorf("controllerDLegerPeers: %q is not ID-HOST:PORT, as in n0-127.0.0.1:9878", peer)
			}
			q.members = append(q.members, m)
		}
	case strings.EqualFold(c.ControllerType, typeJRaft):
		q, selfKey, self = quorum{jRaft: true, name: c.JRaftGroupID, key: "jRaftInitConf"}, "jRaftServerId", c.JRaftServerID
		raftAddrs, addrs := splitList(c.JRaftInitConf, ","), splitList(c.JRaftRPCAddrs, ",")
		if len(raftAddrs) != len(addrs) {
			return q, fmt.Errorf("jRaftInitConf has %d addresses and jRaftControllerRPCAddr has %d: both must list all members, in the same order", len(raftAddrs), len(addrs))
		}
		for i, addr := range addrs {
			if !isAddr(addr) || !isAddr(raftAddrs[i]) {
				return q, fmt.Errorf("jRaftInitConf, jRaftControllerRPCAddr: %q and %q must both be HOST:PORT", raftAddrs[i], addr)
			}
			q.members = append(q.members, member{id: raftAddrs[i], raftAddr: raftAddrs[i], addr: addr})
		}
	default:
		return q, fmt.Errorf("controllerType=%s: must be DLedger or jRaft", c.ControllerType)
	}
	if n := len(q.members); n == 0 {
		return q, fmt.Errorf("%s is not set: list the controllers in the file passed with -c (conf/controller has samples)", q.key)
	} else if n == 2 || n > maxMembers {
		return q, fmt.Errorf("%s lists %d members: use one, or three to %d. Two members stop when either one fails", q.key, n, maxMembers)
	}
	if err := q.assignRaftIDs(); err != nil {
		return q, err
	}
	at := slices.IndexFunc(q.members, func(m member) bool { return m.id == self })
	if at < 0 {
		return q, fmt.Errorf("%s=%s: must be one of the members in %s", selfKey, self, q.key)
	}
	q.self = q.members[at]
	return q, nil
}

// assignRaftIDs numbers the members independently of their order in the configuration.
func (q *quorum) assignRaftIDs() error {
	for i := range q.members {
		m := &q.members[i]
		m.raftID = 1
		for j, other := range q.members {
			if j != i && (other.id == m.id || other.raftAddr == m.raftAddr || other.addr == m.addr) {
				return fmt.Errorf("%s: two members have the same id or address (%s, %s)", q.key, other.id, other.addr)
			}
			if other.id < m.id {
				m.raftID++
			}
		}
	}
	return nil
}

func splitList(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

func isAddr(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	number, _ := strconv.ParseUint(port, 10, 32)
	return err == nil && host != "" && number > 0 && number <= 65535
}

// storePath returns controllerStorePath or its default.
func (c *Config) storePath() string {
	home, _ := os.UserHomeDir() // without a home directory, the path is relative to the working directory
	return cmp.Or(c.ControllerStorePath, filepath.Join(home, c.ControllerType+"Controller"))
}
