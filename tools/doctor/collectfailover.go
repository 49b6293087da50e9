// SPDX-License-Identifier: Apache-2.0

// collectfailover.go: queries the controllers that the Brokers name, and the state of each replica group that elects its
// master.

package doctor

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// maxControllerAddrs limits the addresses that are taken from one controllerAddr or one list of peers.
const maxControllerAddrs = 16

// Controller is a quorum of controllers.
type Controller struct {
	Name    string // the quorum's name; empty if no member has responded
	Members []*ControllerMember
	Leader  *ControllerMember // nil if no member responds as the leader

	peers     string // the members as they list each other, which identifies the quorum
	groups    []string
	groupsErr error
}

// ControllerMember is one member of a Controller.
type ControllerMember struct {
	Addr string
	Err  error // why the member could not be queried

	errSince   time.Time // since when the member has been down; zero if unknown
	info       protocol.ControllerMetadata
	rejections *[]diagnostics.Rejection // a pointer keeps the type comparable
}

// ReplicaGroup is the election state of the Brokers with one broker name.
type ReplicaGroup struct {
	Name string
	protocol.SyncState
	Recovering bool // the controller does not know the SyncStateSet, so there is no failover

	controller *Controller // nil if the Brokers elect their master themselves
	unknown    bool        // the controller has no record of the group
}

// syncStates is protocol.SyncStates with the member that rocketd's controller adds.
type syncStates struct {
	Table map[string]struct {
		protocol.SyncState
		Recovering bool `json:"recovering"`
	} `json:"replicasInfoTable"`
}

func (b *Broker) hasKey(key string) bool { return strings.EqualFold(b.Config[key], "true") }

func (l *collector) queryFailover() {
	l.findControllers()
	for _, c := range l.Controllers {
		l.queryControlledGroups(c)
	}
	masters := slices.DeleteFunc(l.AllServing(), func(b *Broker) bool {
		return b.Err != nil || b.ID != adminclient.MasterID || b.Config["electionVoters"] == ""
	})
	states := make([]*syncStates, len(masters))
	adminclient.Each(masters, func(i int, b *Broker) {
		states[i], _ = l.querySyncStates(b.Addr, []string{b.Name}) // it fails during a failover; no rule depends on it
	})
	for i, b := range masters {
		if states[i] != nil && states[i].Table[b.Name].MasterAddr != "" {
			l.ReplicaGroups = append(l.ReplicaGroups, &ReplicaGroup{Name: b.Name, SyncState: states[i].Table[b.Name].SyncState})
		}
	}
	slices.SortFunc(l.ReplicaGroups, func(a, b *ReplicaGroup) int { return cmp.Compare(a.Name, b.Name) })
}

// findControllers queries each distinct controllerAddr. Different values can lead to the same quorum.
func (l *collector) findControllers() {
	groups := map[string][]string{}
	for _, b := range l.AllServing() {
		if addrs := b.Config["controllerAddr"]; b.Err == nil && b.hasKey("enableControllerMode") && addrs != "" {
			groups[addrs] = append(groups[addrs], b.Name)
		}
	}
	for _, addrs := range slices.Sorted(maps.Keys(groups)) {
		c := l.queryController(addrs)
		if i := slices.IndexFunc(l.Controllers, func(known *Controller) bool { return c.peers != "" && known.peers == c.peers }); i >= 0 {
			c = l.Controllers[i]
		} else {
			l.Controllers = append(l.Controllers, c)
		}
		c.groups = append(c.groups, groups[addrs]...)
	}
}

// queryController finds the members of a quorum. controllerAddr may list only some, or one name for all of them.
func (l *collector) queryController(controllerAddr string) *Controller {
	seeds := l.queryMembers(controllerAddr, nil)
	c := &Controller{Members: seeds}
	if i := slices.IndexFunc(seeds, func(m *ControllerMember) bool { return m.Err == nil }); i >= 0 {
		c.Name, c.peers = seeds[i].info.Group, seeds[i].info.Peers
		if strings.Contains(strings.Trim(c.peers, ";"), ";") {
			c.Members = l.queryMembers(c.peers, seeds)
		} else { // a sole member often lists itself under a loopback address
			c.Members = seeds[i : i+1]
		}
	}
	for _, m := range c.Members {
		if m.Err == nil && m.info.IsLeader {
			c.Leader = m
		}
	}
	return c
}

// queryMembers queries the addresses of a list, whose entries are host:port or id:host:port, unless they are in known.
func (l *collector) queryMembers(list string, known []*ControllerMember) (members []*ControllerMember) {
	for addr := range strings.SplitSeq(list, ";") {
		addr = strings.TrimSpace(addr)
		if _, _, err := net.SplitHostPort(addr); err != nil {
			_, addr, _ = strings.Cut(addr, ":")
		}
		if addr != "" && len(members) < maxControllerAddrs && memberAt(members, addr) == nil {
			members = append(members, cmp.Or(memberAt(known, addr), &ControllerMember{Addr: addr}))
		}
	}
	adminclient.Each(members, func(_ int, m *ControllerMember) {
		if slices.Contains(known, m) {
			return
		}
		resp, err := l.CallServer(m.Addr, withReport(protocol.ControllerGetMetadataInfo))
		if m.Err = err; err == nil {
			m.Err = protocol.CodecOf[protocol.ControllerMetadata]("rmq").Decode(resp.Fields, &m.info)
			_ = fastjson.Unmarshal(resp.Body, &m.rejections) // a Java controller sends no body
		}
		for _, c := range l.prev.Controllers {
			if old := memberAt(c.Members, m.Addr); old != nil && m.Err != nil {
				if m.errSince = old.errSince; old.Err == nil {
					m.errSince = l.At
				}
			}
		}
	})
	return members
}

func memberAt(members []*ControllerMember, addr string) *ControllerMember {
	if i := slices.IndexFunc(members, func(m *ControllerMember) bool { return m.Addr == addr }); i >= 0 {
		return members[i]
	}
	return nil
}

func (l *collector) queryControlledGroups(c *Controller) {
	if c.Leader == nil {
		return
	}
	states, err := l.querySyncStates(c.Leader.Addr, c.groups)
	if c.groupsErr = err; err != nil {
		return
	}
	for _, name := range c.groups {
		state, known := states.Table[name]
		l.ReplicaGroups = append(l.ReplicaGroups, &ReplicaGroup{name, state.SyncState, state.Recovering || !known, c, !known})
	}
}

func (l *collector) querySyncStates(addr string, names []string) (states *syncStates, err error) {
	req := adminclient.Request(protocol.ControllerGetSyncStateData, protocol.Empty{})
	if req.Body, err = fastjson.Marshal(names); err != nil {
		return nil, err
	}
	return adminclient.Decode[syncStates](l.CallServer(addr, req))
}
