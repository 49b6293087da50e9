// SPDX-License-Identifier: Apache-2.0

// backlog.go: the consumer groups whose backlog can stop producers, where Apache RocketMQ would delete it.

package migrate

import (
	"fmt"

	"rocketd/store"
)

func (b *Broker) backlogCanStopProducers() bool {
	return len(b.Backlogs) > 0 && b.Config.CleanFileForciblyEnable == store.CleanConsumed
}

// retentionBacklog returns the rule for backlogCanStopProducers.
func retentionBacklog(b *Broker) rule {
	var names []string
	for _, backlog := range b.Backlogs {
		names = append(names, fmt.Sprintf("%s (%d in %s)", backlog.Group, backlog.Messages, backlog.Topic))
	}
	return rule{
		id: "retention-backlog",
		effect: fmt.Sprintf("A full disk rejects sends instead of deleting unconsumed messages of the last %d hours. These groups have unconsumed "+
			"messages, so they could stop producers: %s.", b.Config.FileReservedTime, listOf(names)),
		action: "delete the unused groups with deleteSubGroup, or size the disk for their backlog. cleanFileForciblyEnable=true deletes it, as Apache RocketMQ does.",
	}
}
