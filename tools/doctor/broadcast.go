// SPDX-License-Identifier: Apache-2.0

// broadcast.go: the gRPC clients of groups with consume.mode=broadcast, whose offsets the Brokers keep.

package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rocketd/tools/i18n"
)

// maxDescribedClients limits the clients in a sentence. The console lists all.
const maxDescribedClients = 20

// BroadcastClient is the progress of one client in one topic, summed over the masters.
type BroadcastClient struct {
	ID, Topic    string
	Connected    bool
	Lag, Unacked int64
	Oldest       time.Duration
	Stalled      bool // it is connected, and Oldest has reached the MessageAge threshold
}

func (s *Snapshot) findBroadcastClients() {
	type key struct{ group, id, topic string }
	sums := map[key]BroadcastClient{}
	for _, b := range s.reportingBrokers() {
		for _, reported := range b.report.BroadcastClients {
			k := key{reported.Group, reported.ClientID, reported.Topic}
			c := sums[k]
			c.ID, c.Topic, c.Connected = k.id, k.topic, c.Connected || reported.Connected
			c.Lag, c.Unacked, c.Oldest = c.Lag+reported.Lag, c.Unacked+reported.Unacked, max(c.Oldest, millis(reported.OldestMs))
			c.Stalled = c.Connected && c.Oldest >= s.limits.MessageAge
			sums[k] = c
		}
	}
	left := func(c BroadcastClient) int {
		if c.Connected {
			return 0
		}
		return 1
	}
	for _, k := range slices.SortedFunc(maps.Keys(sums), func(a, b key) int {
		return cmp.Or(cmp.Compare(left(sums[a]), left(sums[b])), cmp.Compare(sums[b].Lag, sums[a].Lag), cmp.Compare(a.id, b.id), cmp.Compare(a.topic, b.topic))
	}) {
		if g := s.groups[k.group]; g != nil {
			g.Clients = append(g.Clients, sums[k])
		}
	}
}

// storesOwnOffsets reports whether a group broadcasts to remoting consumers, whose lag no Broker reports.
func (g *Group) storesOwnOffsets() bool { return g.Broadcasts() && len(g.Clients) == 0 }

// ClientLag returns the highest lag of a connected broadcast client in a topic.
func (g *Group) ClientLag() int64 {
	if len(g.Clients) == 0 || !g.Clients[0].Connected {
		return 0
	}
	return g.Clients[0].Lag
}

func (g *Group) describeClients() (text i18n.Phrase) {
	connected := where(g.Clients, func(c BroadcastClient) bool { return c.Connected })
	text = i18n.T("Each client gets every message.")
	for _, c := range connected[:min(len(connected), maxDescribedClients)] {
		text = join(text, i18n.T("{1} has a lag of {2} in {3}.", c.ID, c.Lag, c.Topic))
	}
	if len(connected) > maxDescribedClients {
		text = join(text, i18n.T("The others have no higher lag; the console lists them."))
	}
	return text
}

func clientsStalled(g *Group) *Finding {
	stalled := where(g.Clients, func(c BroadcastClient) bool { return c.Stalled })
	if len(stalled) == 0 {
		return nil
	}
	c := stalled[0]
	f := &Finding{
		Level: Warning, cause: "broadcast", What: i18n.T("a broadcasting consumer is stalled"),
		Evidence: i18n.T("{1} has a lag of {2} in {3}, of which {4} are delivered and not acknowledged. The oldest message has waited for {5}.",
			c.ID, c.Lag, c.Topic, c.Unacked, c.Oldest),
		Remedy: i18n.T("Check that client's log and listener. It does not delay the other clients."),
	}
	if len(stalled) > 1 {
		f.Evidence = join(f.Evidence, i18n.T("Also stalled: {1}", namesWhere(stalled[1:], func(c BroadcastClient) (string, bool) { return c.ID, true })))
	}
	return f
}
