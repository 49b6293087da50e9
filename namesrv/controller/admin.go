// SPDX-License-Identifier: Apache-2.0

// admin.go: the requests of admin tools: the leader's address, SyncStateSets, removal of Brokers, and the
// configuration.

package controller

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// metadata is protocol.ControllerMetadata without the fields that Java omits when there is no leader.
type metadata struct {
	Group      string `rmq:"group,omitempty"`
	LeaderID   string `rmq:"controllerLeaderId,omitempty"`
	LeaderAddr string `rmq:"controllerLeaderAddress,omitempty"`
	IsLeader   bool   `rmq:"isLeader"`
	Peers      string `rmq:"peers"`
}

func (s *Server) metadata(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*metadata, error) {
	if _, wanted := c.Request().Field(diagnostics.Field); wanted {
		if err := c.SetJSONBody(s.rejections.ReportTo(c.User())); err != nil {
			return nil, err
		}
	}
	leader := ""
	if r := s.machine.raft.Load(); r != nil {
		_, id := r.LeaderWithID()
		leader = string(id)
	}
	resp := &metadata{Group: s.quorum.name}
	for _, m := range s.members() {
		if !s.quorum.jRaft {
			resp.Peers += m.id + ":"
		}
		resp.Peers += m.addr + ";"
		if leader == strconv.FormatInt(m.raftID, 10) {
			resp.LeaderID, resp.LeaderAddr, resp.IsLeader = m.id, m.addr, m.id == s.quorum.self.id
		}
	}
	return resp, nil
}

// syncState is protocol.SyncState without the members that Java omits when there is no master.
type syncState struct {
	InSync      []protocol.ReplicaIdentity `json:"inSyncReplicas"`
	MasterAddr  string                     `json:"masterAddress,omitempty"`
	Master      int64                      `json:"masterBrokerId,omitempty"`
	MasterEpoch int32                      `json:"masterEpoch"`
	NotInSync   []protocol.ReplicaIdentity `json:"notInSyncReplicas"`
	SetEpoch    int32                      `json:"syncStateSetEpoch"`
	Recovering  bool                       `json:"recovering,omitempty"` // rocketd only, for the console and doctor
}

func (s *Server) syncStateData(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	var names []string
	if err := rpc.DecodeBody(c.Request(), &names); err != nil {
		return nil, err
	}
	if err := s.machine.confirmLeader(); err != nil {
		return nil, err
	}
	current, table := s.machine.state.Load(), map[string]syncState{}
	if current.version == 0 {
		return nil, errNotLeader
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		g := current.groups[name]
		if g == nil {
			continue
		}
		live := s.live.of(g, s.clock.Now())
		row := syncState{[]protocol.ReplicaIdentity{}, g.Replicas[g.Master].Addr, g.Master, g.MasterEpoch, []protocol.ReplicaIdentity{}, g.SetEpoch, g.Recovering}
		inSync := g.reportedSet(live)
		for _, id := range g.ids() {
			list := &row.NotInSync
			if slices.Contains(inSync, id) {
				list = &row.InSync
			}
			*list = append(*list, protocol.ReplicaIdentity{Alive: live[id].alive, BrokerAddr: g.Replicas[id].Addr, BrokerID: id, BrokerName: name})
		}
		table[name] = row
	}
	return nil, c.SetJSONBody(map[string]any{"replicasInfoTable": table})
}

func (s *Server) cleanBrokerData(_ context.Context, _ *remoting.Call, h *protocol.CleanBrokerDataHeader) (*protocol.Empty, error) {
	const rejected = protocol.ControllerInvalidCleanBrokerMetadata
	var ids []int64
	for _, text := range splitList(h.BrokerIDs, ";") {
		id, err := strconv.ParseInt(text, 10, 64)
		if err != nil || len(ids) == maxBrokersPerGroup {
			return nil, protocol.Errorf(rejected, "Please set the option <brokerControllerIdsToClean> according to the format: up to %d ids, as in 1;2;3", maxBrokersPerGroup)
		}
		ids = append(ids, id)
	}
	if len(ids) == 0 && strings.TrimSpace(h.BrokerIDs) != "" {
		return nil, protocol.Errorf(rejected, "Please set the option <brokerControllerIdsToClean> according to the format: it has no id")
	}
	return nil, s.decide(h.BrokerName, func(d *decision) error {
		alive := func(id int64) bool { return d.live[id].alive }
		switch at := slices.IndexFunc(ids, alive); {
		case !d.exists():
			return protocol.Errorf(rejected, "Broker %s is not existed,clean broker data failure.", d.Name)
		case h.CleanLivingBroker:
		case len(ids) == 0 && (d.Master != 0 || d.Recovering && slices.ContainsFunc(d.ids(), alive)):
			return protocol.Errorf(rejected, "Broker %s is still alive, clean up failure", d.Name)
		case at >= 0:
			return protocol.Errorf(rejected, "Broker [%s,  %d] is still alive, clean up failure", d.Name, ids[at])
		}
		if d.remove(ids); d.Master != 0 && !d.has(d.Master) {
			d.elect(d.candidate(d.live, 0, false), d.live)
		}
		return nil
	})
}

func (s *Server) getConfig(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	cfg := *s.config()
	cfg.ControllerStorePath = cfg.storePath()
	c.SetBody([]byte(settings.Public(&cfg)))
	return nil, nil
}

// updateConfig changes keys of this member and saves them in its configuration file.
func (s *Server) updateConfig(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	changes, err := compat.ParseProperties(c.Request().Body)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "string2Properties error")
	}
	s.configuring.Lock()
	defer s.configuring.Unlock()
	cfg, accepted := *s.config(), map[string]string{}
	for _, p := range changes {
		err := settings.CheckChange(p, []string{"configBlackList", "configStorePath", "rocketmqHome"}, strings.Split(cfg.ConfigBlackList, ";"))
		hot := slices.ContainsFunc(settings.Keys(&cfg), func(k settings.Key) bool { return k.Name == p.Key && k.Hot })
		switch {
		case errors.Is(err, settings.ErrBlackListed):
			return nil, protocol.Errorf(protocol.NoPermission, "%v", err)
		case err == nil && hot:
			err = settings.Set(&cfg, p.Key, p.Value)
			accepted[p.Key], _ = settings.Get(&cfg, p.Key)
		case err == nil && !settings.Unchanged(&cfg, p.Key, p.Value):
			return nil, protocol.Errorf(protocol.NoPermission, "the config key %.100s cannot be changed while the controller runs", p.Key)
		}
		if err != nil {
			return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
	}
	if err := cfg.Validate(); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if warning := settings.RestartWarning(accepted, s.saveConfig(cfg.ConfigStorePath, accepted)); warning != "" {
		s.log.Warn().Msg(warning)
		c.SetStatus(protocol.Success, warning)
	}
	cfg.ApplyConnLimits()
	s.cfg.Store(&cfg)
	return nil, nil
}

func (s *Server) saveConfig(file string, changes map[string]string) error {
	if len(changes) == 0 {
		return nil
	}
	if file == "" {
		return settings.ErrNoFile
	}
	edit := func(text []byte) []byte { return settings.RewriteFile(text, changes) }
	err := vfs.Edit(s.fs, file, edit)
	if errors.Is(err, fs.ErrNotExist) {
		if err = vfs.MkdirAllSync(s.fs, filepath.Dir(file)); err == nil {
			err = vfs.WriteFileAtomic(s.fs, file, edit(nil))
		}
	}
	return err
}
