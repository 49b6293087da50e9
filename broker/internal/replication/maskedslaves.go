// SPDX-License-Identifier: Apache-2.0

// maskedslaves.go: tracks the slaves that got masked passwords (dialback.go). They confirm metadata versions without having
// the new users, so the master must not report a user change as replicated.

package replication

import (
	"slices"
	"sync"

	"rocketd/broker/ha"
	"rocketd/internal/rpc"
	"rocketd/protocol"
)

type maskedSlaves struct {
	mu    sync.Mutex
	addrs map[string]bool // by the address of the HA connection
	// version is the metadata version at the last masked response. A slave may have confirmed it without the passwords,
	// even if it has since been verified or has disconnected.
	version int64
}

// record stores whether the slave at haAddr got masked passwords, and reports whether that has just begun. If no HA
// connection has that address, as behind NAT, it applies to all slaves on host.
func (s *maskedSlaves) record(slaves []ha.Replica, host, haAddr string, version int64, masked bool) (begun bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := slices.ContainsFunc(slaves, func(r ha.Replica) bool { return r.Addr == haAddr })
	addrs := map[string]bool{}
	for _, r := range slaves {
		addrs[r.Addr] = s.addrs[r.Addr]
		if rpc.Host(r.Addr) == host && (!known || r.Addr == haAddr) {
			begun = begun || masked && !s.addrs[r.Addr]
			addrs[r.Addr] = masked
		}
	}
	s.addrs = addrs
	if masked {
		s.version = max(s.version, version)
	}
	return begun
}

// check returns an error if a slave may lack the passwords of a metadata version.
func (s *maskedSlaves) check(slaves []ha.Replica, version int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.version < version && !slices.ContainsFunc(slaves, func(r ha.Replica) bool { return s.addrs[r.Addr] }) {
		return nil
	}
	return protocol.Errorf(protocol.FlushSlaveTimeout, "applied on this master, but an unverified slave gets no passwords, so a failover may lose the change: "+
		"if this persists, give all Brokers the same innerClientAuthenticationCredentials")
}
