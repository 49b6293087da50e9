// SPDX-License-Identifier: Apache-2.0

// silence.go: a static master detects slaves that replicate the commit log but request no metadata. Such a slave cannot
// report the failure itself if its credentials are rejected or the request port is blocked. Java has no such check.

package replication

import (
	"context"
	"sync"
	"time"

	"rocketd/broker/internal/ha"
	"rocketd/remoting"
)

// unidentifiedTimeout replaces ReportTimeout for an unidentified slave. A Java slave fetches metadata once a minute.
const unidentifiedTimeout = 3 * time.Minute

// slaveSilence is the state of one HA connection.
type slaveSilence struct {
	// peer is the request connection over which the slave has named this HA connection. It is 0 for an unidentified
	// slave: a Java Broker, or one behind NAT.
	peer uint64
	// duration grows with each check, not with the clock, so that a master that was paused does not blame its slaves.
	duration time.Duration
	timedOut bool
}

// silenceDetector tracks how long each connected slave has requested no metadata.
type silenceDetector struct {
	mu     sync.Mutex
	slaves map[string]*slaveSilence // by the address of the HA connection
}

// identify records that the slave of an HA connection sends its requests over the connection peer.
func (d *silenceDetector) identify(haAddr string, peer uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.slaves[haAddr]; s != nil {
		s.peer = peer
	}
}

// requested records a metadata request. One from an unknown sender counts for all unidentified slaves, because a slave's
// requests and its HA connection may come from different addresses.
func (d *silenceDetector) requested(peer uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var sender uint64
	for _, s := range d.slaves {
		if s.peer == peer {
			sender = peer
		}
	}
	for _, s := range d.slaves {
		if s.peer == sender {
			s.duration = 0
		}
	}
}

// check runs once per SyncInterval. It returns the addresses of the slaves that have just timed out or recovered.
func (d *silenceDetector) check(connected []ha.Replica) (changed []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	slaves := make(map[string]*slaveSilence, len(connected))
	for _, r := range connected {
		s, timeout := d.slaves[r.Addr], ReportTimeout
		if s == nil {
			s = new(slaveSilence)
		}
		if s.peer == 0 {
			timeout = unidentifiedTimeout
		}
		s.duration += SyncInterval
		if timedOut := s.duration > timeout; timedOut != s.timedOut {
			s.timedOut, changed = timedOut, append(changed, r.Addr)
		}
		slaves[r.Addr] = s
	}
	d.slaves = slaves
	return changed
}

func (d *silenceDetector) timedOut(haAddr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.slaves[haAddr]
	return s != nil && s.timedOut
}

// OnMetadataRequest must be called for requests for all consumer offsets or delay offsets, which every slave sends.
func (m *Manager) OnMetadataRequest(c *remoting.Call) { m.silence.requested(c.PeerID()) }

// watchSilence checks the connected slaves until ctx ends.
func (r staticMaster) watchSilence(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.Clock.After(SyncInterval):
		}
		for _, addr := range r.silence.check(r.ha.Slaves()) {
			if r.silence.timedOut(addr) {
				r.Log.Warn().Str("slave", addr).Msg("a slave has stopped requesting metadata, so it does not count as in sync; " +
					"check its internal credentials, its namesrvAddr, and that it can reach this master's listenPort")
			} else {
				r.Log.Info().Str("slave", addr).Msg("a slave has resumed requesting metadata")
			}
		}
	}
}
