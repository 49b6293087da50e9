// SPDX-License-Identifier: Apache-2.0

// route.go: the remote cluster of cross-cluster replication, and a route process for each direction.

package cluster

import (
	"maps"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
	"rocketd/tools/replicator"
)

// addRemote adds the hosts. They belong to no replica group, so the checker lets their faults lose no acknowledged
// message. The remote Broker therefore flushes synchronously.
func (c *cluster) addRemote(add func(n int, prefix string, port uint16, serve func(*process) error) []*host) {
	remote := &cluster{plan: c.plan} // only for the configuration of its servers
	remote.plan.Mode, remote.plan.Keys = history.Single, map[string]string{}
	maps.Copy(remote.plan.Keys, c.plan.Keys)
	if !c.plan.Defaults {
		maps.Copy(remote.plan.Keys, map[string]string{"flushDiskType": "SYNC_FLUSH", "inSyncReplicas": "1", "minInSyncReplicas": "1"})
	}
	delete(remote.plan.Keys, "archiveUrl") // it has no bucket, and archives in its store
	remote.plan.Clients = nil
	if choice := c.plan.Clients["route"]; choice.Uses("route", history.ViaProxy) || choice.Uses("route", history.LocalProxy) {
		remote.plan.Clients = map[string]workload.Choice{"route": {Consumer: "grpc-java@local-proxy"}} // its Broker gets a Proxy
	}
	first := len(c.hosts)
	remote.nameServers = add(1, "remote-ns", nameServerPort, remote.serveNameServer)
	add(1, workload.RemoteBroker, brokerPort, func(p *process) error {
		master := &host{ip: p.host.ip}
		master.group = &group{name: workload.RemoteBroker, master: master}
		return remote.serveBrokerAs(p, master)
	})
	add(2, "route", 0, c.serveRoute)
	c.remote = c.hosts[first:]
}

func (c *cluster) serveRoute(p *process) error {
	c.mu.Lock()
	c.await(maxDuration, func() bool { return c.clients != nil }) // the workload creates the topics, so that it knows their queues
	c.mu.Unlock()
	cfg := workload.Routes(addrs(c.nameServers), c.remote[0].addr(), c.credentials())[p.host.id-1]
	r, err := replicator.New(cfg, replicator.Deps{Clock: clock, Log: p.log, Dial: p.net.Dial, ClientID: p.host.name})
	if err != nil {
		return err
	}
	defer r.Close()
	return r.Run(p.ctx)
}
