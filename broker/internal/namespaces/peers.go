// SPDX-License-Identifier: Apache-2.0

// peers.go: what a master takes over from the other masters of its cluster, so that all agree on declarations and owners.

package namespaces

import (
	"cmp"
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/run"
	"rocketd/internal/model/namespace"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// queryTimeout limits how long the first use of a name waits for other servers. Producers give up after 3 s.
	queryTimeout = time.Second
	// removalTime is how long a master does not learn a marker topic that it has removed, because other masters and NameServers may
	// still have it.
	removalTime = 10 * time.Minute
)

// query is the body of GET_NAMESPACES from another master. The response is a recordTable.
type query struct {
	Names     []string `json:"names"`
	Namespace string   `json:"namespace"`
}

// peerView is what the other masters know about a namespace and some names.
type peerView struct {
	markers []string
	tables  []recordTable
	// notUpgraded says that a master runs a release without owners, on which any name may exist.
	notUpgraded bool
}

// useOf returns the record that a name gets here at its first use by ns.
func (v peerView) useOf(res resource, ns string) *use {
	next := &use{Preexisting: v.notUpgraded}
	for _, table := range v.tables {
		if u := table.Records[res.name].of(res.kind); u != nil {
			next.Preexisting = next.Preexisting || u.Preexisting
			if next.Owner != ns { // two masters may have had different first users at the same moment
				next.Owner = cmp.Or(u.Owner, next.Owner)
			}
		}
	}
	if next.Owner == "" && !next.Preexisting {
		next.Owner = ns
	}
	return next
}

// queryMasters leaves out the masters that do not respond. Each master keeps namespaces apart even if their owners differ.
func (r *Registry) queryMasters(ctx context.Context, ns string, names []resource) (view peerView) {
	ctx, cancel := clockwork.WithTimeout(ctx, r.deps.Clock, queryTimeout)
	defer cancel()
	addrs, _ := r.deps.OtherMasters(ctx) // the registrar logs unreachable NameServers
	q := query{Namespace: ns}
	for _, res := range names {
		q.Names = append(q.Names, res.name)
	}
	body, _ := fastjson.Marshal(q) // strings cannot fail
	view.tables = make([]recordTable, len(addrs))
	errs := make([]error, len(addrs))
	g := run.NewGroup(ctx)
	for i, addr := range addrs {
		g.Go(0, "namespace query", func(context.Context) error {
			req := protocol.NewRequest[protocol.Empty](protocol.GetNamespaces, nil)
			req.Body = body
			resp, err := r.deps.Call(ctx, addr, req)
			if err == nil {
				view.tables[i], err = parseRecords(resp.Body)
			}
			errs[i] = err
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	for i, err := range errs {
		view.markers = append(view.markers, view.tables[i].Markers...)
		if rpc.Rejected(err, protocol.RequestCodeNotSupported) {
			view.notUpgraded = true
		} else if err != nil {
			r.warnings.Warn().Err(err).Str("master", addrs[i]).Str("namespace", ns).
				Msg("failed to query another master for the owner of a topic or group; the two masters may give it to different namespaces")
		}
	}
	return view
}

func (r *Registry) serveQuery(c *remoting.Call) error {
	var q query
	if err := rpc.DecodeBody(c.Request(), &q); err != nil {
		return err
	}
	table := recordTable{Records: map[string]*record{}}
	for _, name := range q.Names {
		if rec, ok := r.records.Get(name); ok {
			table.Records[name] = rec
		}
	}
	if r.isDeclared(q.Namespace) {
		table.Markers = []string{markerName(q.Namespace, r.isAdopted(q.Namespace))}
	}
	return c.SetJSONBody(table)
}

// Learn makes a master take over the declarations that other masters have, given as the names of their marker topics.
func (r *Registry) Learn(markers []string) error {
	if len(markers) == 0 || r.deps.CheckMaster() != nil {
		return nil //nolint:nilerr // only a master learns, and slaves replicate its markers
	}
	for _, marker := range markers {
		if err := r.learn(marker); err != nil {
			return err
		}
	}
	return nil
}

// learn cannot reject a declaration that hides messages, because the NameServers already route to the stored names.
func (r *Registry) learn(marker string) error {
	ns, adopted := namespace.ParseMarker(marker)
	isNews := func() bool {
		return ns != "" && !r.Qualifies(ns) && (!adopted || !r.isAdopted(ns)) && !r.wasJustRemoved(marker)
	}
	if !isNews() {
		return nil
	}
	if !adopted {
		if _, _, err := r.copySettings(ns, false); err != nil {
			return err
		}
	}
	var err error
	r.mu.Lock()
	news := isNews()
	if news {
		err = r.setMarker(ns, marker)
	}
	r.mu.Unlock()
	if !news || err != nil {
		return err
	}
	r.deps.Log.Info().Str("namespace", ns).Bool("adopted", adopted).Msg("this master has taken over the declaration of a namespace from its cluster")
	r.deps.TopicsChanged()
	if adopted {
		return nil
	}
	if left := r.backlogOf(ns, false); !left.isEmpty() {
		r.deps.Log.Warn().Str("namespace", ns).Stringer("backlog", left).
			Msg("the declaration of a namespace hides messages under plain names from its clients; consume them with a client that has no namespace")
	}
	return nil
}

func (r *Registry) wasJustRemoved(marker string) bool {
	rec, ok := r.records.Get(marker)
	return ok && r.deps.Clock.Since(time.UnixMilli(rec.TimeMs)) < removalTime
}
