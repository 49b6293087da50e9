// SPDX-License-Identifier: Apache-2.0

// registry.go: the routing tables of clusters, Brokers and topics. Java: RouteInfoManager's tables. One lock guards all
// maps. It is a leaf lock: nothing outside this package is called while it is held.

package namesrv

import (
	"maps"
	"slices"
	"sync"

	"rocketd/internal/base/notify"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	masterID        = 0
	defaultExpiryMs = 120_000 // default of heartbeatTimeoutMillis
)

// endpoint identifies one broker process.
type endpoint struct{ cluster, addr string }

// liveBroker is a registered Broker process whose heartbeat has not timed out.
type liveBroker struct {
	name     string
	id       int64
	lastMs   int64 // time of the last registration or heartbeat
	expiryMs int64
	version  protocol.DataVersion
	listed   protocol.DataVersion // data version of the last registration that listed all topics
	bootMs   int64
	haAddr   string
	peer     remoting.Peer // the Broker's connection; closing it unregisters the Broker
}

// brokerGroup is a replica group: the master and slaves with one broker name.
type brokerGroup struct {
	cluster      string
	members      map[int64]member // the master and slaves, by broker id
	actingMaster bool
	zone         string
}

func (g *brokerGroup) minID() int64 {
	lowest, found := int64(0), false
	for id := range g.members {
		if !found || id < lowest {
			lowest, found = id, true
		}
	}
	return lowest
}

// registry is the routing state. Values reachable from its maps are replaced, never changed, except under mu.
type registry struct {
	mu     sync.RWMutex
	topics map[string]map[string]protocol.QueueData // queues as registered, by topic and broker name
	// Broker names whose write permission was removed by wipeWritePerm, each with its master's start time.
	drained  map[string]int64
	brokers  map[string]*brokerGroup        // replica groups, by broker name
	clusters map[string]map[string]struct{} // the broker names in each cluster
	live     map[endpoint]*liveBroker
	filters  map[endpoint][]string                             // filter servers, which only old Brokers register
	pairs    int                                               // number of (topic, broker name) pairs in topics
	mappings map[string]map[string]*protocol.TopicQueueMapping // static topic mappings, by topic and broker name
	mapped   int                                               // total number of queues in the static topic mappings
	markers  map[string]struct{}                               // the topics that declare a namespace
	// pending notifications of a new lowest broker id, by broker name
	minIDChanges map[string]minIDChange
	minIDChanged notify.Signal // signals that minIDChanges has notifications to send
	known        *knownBrokers
	nowMs        func() int64
}

func newRegistry(nowMs func() int64) *registry {
	return &registry{
		nowMs:        nowMs,
		known:        &knownBrokers{members: map[knownBrokerKey]*knownBroker{}, changed: notify.NewSignal()},
		topics:       map[string]map[string]protocol.QueueData{},
		drained:      map[string]int64{},
		brokers:      map[string]*brokerGroup{},
		clusters:     map[string]map[string]struct{}{},
		live:         map[endpoint]*liveBroker{},
		filters:      map[endpoint][]string{},
		mappings:     map[string]map[string]*protocol.TopicQueueMapping{},
		markers:      map[string]struct{}{},
		minIDChanges: map[string]minIDChange{},
		minIDChanged: notify.NewSignal(),
	}
}

// setQueues stores a topic's queues on one broker name. The caller holds mu.
func (r *registry) setQueues(topic string, q protocol.QueueData) {
	byBroker := r.topics[topic]
	if byBroker == nil {
		byBroker = map[string]protocol.QueueData{}
		r.topics[topic] = byBroker
		if namespace.IsMarker(topic) {
			r.markers[topic] = struct{}{}
		}
	}
	if _, known := byBroker[q.BrokerName]; !known {
		r.pairs++
	}
	byBroker[q.BrokerName] = q
}

// dropQueues removes a topic's queues on one broker name. The caller holds mu.
func (r *registry) dropQueues(topic, brokerName string) {
	r.dropMapping(topic, brokerName)
	byBroker := r.topics[topic]
	if _, known := byBroker[brokerName]; known {
		delete(byBroker, brokerName)
		r.pairs--
	}
	if byBroker != nil && len(byBroker) == 0 {
		delete(r.topics, topic)
		delete(r.markers, topic)
	}
}

// remove unregisters one Broker process, and the topics of its broker name if it is the last member.
func (r *registry) remove(at endpoint, brokerName string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.brokers[brokerName]; g != nil && g.members[masterID].endpoint == at {
		delete(r.drained, brokerName) // a shutdown of the master undoes wipeWritePerm
	}
	r.removeLocked(at, brokerName, diagnostics.Stopped)
}

