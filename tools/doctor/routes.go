// SPDX-License-Identifier: Apache-2.0

// routes.go: findings about cross-cluster replication. Lag is reported in the source cluster, errors in the target.

package doctor

import (
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/routestate"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// Incoming is a topic that is replicated into this cluster from the cluster From.
type Incoming struct {
	From, Topic string
	Trouble     string // the last replication error that was reported, or empty
}

func (l *collector) readRoutes() {
	l.Region, l.Incoming = l.prev.Region, l.prev.Incoming
	if l.NamesErr != nil {
		return
	}
	kv, err := adminclient.Decode[protocol.KVTable](l.CallNameServer(adminclient.Request(protocol.GetKVListByNamespace,
		protocol.KVListHeader{Namespace: routestate.Namespace})))
	if err != nil {
		return // normal for a cluster without cross-cluster replication
	}
	topics := map[string]bool{}
	for key := range kv.Table {
		for _, prefix := range []string{routestate.PlanKey, routestate.TroubleKey} {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				topics[rest] = true
			}
		}
	}
	l.Region, l.Incoming, l.routeCounters = kv.Table[routestate.NameKey], nil, routeCounters(kv.Table)
	for _, rest := range slices.Sorted(maps.Keys(topics)) {
		from, topic, _ := strings.Cut(rest, ":")
		l.Incoming = append(l.Incoming, Incoming{from, topic, kv.Table[routestate.TroubleKey+rest]})
	}
}

// RouteTo returns the target cluster if cross-cluster replication uses g to read this cluster, and otherwise "".
func (s *Snapshot) RouteTo(g *Group) string {
	if to, ok := strings.CutPrefix(g.Name, routestate.GroupPrefix+s.Region+"_"); ok && s.Region != "" {
		return to
	}
	return ""
}

func routeBehind(s *Snapshot, g *Group) *Finding {
	if s.RouteTo(g) == "" || g.Oldest < s.limits.MessageAge {
		return nil
	}
	return &Finding{
		Level: Critical, What: i18n.T("{1} not yet replicated to {2}", g.Lag, s.RouteTo(g)), Evidence: g.lagEvidence(), Page: "routes",
		Remedy: i18n.T("Check that the route is running, and the output of rocketd route status."), Command: i18n.Command("consumerProgress", "-g", g.Name),
	}
}

func routeErrors(s *Snapshot) *Finding {
	failing := slices.DeleteFunc(slices.Clone(s.Incoming), func(in Incoming) bool { return in.Trouble == "" })
	if len(failing) == 0 {
		return nil
	}
	first := failing[0]
	return &Finding{
		Level: Critical, Subject: s.Region, Page: "routes",
		What:     i18n.T("inbound routes report errors for {1} {1|topic|topics}", len(failing)),
		Evidence: i18n.T("{1} from {2}: {3}", first.Topic, first.From, first.Trouble), Remedy: i18n.T("Fix the cause; the route resumes automatically."),
	}
}
