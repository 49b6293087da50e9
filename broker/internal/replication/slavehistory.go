// SPDX-License-Identifier: Apache-2.0

// slavehistory.go: config/slaveHistory.json records whether a fixed master has had an in-sync slave, and FORGET_SLAVE(9465)
// resets it. The file has no backup copy, which would hold the opposite. Java has neither the file nor the request.
// Outcomes of 9465: Success; IllegalOperation on another role, or while a slave is connected; SystemError if the save fails.

package replication

import (
	"context"
	"encoding/json/v2"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/internal/base/notify"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store"
)

const historyRetryInterval = time.Second

type slaveHistoryFile struct {
	HadSlave *bool `json:"hadSlave"`
}

// slaveHistory is the content of the file. It stays false on a slave and with automatic failover.
type slaveHistory struct {
	hadSlave atomic.Bool
	unsaved  atomic.Bool // the file may not say yet that hadSlave is true
	begun    notify.Signal
	// forgotten tells keepSlaveAddrs to drop the addresses, too.
	forgotten atomic.Bool

	mu sync.Mutex // serializes the changes of the file
}

func (n *node) historyPath() string {
	return filepath.Join(n.cfg.StoreDir, "config", "slaveHistory.json")
}

func (n *node) readSlaveHistory() (hadSlave bool, err error) {
	text, err := vfs.ReadFile(n.FS, n.historyPath())
	if err != nil {
		return false, err
	}
	var file slaveHistoryFile
	if err := json.Unmarshal(text, &file); err != nil {
		return false, err
	}
	if file.HadSlave == nil {
		return false, errors.New("it has no member hadSlave")
	}
	return *file.HadSlave, nil
}

func (n *node) writeSlaveHistory(hadSlave bool) error {
	text, err := json.Marshal(slaveHistoryFile{&hadSlave})
	if err == nil {
		err = n.store.CheckMounted()
	}
	if err == nil {
		err = vfs.MkdirAllSync(n.FS, filepath.Dir(n.historyPath()))
	}
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(n.FS, n.historyPath(), text)
}

// storedSlaveHistory returns what the store says about earlier slaves, and whether the file must be written. A damaged file
// counts as true. Without the file, as in a store of 0.3.0, the saved addresses of slaves decide.
func (n *node) storedSlaveHistory() (hadSlave, needsWrite bool) {
	hadSlave, err := n.readSlaveHistory()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return len(n.readSlaveAddrs().addrs) > 0, true
	case err != nil:
		n.Log.Warn().Err(err).Str("file", n.historyPath()).Msg("failed to read whether this store has had a slave; assuming that it has")
		return true, true
	}
	return hadSlave, false
}

// openSlaveHistory loads the history of a fixed master. Any other role ends it, so that a promoted slave starts without one.
func (m *Manager) openSlaveHistory() {
	hadSlave, needsWrite := m.storedSlaveHistory()
	var err error
	switch {
	case m.MayFollowMaster():
		if hadSlave {
			err = m.writeSlaveHistory(false)
		}
	case hadSlave:
		m.history.hadSlave.Store(true)
		m.history.unsaved.Store(needsWrite)
	case needsWrite && m.cfg.BrokerRole == store.SyncMaster: // from now on, the saved addresses do not decide
		err = m.writeSlaveHistory(false)
	}
	if err != nil {
		m.Log.Warn().Err(err).Msg("failed to record that this store has no slave; as a SYNC_MASTER it may need mqadmin forgetSlave")
	}
}

// noteInSyncSlave begins the history when the first slave is in sync. A slave that is still copying an old commit log does not
// hold up sends.
func (r staticMaster) noteInSyncSlave() {
	if h := &r.history; !h.hadSlave.Load() && r.inSyncSlaves() > 0 {
		h.mu.Lock()
		defer h.mu.Unlock()
		if !h.hadSlave.Load() {
			h.unsaved.Store(true)
			h.hadSlave.Store(true)
			h.begun.Notify()
		}
	}
}

// keepSlaveHistory saves the history whenever it has begun, until ctx ends.
func (r staticMaster) keepSlaveHistory(ctx context.Context) error {
	for logged := false; ; {
		var retry <-chan time.Time
		err := r.saveSlaveHistory()
		if err != nil {
			retry = r.Clock.After(historyRetryInterval)
		}
		if err != nil && !logged {
			r.Log.Warn().Err(err).Msg("failed to record that this master has a slave; sends that need it by default time out until a retry succeeds")
		}
		if logged = err != nil; ctx.Err() != nil {
			return nil //nolint:nilerr // the next start records the slave again
		}
		r.onAck()
		select {
		case <-ctx.Done():
		case <-r.history.begun:
		case <-retry:
		}
	}
}

func (r staticMaster) saveSlaveHistory() error {
	h := &r.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.unsaved.Load() {
		return nil
	}
	if err := r.writeSlaveHistory(true); err != nil {
		return err
	}
	h.unsaved.Store(false)
	r.Log.Info().Msg("recorded that this master has a slave; a SYNC_MASTER without inSyncReplicas needs one from now on")
	return nil
}

// ForgetSlave handles FORGET_SLAVE.
func (m *Manager) ForgetSlave(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	if m.MayFollowMaster() {
		return nil, protocol.Errorf(protocol.IllegalOperation, "this Broker is not a fixed master: give the master's address or, "+
			"with automatic failover, remove the replica with mqadmin voters or cleanBrokerMetadata")
	}
	h := &m.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if m.ha.Copied(1) >= 0 {
		return nil, protocol.Errorf(protocol.IllegalOperation, "a slave is replicating from this master: stop it first")
	}
	if err := m.writeSlaveHistory(false); err != nil {
		h.unsaved.Store(h.hadSlave.Load()) // the file may have been replaced
		h.begun.Notify()
		return nil, protocol.Errorf(protocol.SystemError, "failed to save %s: %v", m.historyPath(), err)
	}
	h.hadSlave.Store(false)
	h.unsaved.Store(false)
	h.forgotten.Store(true)
	m.reporting.clear()
	m.Log.Warn().Str("by", c.RemoteAddr()).Msg("forgot this master's slaves; until another one is in sync, messages have no replica")
	if required := m.requiredReplicas(); required > 1 {
		c.SetStatus(protocol.Success, "sends still wait for a slave, because inSyncReplicas or minInSyncReplicas is set")
	}
	return nil, nil
}

// watchMissingSlave logs when sends begin and cease to lack their slave, until ctx ends.
func (r staticMaster) watchMissingSlave(ctx context.Context) error {
	for logged := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-r.Clock.After(SyncInterval):
		}
		lacks := r.lacksSlave()
		if lacks && !logged {
			r.Log.Warn().Msg("sends do not get SEND_OK, because " + r.slaveAdvice())
		} else if logged && !lacks {
			r.Log.Info().Msg("sends no longer lack a slave")
		}
		logged = lacks
	}
}
