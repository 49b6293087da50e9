// SPDX-License-Identifier: Apache-2.0

// lostqueues.go: reports the lost consume queues that a start could not restore, for example because the catalog was lost too.

package archive

import (
	"maps"
	"slices"
)

// reportLostQueues checks once, when a master knows all objects.
func (a *Archive) reportLostQueues() {
	if a.queuesChecked || !a.Known() || !a.deps.IsMaster() {
		return
	}
	a.queuesChecked = true
	a.catalog.mu.RLock()
	keys := slices.Collect(maps.Keys(a.catalog.queues))
	a.catalog.mu.RUnlock()
	logStart, lost := a.log.Bounds().Start, map[string]int{}
	for _, key := range keys {
		first := a.log.Queue(key.topic, key.id).First
		all := Queue{Topic: key.topic, ID: key.id, First: maxOffset, LogStart: logStart}
		a.catalog.view(all, a.deps.Policy(key.topic).DeletedAt, func(spans spanList) {
			if n := spans.len(); n > 0 && spans.at(n-1).end() > first {
				lost[key.topic]++
			}
		})
	}
	for _, topic := range slices.Sorted(maps.Keys(lost)) {
		a.deps.Log.Warn().Str("topic", topic).Int("queues", lost[topic]).
			Msg("archived messages are not served, because their consume queues were lost, or Apache RocketMQ deleted the topic; " +
				"rocketd store repair restores the queues that have no new messages, and rocketd archive export saves the messages")
	}
}
