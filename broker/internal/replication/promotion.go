// SPDX-License-Identifier: Apache-2.0

// promotion.go: detects an unclean promotion, that of a static slave that has missed messages. The slave saves in slaves.json
// how its replication has ended. It cannot tell a network partition from its master's failure, so the former master checks
// again when it returns as a slave. Java reports neither.

package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
)

const masterStateInterval = time.Second

// masterState is what a static slave last knew about its master.
type masterState struct {
	running bool  // the slave was replicating
	end     int64 // the master's max offset if the slave was disconnected and behind it, or else 0
}

// keepMasterState saves each change of the masterState until ctx ends, and then once more.
func (s *slave) keepMasterState(ctx context.Context) error {
	s.savedMu.Lock()
	saved := s.readSlaveAddrs().masterState
	s.savedMu.Unlock()
	for logged := false; ctx.Err() == nil; {
		run.Sleep(ctx, s.Clock, masterStateInterval)
		now := s.masterStateAfter(saved)
		if now == saved {
			continue
		}
		err := s.editSlaveAddrs(func(file *slaveAddrs) { file.masterState = now })
		if err == nil {
			saved = now
		} else if !logged {
			s.Log.Warn().Err(err).Msg("failed to save this slave's replication state, by which a promotion detects missing messages; retrying")
		}
		logged = err != nil
	}
	return nil
}

func (s *slave) masterStateAfter(saved masterState) masterState {
	if hasConnected := s.client.LocalAddr() != ""; hasConnected {
		if s.client.LastError() == "" { // this slave's own shutdown is no error
			return masterState{running: true}
		}
		saved.running = false
	}
	if state := s.client.State(); state.Missing > 0 && saved.end <= s.maxOffset() {
		saved.end = state.MasterEnd
	}
	return saved
}

// DescribePromotion says what a static slave that has just been promoted may lack.
func (m *Manager) DescribePromotion() string {
	switch last := m.readSlaveAddrs().masterState; {
	case last.end > m.maxOffset():
		return fmt.Sprintf("unclean promotion: this slave was at least %d bytes behind its master", last.end-m.maxOffset())
	case last.running:
		return "unclean promotion: this slave stopped before its master, and lacks whatever the master has stored since"
	}
	return "this slave was promoted, and may not have replicated everything"
}

// ElectedUncleanly reports whether a controller has elected this master although it was not in sync.
func (m *Manager) ElectedUncleanly() bool { return m.epoch != nil && m.epoch.unclean }

// IsFirstElected reports whether this is the first master of new voters, and already has messages.
func (m *Manager) IsFirstElected() bool { return m.epoch != nil && m.epoch.first }

// reportIfAheadOfSuccessor takes the result of checkCommitLog, and reports once that this former master has messages that the
// new master lacks.
func (s *slave) reportIfAheadOfSuccessor(err error) {
	ahead := errors.Is(err, errDiverged) || errors.Is(err, errMasterBehind)
	if !ahead || !s.hasSavedSlaves.Load() || s.reportedAhead {
		return
	}
	s.reportedAhead = true
	s.Discard.Record(diagnostics.Discard{Cause: diagnostics.CausePossibleLoss,
		Remark: "unclean promotion: this former master has messages that the new master lacks; rocketd store dump prints them"}, diagnostics.Place{})
}
