// SPDX-License-Identifier: Apache-2.0

// lossfollow.go: replicates the pending rewinds of a static master. Its slave gets the messages that reuse the lost
// offsets, so after a promotion it must rewind the same consumers. Until then it only saves the table.

package position

import "rocketd/compat/fastjson"

// SnapshotLosses returns the table of losses during the reconnectTime after one, and nil otherwise. With an older table, a
// promoted slave would rewind the consumers that started on it by hours or days.
func (t *Tracker) SnapshotLosses() ([]byte, error) {
	l := t.loss
	l.mu.Lock()
	recent := l.recent && l.persistent.Load()
	l.mu.Unlock()
	if !recent {
		return nil, nil
	}
	return fastjson.Marshal(l.content())
}

// FollowLosses replaces a slave's copy of its master's table.
func (t *Tracker) FollowLosses(snapshot []byte, _ int64) error {
	var content lossFile
	if err := fastjson.Unmarshal(snapshot, &content); err != nil {
		return err
	}
	content.OfMaster = len(content.LogEnds) > 0
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	if content.OfMaster || l.ofMaster.OfMaster {
		l.ofMaster = content
		l.Changed()
	}
	return nil
}
