// SPDX-License-Identifier: Apache-2.0

// retentionwarnings.go: tells whoever changes a topic's retention what the change deletes, and what may keep the Broker from
// honoring it. The warnings are logged, and are the remark of the successful response. Java has none.

package broker

import (
	"fmt"
	"strings"
	"time"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/store/archive"
)

// maxWarnedTopics limits the remark for a list of topics. The log has all warnings.
const maxWarnedTopics = 5

// retentionChange compares the retention of topics before and after their update.
type retentionChange struct {
	b      *Broker
	topics []*protocol.TopicConfig
	before []archive.Policy
}

// beginRetentionChange must be called before the topics are stored.
func beginRetentionChange(b *Broker, topics []*protocol.TopicConfig) retentionChange {
	c := retentionChange{b: b, topics: topics}
	for _, topic := range topics {
		c.before = append(c.before, b.archivePolicy(topic.TopicName))
	}
	return c
}

// addWarnings returns a response's remark with the warnings.
func (c retentionChange) addWarnings(remark string) string {
	var texts []string
	if remark != unsetRemark {
		texts = append(texts, remark)
	}
	for i, topic := range c.topics {
		if text := strings.Join(c.warnings(topic, c.before[i]), ". "); text != "" {
			c.b.log.Warn().Str("topic", topic.TopicName).Msg(text)
			texts = append(texts, "warning: topic "+topic.TopicName+": "+text)
		}
	}
	if len(texts) == 0 {
		return remark
	}
	return strings.Join(texts[:min(len(texts), maxWarnedTopics)], "; ")
}

func (c retentionChange) warnings(topic *protocol.TopicConfig, before archive.Policy) (texts []string) {
	now, cfg := c.b.archivePolicy(topic.TopicName), c.b.cfg.Load()
	if now.ReserveHours == 0 || (now.ReserveHours == before.ReserveHours && now.ExpiryMs == before.ExpiryMs) {
		return nil
	}
	warn := func(applies bool, text string) {
		if applies {
			texts = append(texts, text)
		}
	}
	if c.b.archive.InUse() && (now.ReserveHours < before.ReserveHours || before.ReserveHours == 0) {
		messages, at := c.b.archive.Expiring(topic.TopicName, c.b.store.Queues(topic.TopicName), now.ReserveHours)
		warn(messages > 0, fmt.Sprintf("%d archived messages are older than %d hours, and will be deleted from %s on; raise reserve.time to keep them",
			messages, now.ReserveHours, at.Format(time.RFC3339)))
		warn(!c.b.archive.Known(), fmt.Sprintf("Any archived messages that are older than %d hours will be deleted", now.ReserveHours))
	}
	requested := now.Compacted || numberAttribute(topic, attribute.ReserveTime) > 0
	if !requested || now.ReserveHours <= int64(cfg.FileReservedTime) {
		return texts
	}
	warn(now.Compacted, "With cleanup.policy=COMPACTION, all messages are archived without a time limit, including superseded ones")
	warn(now.ExpiryMs > 0 && now.ExpiryMs < now.ReserveHours*time.Hour.Milliseconds(), "Messages still expire after expire.after.seconds")
	warn(topic.Attributes[attribute.MessageType] == attribute.Lite, "Lite consumers cannot read archived messages")
	if _, err := c.b.archive.Failure(); err != nil {
		texts = append(texts, "The archive is failing; run mqadmin doctor")
	}
	warn(c.b.archive.OnLogPartition(),
		"The archive takes the commit log's disk space, and a full disk rejects sends; set archiveUrl to another partition or to S3")
	return texts
}
