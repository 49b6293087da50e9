// SPDX-License-Identifier: Apache-2.0

// kvstate.go: the route state in a cluster's NameServer KV config: the cluster's name and, for each route into it, the
// topic selector and the queue mappings. A running route rewrites any key that a NameServer has lost.

package replicator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/routestate"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// ErrContradiction is wrapped by errors in which the configuration conflicts with the clusters. Retrying does not help.
var ErrContradiction = errors.New("the route configuration conflicts with the clusters")

// topicSelector defines which topics a route copies.
type topicSelector struct {
	Topics  []string `json:"topics"`
	Exclude []string `json:"exclude"`
	Prefix  string   `json:"prefix"`

	Pending []string `json:"pending,omitempty"` // selected topics whose start offsets are not determined yet
	// set by a process with different topics, to test whether the owner is running
	Doubted bool `json:"doubted,omitempty"`
}

// configText formats the selector as it is written in the configuration file.
func (c *topicSelector) configText() string {
	text := "topics=" + strings.Join(c.Topics, ",")
	if len(c.Exclude) > 0 {
		text += " exclude=" + strings.Join(c.Exclude, ",")
	}
	return text
}

func (c *topicSelector) selects(topic string) bool {
	fits := func(pattern string) bool { return matches(pattern, topic) }
	return slices.ContainsFunc(c.Topics, fits) && !slices.ContainsFunc(c.Exclude, fits) && !slices.Contains(c.Pending, topic) && !reserved(topic)
}

func matches(pattern, topic string) bool {
	prefix, wildcard := strings.CutSuffix(pattern, "*")
	return topic == pattern || wildcard && strings.HasPrefix(topic, prefix)
}

func (r *Route) mappingKey(topic string) string { return routestate.PlanKey + r.cfg.From + ":" + topic }

// lostKey returns the KV key that counts a topic's messages that expired before they were copied. Operators delete it.
func (r *Route) lostKey(topic string) string {
	return diagnostics.RouteLostKey + r.cfg.From + ":" + topic
}

// queueMapping maps the source queues of a topic to target queues.
type queueMapping struct {
	Version int64  `json:"version"` // NameServers do not replicate to each other, so the highest version wins
	Target  string `json:"target"`  // the topic's name in the target
	Pairs   []pair `json:"pairs"`
}

// pair maps one source queue to a target queue. It does not change while both queues are in use, which preserves
// message order and lets a new process find the existing copies.
type pair struct {
	From  Queue    `json:"from"`
	To    Queue    `json:"to"` // the target queue; empty until one is assigned
	Begin position `json:"begin"`

	Former Queue `json:"former"` // the previous target queue, while it is closed for writes but still has readable copies
}

// byTarget groups the pairs by target queue. It includes target queues without a pair, because consumer groups need
// offsets there too.
func (p *queueMapping) byTarget(target layout) map[Queue][]pair {
	if len(p.Pairs) == 0 {
		return nil
	}
	pairs := map[Queue][]pair{}
	for _, q := range target.queues() {
		pairs[q] = nil
	}
	for _, qp := range p.Pairs {
		if qp.To.Broker != "" {
			pairs[qp.To] = append(pairs[qp.To], qp)
		}
	}
	return pairs
}

// kvState is a snapshot of the replication state in a cluster's NameServer KV config (namespace ROUTE).
type kvState struct {
	cluster *cluster
	tables  []nameServerTable // the key-value table of each NameServer that responded
}

type nameServerTable struct {
	addr string
	protocol.KVTable
}

// readKV reads the ROUTE namespace from all NameServers, and verifies the cluster name stored there.
func (c *cluster) readKV(ctx context.Context) (*kvState, error) {
	tables, errs := make([]nameServerTable, len(c.nameServers)), make([]error, len(c.nameServers))
	var wg sync.WaitGroup
	for i, addr := range c.nameServers {
		tables[i].addr = addr
		wg.Go(func() {
			errs[i] = c.callAt(ctx, addr,
				protocol.NewRequest(protocol.GetKVListByNamespace, &protocol.KVListHeader{Namespace: routestate.Namespace}), &tables[i].KVTable)
		})
	}
	wg.Wait()
	b := &kvState{cluster: c}
	for i, p := range tables {
		if name := p.Table[routestate.NameKey]; name != "" && name != c.name {
			return nil, fmt.Errorf("%w: %s=%s, but the cluster at %s is called %s", ErrContradiction, c.key, c.name, p.addr, name)
		}
		if errs[i] == nil || rpc.Rejected(errs[i], protocol.QueryNotFound) {
			b.tables = append(b.tables, p)
		}
	}
	if len(b.tables) == 0 {
		return nil, errs[0]
	}
	return b, nil
}

func (b *kvState) get(key string) string {
	for _, p := range b.tables {
		if value := p.Table[key]; value != "" {
			return value
		}
	}
	return ""
}

// suffixes returns the sorted keys that start with prefix, with the prefix removed.
func (b *kvState) suffixes(prefix string) (suffixes []string) {
	for _, p := range b.tables {
		for key := range p.Table {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				suffixes = append(suffixes, rest)
			}
		}
	}
	slices.Sort(suffixes)
	return slices.Compact(suffixes)
}

// selector returns the topic selector with which the route from the given cluster last ran.
func (b *kvState) selector(from string) (c topicSelector, known bool) {
	err := fastjson.Unmarshal([]byte(b.get(routestate.ChoiceKey+from)), &c)
	return c, err == nil && len(c.Topics) > 0
}

// mapping returns the newest queue mapping of a topic, with version 0 if there is none.
func (b *kvState) mapping(from, topic string) (newest queueMapping) {
	for _, p := range b.tables {
		var read queueMapping
		if fastjson.Unmarshal([]byte(p.Table[routestate.PlanKey+from+":"+topic]), &read) == nil && read.Version > newest.Version {
			newest = read
		}
	}
	return newest
}

// put writes a key to each NameServer that had a different value. An empty value deletes the key.
func (b *kvState) put(ctx context.Context, key, value string) error {
	req := protocol.NewRequest(protocol.PutKVConfig, &protocol.PutKVConfigHeader{Namespace: routestate.Namespace, Key: key, Value: value})
	if value == "" {
		req = protocol.NewRequest(protocol.DeleteKVConfig, &protocol.DeleteKVConfigHeader{Namespace: routestate.Namespace, Key: key})
	}
	for _, p := range b.tables {
		if p.Table[key] != value {
			if err := b.cluster.callAt(ctx, p.addr, req, nil); err != nil {
				return fmt.Errorf("the key %s of %s cannot be written: %w", key, routestate.Namespace, err)
			}
		}
	}
	return nil
}

func (b *kvState) putJSON(ctx context.Context, key string, value any) error {
	text, err := fastjson.Marshal(value)
	if err != nil {
		return err
	}
	return b.put(ctx, key, string(text))
}
