// SPDX-License-Identifier: Apache-2.0

// attributes.go: a topic's retention attributes, and findings about attributes that a Broker accepts but ignores.

package doctor

import (
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// ignoredAttributes lists a Broker's topics whose attributes require a feature that the Broker lacks.
type ignoredAttributes struct {
	reserveTime, lite []string
}

func findIgnoredAttributes(b *Broker, topics *protocol.TopicConfigTable) (ignored ignoredAttributes) {
	tiered := b.canArchive || b.Config["messageStorePlugIn"] != ""
	lmq := b.Config["enableLmq"] == "true" && b.Config["enableMultiDispatch"] == "true"
	for name, topic := range topics.TopicConfigTable {
		if topic == nil {
			continue
		}
		if hours := topic.Attributes["reserve.time"]; !tiered && hours != "" && hours != "-1" {
			ignored.reserveTime = append(ignored.reserveTime, name)
		}
		if !lmq && topic.Attributes["message.type"] == "LITE" {
			ignored.lite = append(ignored.lite, name)
		}
	}
	return ignored
}

// noteExpiry records a topic's expire.after.seconds on one of its Brokers. The shortest counts.
func (t *Topic) noteExpiry(r topicRetention) {
	if expiry := time.Duration(r.expirySeconds) * time.Second; expiry > 0 && (t.ExpireAfter == 0 || expiry < t.ExpireAfter) {
		t.ExpireAfter = expiry
	}
}

func reserveTimeIgnored(_ *Snapshot, b *Broker) *Finding {
	topics := b.ignored.reserveTime
	if b.ID != adminclient.MasterID || len(topics) == 0 {
		return nil
	}
	return &Finding{
		Level: Warning, What: i18n.T("ignores reserve.time of {1} {1|topic|topics}", len(topics)),
		Evidence: i18n.T("This Broker has neither an archive nor tiered storage. Messages of {1} are deleted after {2} hours, like all others.", slices.Min(topics), b.Config["fileReservedTime"]),
		Remedy:   i18n.T("Run a release of rocketd that has the archive. Otherwise set fileReservedTime to the retention that you need, and reset the attribute with updateTopic --keep -a +reserve.time=-1."),
	}
}

func liteUnsupported(_ *Snapshot, b *Broker) *Finding {
	topics := b.ignored.lite
	if b.ID != adminclient.MasterID || len(topics) == 0 {
		return nil
	}
	return &Finding{
		Level: Warning, What: i18n.T("cannot serve lite consumers of {1} {1|topic|topics}", len(topics)),
		Evidence: i18n.T("{1} has message.type=LITE, and this Broker has no light message queues.", slices.Min(topics)),
		Remedy:   i18n.T("Set enableLmq=true and enableMultiDispatch=true, and restart the Broker."),
	}
}
