// SPDX-License-Identifier: Apache-2.0

// maskedslaves.go: tracks the slaves that got masked passwords (dialback.go). They confirm metadata versions without having
// the new users, so the master must not report a user change as replicated.

package replication

import (
	"errors"
	"slices"
	"sync"

	"rocketd/broker/internal/ha"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

type maskedSlaves struct {
	mu    sync.Mutex
	addrs map[string]slaveAccess // by the address of the HA connection
	// version is the metadata version at the last masked response. A slave may have confirmed it without the passwords,
	// even if it has since been verified or has disconnected.
	version int64
}

type slaveAccess struct {
	masked    bool
	accessKey string // with which the slave has been verified since its HA connection was opened, or ""
}

// verification is a request for passwords, and the result of verifying its signature.
type verification struct {
	host, haAddr, accessKey string
	err                     error
}

// mayHaveSent reports whether a request from the slave's host may be its own. A slave keeps its key while it runs.
func (a slaveAccess) mayHaveSent(v verification) bool {
	return a.accessKey == "" || (a.accessKey == v.accessKey && !errors.Is(v.err, errUnsigned) && !errors.Is(v.err, errOtherSigner))
}

// record stores whether the slave at v.haAddr got masked passwords, and reports whether that has just begun. If no HA
// connection has that address, as behind NAT, it applies to all slaves on the host.
func (s *maskedSlaves) record(slaves []ha.Replica, v verification, version int64) (begun bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := slices.ContainsFunc(slaves, func(r ha.Replica) bool { return r.Addr == v.haAddr })
	onHost := slices.ContainsFunc(slaves, func(r ha.Replica) bool { return rpc.Host(r.Addr) == v.host })
	justDisconnected := !onHost || (!known && rpc.Host(v.haAddr) == v.host)
	if justDisconnected && v.err != nil {
		s.version = max(s.version, version)
	}
	addrs := map[string]slaveAccess{}
	for _, r := range slaves {
		slave := s.addrs[r.Addr]
		named := rpc.Host(r.Addr) == v.host && (!known || r.Addr == v.haAddr)
		switch {
		case named && v.err == nil && known:
			slave = slaveAccess{accessKey: v.accessKey}
		case named && v.err == nil:
			slave.masked = false
		case named && slave.mayHaveSent(v):
			begun = begun || !slave.masked
			slave.masked = true
			s.version = max(s.version, version)
		}
		addrs[r.Addr] = slave
	}
	s.addrs = addrs
	return begun
}

// check returns an error if a slave may lack the passwords of a metadata version.
func (s *maskedSlaves) check(slaves []ha.Replica, version int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.version < version && !slices.ContainsFunc(slaves, func(r ha.Replica) bool { return s.addrs[r.Addr].masked }) {
		return nil
	}
	return protocol.Errorf(protocol.FlushSlaveTimeout, "applied on this master, but an unverified slave gets no passwords, so a failover may lose the change: "+
		"if this persists, give all Brokers the same innerClientAuthenticationCredentials")
}
