// SPDX-License-Identifier: Apache-2.0

// namespaces.go: the declared namespaces and the owners of plain names, as the masters report them. Java has no counterpart.

package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/errgroup"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/namespace"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	// namespacesTTL is how long the Proxy uses its copy before a call waits for a new one.
	namespacesTTL = time.Second
	// namespacesTimeout limits how long a master that hangs delays the others' changes, and a client's first call.
	namespacesTimeout = time.Second
	// rejectedQueryPause applies to a Broker without namespaces, which logs each attempt, until it restarts.
	rejectedQueryPause  = diagnostics.KeepRejections + time.Minute
	maxNamespaceQueries = 16 // masters that are queried concurrently
)

// Namespaces is an immutable union of the masters' tables. A master that lacks a declaration has not been told yet.
type Namespaces struct {
	qualified, adopted map[string]bool
	owners             map[plainName]string
	tables             []*namespace.VersionedTable // from which it was built
}

type plainName struct {
	kind protocol.Resource
	name string
}

// Qualifies reports whether ns has its own stored names.
func (n *Namespaces) Qualifies(ns string) bool { return n.qualified[ns] }

// OwnerOf returns the namespace that owns a topic or group with a plain name, if any.
func (n *Namespaces) OwnerOf(kind protocol.Resource, name string) (ns string, adopted bool) {
	ns = n.owners[plainName{kind, name}]
	return ns, n.adopted[ns]
}

func (n *Namespaces) add(info *protocol.NamespaceInfo) {
	if info.Adopted {
		n.adopted[info.Name] = true
	} else if info.Declared {
		n.qualified[info.Name] = true
	}
	for _, topic := range info.Topics {
		n.owners[plainName{protocol.ResourceTopic, topic}] = info.Name
	}
	for _, group := range info.Groups {
		n.owners[plainName{protocol.ResourceGroup, group}] = info.Name
	}
}

// namespaceCache is the state of Cluster.Namespaces.
type namespaceCache struct {
	loads   *loadingCache[*Namespaces]
	latest  atomic.Pointer[Namespaces]
	masters map[string]*masterNamespaces // by Broker name; only the load in progress uses it
}

// masterNamespaces is the last table of a replica group, which stays in effect while its master is down.
type masterNamespaces struct {
	table  *namespace.VersionedTable // nil until a master has responded
	readOn uint64                    // the connection on which the version of table is valid

	rejectedOn uint64 // the connection on which the master has rejected the query
	rejectedAt time.Time
}

// Namespaces returns a recent copy. It queries the masters on demand, which for a Proxy with ACL is at each poll of the accounts.
// A master sends its table only if that has changed.
func (cl *Cluster) Namespaces(ctx context.Context) (*Namespaces, error) {
	return cl.namespaces.loads.get(ctx, "", cl.fetchNamespaces)
}

// ExpireNamespaces makes the next call of Namespaces query the masters.
func (cl *Cluster) ExpireNamespaces() { cl.namespaces.loads.invalidate("") }

// OwnerOf is Namespaces.OwnerOf for the last copy, however old. It never waits.
func (cl *Cluster) OwnerOf(kind protocol.Resource, name string) (ns string, adopted bool) {
	if latest := cl.namespaces.latest.Load(); latest != nil {
		return latest.OwnerOf(kind, name)
	}
	return "", false
}

// fetchNamespaces fails if no master has ever responded.
func (cl *Cluster) fetchNamespaces(ctx context.Context) (*Namespaces, error) {
	brokers, err := cl.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	names, masters := slices.Sorted(maps.Keys(brokers)), map[string]*masterNamespaces{}
	errs := make([]error, len(names))
	var queries errgroup.Group
	queries.SetLimit(maxNamespaceQueries)
	for i, name := range names {
		m := cmp.Or(cl.namespaces.masters[name], new(masterNamespaces))
		masters[name] = m
		queries.Go(func() error {
			errs[i] = cl.queryNamespaces(ctx, name, brokers[name], m)
			return nil
		})
	}
	_ = queries.Wait() // the errors are in errs
	cl.namespaces.masters = masters
	var tables []*namespace.VersionedTable
	for _, name := range names {
		if table := masters[name].table; table != nil {
			tables = append(tables, table)
		}
	}
	if len(tables) == 0 {
		return nil, cmp.Or(errors.Join(errs...), errors.New("no Broker is registered with the NameServers"))
	}
	if latest := cl.namespaces.latest.Load(); latest != nil && slices.Equal(latest.tables, tables) {
		return latest, nil
	}
	all := &Namespaces{map[string]bool{}, map[string]bool{}, map[plainName]string{}, tables}
	for _, table := range tables {
		for i := range table.Namespaces {
			all.add(&table.Namespaces[i])
		}
	}
	cl.namespaces.latest.Store(all)
	return all, nil
}

// queryNamespaces updates m from the master of a Broker name.
func (cl *Cluster) queryNamespaces(ctx context.Context, broker string, data protocol.BrokerData, m *masterNamespaces) error {
	ctx, cancel := clockwork.WithTimeout(ctx, wall, namespacesTimeout)
	defer cancel()
	addr, err := masterAddr(broker, data)
	if err != nil {
		return err
	}
	conn, err := cl.ConnID(ctx, addr)
	if err != nil || (conn == m.rejectedOn && wall.Since(m.rejectedAt) < rejectedQueryPause) {
		return err
	}
	req, version := protocol.NewRequest[protocol.Empty](protocol.GetNamespaces, nil), "none"
	if m.table != nil && conn == m.readOn {
		version = m.table.Version
	}
	req.SetField(namespace.VersionField, version)
	body, err := cl.Call(ctx, addr, req)
	switch {
	case err == nil && len(body) == 0: // unchanged
	case err == nil:
		table := new(namespace.VersionedTable)
		if err := fastjson.Unmarshal(body, table); err != nil {
			return err
		}
		m.table, m.readOn = table, conn
	case rpc.Rejected(err, protocol.RequestCodeNotSupported):
		m.table, m.rejectedOn, m.rejectedAt = new(namespace.VersionedTable), conn, wall.Now()
	case rpc.Rejected(err, protocol.NoPermission): // Brokers with ACL also deny the requests that they do not know
		m.table, m.rejectedOn, m.rejectedAt = cmp.Or(m.table, new(namespace.VersionedTable)), conn, wall.Now()
		cl.cfg.Log.Warn().Err(err).Str("broker", broker).
			Msg("the Proxy may not read a master's namespaces, so its gRPC clients cannot use declared ones: give it the credentials of a Super user")
	default:
		return err
	}
	return nil
}
