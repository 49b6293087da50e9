// SPDX-License-Identifier: Apache-2.0

// slavehosts.go: the addresses from which slaves connect to the HA port, if they differ from those of their requests. That
// is usual in a cloud, where brokerIP1 is public and brokerIP2 is private.

package replication

import (
	"context"
	"maps"
	"net"
	"slices"

	"rocketd/internal/raft/election"
	"rocketd/remoting"
)

// BrokerVoters returns the Raft addresses of the group's Brokers. It is empty unless the Brokers elect their master.
func (m *Manager) BrokerVoters() []string {
	if !m.isRaftGroup() {
		return nil
	}
	return election.Addrs(slices.DeleteFunc(slices.Clone(m.epoch.currentVoters()), func(v election.Voter) bool { return v.ID == 0 }))
}

// SlaveHAHosts returns the brokerIP2 of each registered slave whose host has authenticated on the main port. Anyone may be
// able to register, so the others are not contacted.
func (m *Manager) SlaveHAHosts(ctx context.Context) (hosts []string) {
	members, _ := m.Cluster.Members(ctx) // the caller retries
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if addr := members[id]; addr != m.Addr() && m.Links.HasAuthenticated(ctx, addr) {
			config, _ := m.fetchConfig(ctx, addr)
			host := remoting.BareHost(config["brokerIP2"])
			if host != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() { // that would admit this master's own host
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}
