// SPDX-License-Identifier: Apache-2.0

// group.go: runs one replica group, puts load on its master and kills it.

package failoverbench

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

type mode string

const (
	votersMode     mode = "`electionVoters`"
	controllerMode mode = "controller mode"
	dledgerMode    mode = "DLedger"

	brokerName = "failoverbench"
	// probeInterval is the resolution of the failover time.
	probeInterval = 20 * time.Millisecond
)

type group struct {
	mode        mode
	kind        target.Kind
	size        int
	keys        map[string]string // added to those of the mode
	cluster     *target.Cluster
	controllers *target.Controllers // nil in the other modes
	proxy       *target.Server      // may be nil
	members     []*target.Server
	master      *target.Server
	killed      *target.Server // the former master, until it is restarted
}

// start starts the servers with default timeouts. The NameServer is rocketd's for both kinds; no send goes through it.
func (g *group) start() (err error) {
	g.cluster, err = target.Start(target.Binary, target.Options{JVM: []string{"-Xms" + heap, "-Xmx" + heap, "-XX:MaxDirectMemorySize=1g"}})
	if err != nil {
		return err
	}
	if err := g.cluster.Broker.Stop(); err != nil {
		return err
	}
	keys, err := g.configure()
	if err != nil {
		return err
	}
	maps.Copy(keys, g.keys)
	g.members = make([]*target.Server, g.size)
	errs := make([]error, g.size)
	var starts sync.WaitGroup
	for i := range g.size {
		own, id := maps.Clone(keys), fmt.Sprint("n", i)
		switch g.mode {
		case dledgerMode:
			own["dLegerSelfId"] = id
		case votersMode:
			own["brokerId"] = fmt.Sprint(i + 1)
		}
		starts.Go(func() { g.members[i], errs[i] = g.cluster.AddMaster(g.kind, id, own) })
	}
	starts.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if g.master, _, err = firstAcknowledged(g.members); err != nil {
		return err
	}
	return g.awaitInSync()
}

// configure returns the Brokers' keys, which make Java as durable as it can be in this mode.
func (g *group) configure() (keys map[string]string, err error) {
	keys = map[string]string{"brokerName": brokerName, "brokerId": "-1", "flushDiskType": "SYNC_FLUSH", "brokerFastFailureEnable": "false"}
	if g.mode == controllerMode {
		if g.controllers, err = target.StartControllers(g.kind, g.cluster.Home, 1, nil); err != nil {
			return nil, err
		}
		maps.Copy(keys, map[string]string{"enableControllerMode": "true", "controllerAddr": g.controllers.Addr(), "brokerRole": "SLAVE", "allAckInSyncStateSet": "true"})
		return keys, nil
	}
	peers, voters := "", ""
	for i := range g.size {
		port, err := target.FreePort()
		if err != nil {
			return nil, err
		}
		peers += fmt.Sprintf(";n%d-127.0.0.1:%d", i, port)
		voters += fmt.Sprintf(";%d@127.0.0.1:%d", i+1, port)
	}
	if g.mode == votersMode {
		keys["electionVoters"] = voters[1:]
		return keys, nil
	}
	maps.Copy(keys, map[string]string{"enableDLegerCommitLog": "true", "dLegerGroup": brokerName, "dLegerPeers": peers[1:], "brokerId": "0"})
	return keys, nil
}

// close kills the servers. keep leaves their files for a diagnosis.
func (g *group) close(keep bool) (err error) {
	for _, m := range append(g.members, g.proxy) {
		if m != nil {
			err = errors.Join(err, m.Kill())
		}
	}
	if g.controllers != nil {
		err = errors.Join(err, g.controllers.Close())
	}
	if g.cluster != nil {
		err = errors.Join(err, g.cluster.Close(keep))
	}
	return err
}

func (g *group) load(d time.Duration) (*bench.Result, error) {
	s := benchrun.Server{Addr: g.master.Addr, PID: g.master.PID()}
	return benchrun.ResultOf(s.Load("send", "-t", "Load", "-d", d.String()))
}

