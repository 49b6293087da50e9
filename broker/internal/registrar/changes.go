// SPDX-License-Identifier: Apache-2.0

// changes.go: registers the changes of a large topic table without reading or sending the other topics.

package registrar

import (
	"context"
	"maps"
	"time"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// maxDeletedTopics limits the deleted topics in the header of a partial registration.
const maxDeletedTopics = 100

// fullIntervalPerTopic lengthens fullInterval for large tables, whose full registration costs more.
const fullIntervalPerTopic = time.Millisecond

// fullIntervalOf returns how long the full registration of so many topics may be postponed.
func fullIntervalOf(topics int, s *Settings) time.Duration {
	return max(fullInterval, min(s.Period, time.Duration(topics)*fullIntervalPerTopic))
}

// postponeFull schedules a full registration after a partial one, because the NameServer may have restarted and know
// only the changed topics.
func (r *Registrar) postponeFull(ns *nameServer, s *Settings) {
	if !ns.fullScheduled {
		ns.fullScheduled = true
		r.deps.Clock.AfterFunc(fullIntervalOf(len(ns.lastTopics), s), ns.wake.Notify)
	}
}

// registerChanges sends a partial registration to a healthy NameServer. If it returns false, register must compare all
// topics.
func (r *Registrar) registerChanges(ctx context.Context, ns *nameServer) (done bool, err error) {
	if r.deps.ChangedTopics == nil || len(ns.lastTopics) < manyTopics || !r.lacksChange(ns) {
		return false, nil
	}
	changed, known := r.deps.ChangedTopics(ns.lastCounter)
	s := r.deps.Settings() // loaded second, as in register
	if !known || s.FullOnly || ns.permissionChanged(s, changed) || r.deps.Clock.Since(ns.lastFull) >= fullIntervalOf(len(ns.lastTopics), s) {
		return false, nil
	}
	// The list is empty if the previous registration already included a concurrent change.
	if len(changed.Configs) == 0 && !ns.supportsPartial {
		return false, nil
	}
	for name, topic := range changed.Configs {
		if topic == nil {
			changed.deleted = append(changed.deleted, name)
		}
	}
	if len(changed.deleted) > maxDeletedTopics {
		return false, nil
	}
	changed.Configs = maps.Clone(changed.Configs)
	maps.DeleteFunc(changed.Configs, func(_ string, topic *protocol.TopicConfig) bool { return topic == nil })
	complete, err := r.registerPartial(ctx, ns, s, Topics{Configs: ns.lastTopics}, changed)
	if err != nil && !rpc.Rejected(err) {
		return false, err
	}
	if !complete {
		return false, nil
	}
	maps.Copy(ns.lastTopics, changed.Configs)
	for _, name := range changed.deleted {
		delete(ns.lastTopics, name)
	}
	ns.lastCounter = changed.Version.Counter
	r.postponeFull(ns, s)
	return true, nil
}

// lacksChange reports whether TopicsChanged was called since the NameServer's last registration.
func (r *Registrar) lacksChange(ns *nameServer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return ns.changes < r.changes
}
