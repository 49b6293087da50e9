// SPDX-License-Identifier: Apache-2.0

// broker.go: the facts about a Broker, and the predicates on them.

package migrate

import (
	"net/netip"
	"slices"
	"time"

	"rocketd/broker"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/diagnostics"
	"rocketd/store"
)

// Broker is what the rules know about a Broker.
type Broker struct {
	Config   *broker.Config
	Explicit map[string]string // the keys that the operator has set, including those that rocketd ignores
	HasProxy bool
	Store    Store

	// StartWarnings does not use the following fields.
	TopicAttributes []map[string]string   // of each topic that has any
	Backlogs        []diagnostics.Backlog // the largest first
	InvalidFilters  []string
	CommitLogBytes  int64
	MemoryBytes     int64
	Networks        int                           // of the host, without loopback
	MeasureFsync    func() (time.Duration, error) // of the commit log's disk
}

func (b *Broker) sets(key string) bool {
	_, set := b.Explicit[key]
	return set
}

// changes reports whether key is set to a value other than its default. A key that rocketd ignores must not be off.
func (b *Broker) changes(key string) bool {
	if !b.sets(key) {
		return false
	}
	value, known := settings.Get(b.Config, key)
	if !known {
		return !settings.MeansOff(b.Explicit[key])
	}
	usual, _ := settings.Get(new(broker.DefaultConfig()), key)
	return value != usual
}

func (b *Broker) value(key string) string {
	value, _ := settings.Get(b.Config, key)
	return value
}

func (b *Broker) fromJava4() bool      { return b.Store.Java4 }
func (b *Broker) usesController() bool { return b.Config.EnableControllerMode }
func (b *Broker) usesDLedger() bool    { return b.Config.EnableDLegerCommitLog }
func (b *Broker) usesACL1() bool       { return b.Config.ACLEnable }
func (b *Broker) usesACL() bool        { return b.usesACL1() || b.Config.AuthenticationEnabled }

func (b *Broker) electsMaster() bool {
	return b.usesController() || b.usesDLedger() || b.Config.ElectionVoters != ""
}

func (b *Broker) isFixedSlave() bool { return b.Config.BrokerRole == store.Slave && !b.electsMaster() }

// delaysAcknowledgements reports whether Apache RocketMQ lets a send wait on this Broker unless it has WAIT=false.
func (b *Broker) delaysAcknowledgements() bool {
	flushes := b.sets("flushDiskType") && b.Config.FlushDiskType == store.SyncFlush
	return (flushes || b.isSyncMaster() || b.usesController()) && !b.usesDLedger()
}

func (b *Broker) isSyncMaster() bool {
	return b.Config.BrokerRole == store.SyncMaster && !b.electsMaster()
}

func (b *Broker) slaveRejectsPulls() bool {
	return b.isFixedSlave() && !b.Config.SlaveReadEnable && !b.Config.EnableSlaveActingMaster
}

func (b *Broker) usesTLS() bool {
	keys := []string{"tls.server.certPath", "tls.client.trustCertPath", "tls.protocols", "tls.ciphers"}
	return b.value("tls.server.mode") == certs.Enforcing || slices.ContainsFunc(keys, b.changes)
}

func (b *Broker) hasTopicWith(name, value string) bool {
	return slices.ContainsFunc(b.TopicAttributes, func(attributes map[string]string) bool { return attributes[name] == value })
}

func (b *Broker) usesCompaction() bool {
	return b.hasTopicWith(attribute.CleanupPolicy, attribute.Compaction) || b.changes("enableCompaction")
}

// mayHaveOldQueues reports whether a queue's first message may be too old for a new group to start at it.
func (b *Broker) mayHaveOldQueues() bool {
	const leastMemoryBytes = 8 << 30 // less counts as this much
	recentBytes := max(b.MemoryBytes, leastMemoryBytes) / 100 * int64(b.Config.AccessMessageInMemoryMaxRatio)
	return b.CommitLogBytes > recentBytes || b.changes("accessMessageInMemoryMaxRatio")
}

func (b *Broker) advertisesByNetwork() bool {
	if b.Config.BrokerIP1 == "" {
		return b.Networks > 1
	}
	ip, _ := netip.ParseAddr(b.Config.BrokerIP1) // a host name yields the zero address
	return b.Networks > 0 && (ip.IsLoopback() || b.Config.BrokerIP1 == "localhost")
}
