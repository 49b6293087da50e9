// SPDX-License-Identifier: Apache-2.0

// Package workload has the simulator's clients. They speak only the wire protocol, find the Brokers through the
// NameServers, react to responses as the official clients do, and record what they see in a history.
package workload

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// DialFunc opens a connection from a client's host.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Env is what the clients know about the cluster.
type Env struct {
	History     *history.History
	NameServers []string
	Controllers []string // in controller mode
	Proxy       string   // the gRPC address, if a workload needs it
	Relay       string   // the remoting address of that Proxy
	Cluster     string   // brokerClusterName
	Brokers     []string // the brokerName of each replica group
	// LocalProxies are the Proxies in the Brokers' processes, if a workload needs them.
	LocalProxies []Endpoint
	// RemoteNameServer belongs to a second cluster, if a workload needs one.
	RemoteNameServer string
	// RemoteProxy is the gRPC address of that cluster.
	RemoteProxy string
	// Choices has the libraries and paths, by workload.
	Choices map[string]Choice
	// Defaults says that the libraries keep their defaults for WAIT, retries and start positions.
	Defaults bool
	// Credentials sign the requests, unless they are empty.
	Credentials remoting.Credentials

	// Dial returns the dialer of the named client.
	Dial func(client string) DialFunc
	// Rand returns a new random stream that depends only on the seed and the name.
	Rand func(name string) *rand.Rand
	// Now is the clients' wall clock. They wait with package time.
	Now func() time.Time
	// OnRecord is called for each successful send, pull and pop.
	OnRecord func(Record)
	// Freed returns the messages of a queue that retention has deleted from a full disk. It may be nil.
	Freed func(history.Queue) []*message.Message
}

// Workload is a set of clients with their own topics and groups. Workloads combine freely.
type Workload struct {
	Name  string
	Keys  map[string]string // the Broker's configuration keys that it needs
	Route bool              // it needs Env.RemoteNameServer, and a process for each of Routes
	Heavy bool              // it sends thousands of messages
	// Archive says that it reads messages after retention has deleted their commit log files.
	Archive bool

	keysOptional bool // it also runs without its Keys
	start        func(*load)
}

// NeedsKeys reports whether the workload cannot run on Brokers with the default configuration.
func (w Workload) NeedsKeys() bool { return w.Archive || (len(w.Keys) > 0 && !w.keysOptional) }

var (
	recallKeys = map[string]string{"recallMessageEnable": "true"}
	lightKeys  = map[string]string{"enableLmq": "true", "enableMultiDispatch": "true"}
)

var workloads = []Workload{
	{Name: "plain", start: plain},
	{Name: "batch", start: batch},
	{Name: "dedup", start: dedup},
	{Name: "filter", start: filter, Keys: map[string]string{"enablePropertyFilter": "true"}},
	{Name: "delay", start: delay},
	{Name: "delay-steady", start: delaySteady, Heavy: true},
	{Name: "scheduled", start: scheduled},
	{Name: "recall", start: recall, Keys: recallKeys},
	{Name: "recall-backlog", start: recallBacklog, Keys: recallKeys, Heavy: true},
	{Name: "transaction", start: transaction},
	{Name: "transaction-slow", start: slowTransaction},
	{Name: Undecided, start: undecidedTransaction, Keys: map[string]string{"transactionCheckInterval": "500", "transactionTimeOut": "500"}},
	{Name: "retry", start: retry},
	{Name: Redrive, start: redrive},
	{Name: "own-offsets", start: ownOffsets},
	{Name: "late-restart", start: lateRestart},
	{Name: "light-queue", start: lightQueue, Keys: lightKeys},
	{Name: "broadcast", start: broadcast},
	{Name: GRPCBroadcast, start: grpcBroadcast},
	{Name: "rebalance", start: rebalance},
	{Name: "resubscribe", start: resubscribe, Keys: resubscribeKeys, keysOptional: true},
	{Name: "lock", start: lock},
	{Name: "pop", start: pop},
	{Name: "pop-latest", start: popLatest, Keys: map[string]string{"accessMessageInMemoryMaxRatio": "0"}}, // no queue is young
	{Name: "pop-ordered", start: popOrdered},
	{Name: KeyOrder, start: keyOrder},
	{Name: "lite", start: lite, Keys: lightKeys},
	{Name: "reset", start: reset},
	{Name: "recreate", start: recreate},
	{Name: "recreate-pending", start: recreatePending},
	{Name: "auto-create", start: autoCreate},
	{Name: "namespaces", start: namespaces},
	{Name: "archive", start: archiveReserved, Archive: true},
	{Name: "archive-unconsumed", start: archiveUnconsumed, Archive: true, Keys: map[string]string{"archiveUnconsumedTime": ArchiveHours}},
	{Name: history.Canary, start: canary},
	{Name: Lagging, start: lagging},
	{Name: "admin", start: admin},
	{Name: "mqadmin", start: mqadmin},
	{Name: "grpc", start: pop},
	{Name: "grpc-local", start: pop},
	{Name: "proxy-remoting", start: proxyRemoting},
	{Name: "bodies", start: bodies},
	{Name: "invalid", start: invalid},
	{Name: aclWorkload, start: acl, Keys: aclKeys},
	{Name: routeWorkload, start: crossCluster, Route: true},
}

// For returns the workloads that a mode supports.
func For(mode history.Mode) []Workload {
	return slices.DeleteFunc(slices.Clone(workloads), func(w Workload) bool { return mode == history.DLedger && w.Keys["enableLmq"] != "" })
}
