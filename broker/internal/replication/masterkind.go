// SPDX-License-Identifier: Apache-2.0

// masterkind.go: a slave that may act as master records in slaves.json whether its master runs rocketd. A returning Java
// master skips all work that the acting master's progress has passed, so none of it may be postponed.

package replication

// MasterIsRocketd reports whether this slave last replicated from rocketd.
func (m *Manager) MasterIsRocketd() bool { return m.rocketdMaster.Load() }

// noteMasterKind runs for each progress of the master. Only rocketd reports leases.
func (s *slave) noteMasterKind(p *progress) {
	if isRocketd := p.leases.NowMs != 0; s.cfg.ActingMaster && isRocketd != s.rocketdMaster.Load() {
		if err := s.editSlaveAddrs(func(saved *slaveAddrs) { saved.rocketdMaster = isRocketd }); err == nil || !isRocketd {
			s.rocketdMaster.Store(isRocketd) // otherwise the next progress tries again
		}
	}
}