// removeLocked is remove for callers that hold mu. state is the Broker's new state in the list of known Brokers.
func (r *registry) removeLocked(at endpoint, brokerName, state string) {
	r.known.leave(brokerName, at.addr, state, r.nowMs())
	delete(r.live, at)
	delete(r.filters, at)
	g := r.brokers[brokerName]
	if g == nil {
		return
	}
	lowest := g.minID()
	maps.DeleteFunc(g.members, func(_ int64, m member) bool { return m.addr == at.addr })
	if len(g.members) > 0 {
		if g.actingMaster {
			r.queueMinIDChange(brokerName, lowest, at.addr, "")
		}
		return
	}
	delete(r.brokers, brokerName)
	// The members may have registered under different clusters.
	for cluster, names := range r.clusters {
		delete(names, brokerName)
		if len(names) == 0 {
			delete(r.clusters, cluster)
		}
	}
	left := absence{sinceMs: r.nowMs(), topics: map[string]bool{}}
	for topic, byBroker := range r.topics {
		if _, served := byBroker[brokerName]; served {
			left.topics[topic] = true
		}
		r.dropQueues(topic, brokerName)
	}
	r.known.groupLeft(knownBrokerKey{brokerName, at.addr}, left)
}

// visibleQueues returns queue data as clients see it: without write permission while the Broker is drained or a slave
// is the acting master. The caller holds mu.
func (r *registry) visibleQueues(q protocol.QueueData) protocol.QueueData {
	_, drained := r.drained[q.BrokerName]
	g := r.brokers[q.BrokerName]
	if drained || g != nil && g.actingMaster && g.minID() > masterID {
		q.Perm &^= protocol.PermWrite
	}
	return q
}

// dropPeer removes the Brokers that registered over a closed connection.
func (r *registry) dropPeer(peer remoting.Peer) []endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	var gone []endpoint
	for at, b := range r.live {
		if b.peer != nil && b.peer.ID() == peer.ID() {
			gone = append(gone, at)
		}
	}
	for _, at := range gone {
		r.removeLocked(at, r.live[at].name, diagnostics.Lost)
	}
	return gone
}

// expired is a Broker whose heartbeat has timed out.
type expired struct {
	endpoint
	silentMs int64
	peer     remoting.Peer
}

// expire removes and returns the Brokers whose heartbeat has timed out at nowMs.
func (r *registry) expire(nowMs int64) []expired {
	r.mu.Lock()
	defer r.mu.Unlock()
	var gone []expired
	for at, b := range r.live {
		// Subtract rather than add: the Broker chooses the timeout, so a sum could overflow.
		if silent := nowMs - b.lastMs; silent > b.expiryMs {
			gone = append(gone, expired{at, silent, b.peer})
		}
	}
	for _, e := range gone {
		r.removeLocked(e.endpoint, r.live[e.endpoint].name, diagnostics.Lost)
	}
	return gone
}

// touch records a heartbeat.
func (r *registry) touch(at endpoint, nowMs int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.live[at]; b != nil {
		b.lastMs = nowMs
	}
}

// version returns the data version that a broker last registered.
func (r *registry) version(at endpoint) (protocol.DataVersion, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if b := r.live[at]; b != nil {
		return b.version, true
	}
	return protocol.DataVersion{}, false
}

// sizes returns how many brokers and topics are known.
func (r *registry) sizes() (brokers, topics int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.live), len(r.topics)
}

// addrsFor returns the members' addresses to advertise to a client, by broker id.
func (g *brokerGroup) addrsFor(client requester) map[int64]string {
	addrs := make(map[int64]string, len(g.members))
	for id, m := range g.members {
		addrs[id] = m.addrFor(client)
	}
	return addrs
}

// brokerData returns a broker group in its wire form, for a client. The caller holds mu.
func (r *registry) brokerData(name string, client requester) protocol.BrokerData {
	g := r.brokers[name]
	return protocol.BrokerData{
		Cluster:            g.cluster,
		BrokerName:         name,
		BrokerAddrs:        g.addrsFor(client),
		EnableActingMaster: g.actingMaster,
		ZoneName:           g.zone,
	}
}

// clusterInfo returns all clusters and their brokers, for a client.
func (r *registry) clusterInfo(client requester) *protocol.ClusterInfo {
	r.mu.RLock()
	defer r.mu.RUnlock()
	info := &protocol.ClusterInfo{
		BrokerAddrTable:  make(map[string]protocol.BrokerData, len(r.brokers)),
		ClusterAddrTable: make(map[string][]string, len(r.clusters)),
	}
	for name := range r.brokers {
		info.BrokerAddrTable[name] = r.brokerData(name, client)
	}
	for cluster, names := range r.clusters {
		info.ClusterAddrTable[cluster] = slices.Sorted(maps.Keys(names))
	}
	return info
}