// measureRate fails if a replica has left the SyncStateSet, because the rate would then be that of fewer copies.
func (g *group) measureRate() (float64, error) {
	if err := g.awaitInSync(); err != nil {
		return 0, err
	}
	r, err := g.load(duration)
	if err != nil {
		return 0, err
	}
	if r.Errors > 0 {
		return 0, fmt.Errorf("%d of %d sends failed", r.Errors, r.Messages+r.Errors)
	}
	return r.PerSecond, g.checkSyncStateSet()
}

func (g *group) measureFailover() (time.Duration, error) {
	if g.killed != nil {
		if err := g.killed.Start(); err != nil {
			return 0, err
		}
	}
	if err := g.awaitInSync(); err != nil {
		return 0, err
	}
	g.killed = g.master
	began := time.Now()
	if err := g.killed.Kill(); err != nil {
		return 0, err
	}
	master, at, err := firstAcknowledged(slices.DeleteFunc(slices.Clone(g.members), func(m *target.Server) bool { return m == g.killed }))
	g.master = master
	return at.Sub(began), err
}

// firstAcknowledged sends to all Brokers until one acknowledges a message, and returns that Broker and the time.
func firstAcknowledged(brokers []*target.Server) (master *target.Server, at time.Time, err error) {
	deadline, found := time.Now().Add(target.WaitTimeout), make(chan struct{})
	errs := make([]error, len(brokers))
	var probes sync.WaitGroup
	var first sync.Once
	for i, b := range brokers {
		probes.Go(func() {
			for time.Now().Before(deadline) {
				if errs[i] = probe(b); errs[i] == nil {
					first.Do(func() {
						master, at = b, time.Now()
						close(found)
					})
				}
				select {
				case <-found:
					return
				case <-time.After(probeInterval):
				}
			}
		})
	}
	if probes.Wait(); master == nil {
		return nil, at, fmt.Errorf("no Broker acknowledges a send: %w", errors.Join(errs...))
	}
	return master, at, nil
}

func probe(b *target.Server) error {
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "probes", Topic: "Probe", DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 1})
	req.Body = []byte("probe")
	return call(b, target.Unrelayed(req), nil)
}

// call sends a request and decodes the response's body into result, unless that is nil.
func call(s *target.Server, req *protocol.Command, result any) error {
	resp, err := (&target.Cluster{Broker: s}).Request(req)
	switch {
	case err != nil:
		return err
	case resp.Code != protocol.Success:
		return fmt.Errorf("%s: response code %d: %s", s.Addr, resp.Code, resp.Remark)
	case result == nil:
		return nil
	}
	return fastjson.Unmarshal(resp.Body, result)
}

// awaitInSync waits until every member has the master's commit log and could replace it.
func (g *group) awaitInSync() (err error) {
	for deadline := time.Now().Add(target.WaitTimeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if err = errors.Join(g.checkOffsets(), g.checkSyncStateSet()); err == nil {
			return nil
		}
	}
	return fmt.Errorf("timeout waiting for the slaves: %w", err)
}

func (g *group) checkOffsets() error {
	var want int64
	for i, m := range append([]*target.Server{g.master}, g.members...) {
		var info protocol.KVTable
		if err := call(m, protocol.NewRequest[protocol.Empty](protocol.GetBrokerRuntimeInfo, nil), &info); err != nil {
			return err
		}
		end, err := strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
		switch {
		case err != nil:
			return err
		case i == 0:
			want = end
		case end < want:
			return fmt.Errorf("the commit log of %s ends at %d, the master's at %d", m.Addr, end, want)
		}
	}
	return nil
}

// syncState returns the group's SyncStateSet, and the server that manages it.
func (g *group) syncState() (state protocol.SyncState, source *target.Server, err error) {
	if source = g.master; g.controllers != nil {
		source = g.controllers.Members[0]
	}
	req := protocol.NewRequest[protocol.Empty](protocol.ControllerGetSyncStateData, nil)
	req.Body = []byte(`["` + brokerName + `"]`)
	var states protocol.SyncStates
	err = call(source, req, &states)
	return states.ReplicasInfoTable[brokerName], source, err
}

func (g *group) checkSyncStateSet() error {
	if g.kind == target.Java && g.mode == dledgerMode {
		return nil // DLedger has no SyncStateSet
	}
	state, _, err := g.syncState()
	if n := len(state.InSyncReplicas); err == nil && n != len(g.members) {
		return fmt.Errorf("%d of %d replicas are in sync", n, len(g.members))
	}
	return err
}
