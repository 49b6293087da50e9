// SPDX-License-Identifier: Apache-2.0

// retention.go: findings about retention settings that are about to cost messages or disk space.

package doctor

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// topicRetention has a topic's retention attributes on one Broker. 0 means that one is not set.
type topicRetention struct {
	reserveHours, expirySeconds int64
	compacted                   bool
}

func retentionOf(attributes map[string]string) topicRetention {
	return topicRetention{
		reserveHours: positive(attributes["reserve.time"]), expirySeconds: positive(attributes["expire.after.seconds"]),
		compacted: attributes["cleanup.policy"] == "COMPACTION",
	}
}

// findRetention leaves out the topics that have none of the attributes.
func findRetention(topics *protocol.TopicConfigTable) map[string]topicRetention {
	found := map[string]topicRetention{}
	for name, topic := range topics.TopicConfigTable {
		if topic == nil || len(topic.Attributes) == 0 {
			continue
		}
		if r := retentionOf(topic.Attributes); r != (topicRetention{}) {
			found[name] = r
		}
	}
	return found
}

func positive(text string) int64 {
	n, _ := strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
	return max(n, 0)
}

// KeptHours returns how long the Broker keeps the consumed and unconsumed messages of a topic with these attributes, while its
// disk has room. +Inf means no limit.
func (b *Broker) KeptHours(attributes map[string]string) (consumed, unconsumed float64) {
	r := retentionOf(attributes)
	if !b.canArchive {
		r = topicRetention{compacted: r.compacted}
	}
	return b.keptHours(r, positive(b.Config["fileReservedTime"]))
}

func (b *Broker) keptHours(r topicRetention, localHours int64) (consumed, unconsumed float64) {
	limit := math.Inf(1)
	if r.expirySeconds > 0 {
		limit = float64(r.expirySeconds) / time.Hour.Seconds()
	}
	if r.compacted {
		return limit, limit
	}
	hours := max(localHours, cmp.Or(r.reserveHours, positive(b.Config["archiveReservedTime"])))
	return min(float64(hours), limit), min(float64(max(hours, b.unconsumedHours())), limit)
}

// unconsumedHours returns archiveUnconsumedTime, whose default of -1 keeps the backlog for 30 days.
func (b *Broker) unconsumedHours() int64 {
	if b.Config["archiveUnconsumedTime"] == "-1" {
		return 30 * 24
	}
	return positive(b.Config["archiveUnconsumedTime"])
}

func (b *Broker) describeRetention(topic string) string {
	r := b.retention[topic]
	settings := []string{"fileReservedTime=" + b.Config["fileReservedTime"]}
	add := func(key string, value int64) {
		if value > 0 {
			settings = append(settings, key+"="+strconv.FormatInt(value, 10))
		}
	}
	add("archiveReservedTime", positive(b.Config["archiveReservedTime"]))
	add("archiveUnconsumedTime", b.unconsumedHours())
	add("reserve.time", r.reserveHours)
	add("expire.after.seconds", r.expirySeconds)
	if r.compacted {
		settings = append(settings, "cleanup.policy=COMPACTION")
	}
	return strings.Join(settings, ", ")
}

// keepsLonger returns a master of b's cluster that keeps a topic longer than b, or nil.
func keepsLonger(t *Topic, b *Broker) *Broker {
	if t.System || !slices.ContainsFunc(t.Parts, func(p Part) bool { return p.Broker == b }) {
		return nil
	}
	for _, p := range t.Parts {
		other := p.Broker
		if other == b || other.ID != adminclient.MasterID || other.Cluster != b.Cluster || !other.canArchive {
			continue
		}
		if b.keepsShorter(t.Name, other) {
			return other
		}
	}
	return nil
}

// keepsShorter compares the retention of a topic, or with "" that of the topics without attributes. fileReservedTime alone makes no
// difference, because it follows the size of each disk.
func (b *Broker) keepsShorter(topic string, other *Broker) bool {
	localHours := positive(b.Config["fileReservedTime"])
	consumed, unconsumed := b.keptHours(b.retention[topic], localHours)
	otherConsumed, otherUnconsumed := other.keptHours(other.retention[topic], localHours)
	return consumed < otherConsumed || unconsumed < otherUnconsumed
}

// slaveRetentionDiffers compares only the configuration, because topic attributes are replicated.
func slaveRetentionDiffers(slave, master *Broker) *Finding {
	if master == nil || master.ID != adminclient.MasterID || !master.canArchive {
		return nil
	}
	if !slave.keepsShorter("", master) && !master.keepsShorter("", slave) {
		return nil
	}
	return &Finding{
		detail: slave.Addr, Level: Warning, What: i18n.T("a slave has other retention times than its master"),
		Evidence: i18n.T("{1} has {2}, but its master has {3}. The shorter times delete messages while their Broker is master.",
			slave.Addr, slave.describeRetention(""), master.describeRetention("")),
		Remedy: i18n.T("Give all replicas the same archiveReservedTime and archiveUnconsumedTime."),
	}
}

// promotionShortenedRetention does not need the former master, which may be down.
func promotionShortenedRetention(_ *Snapshot, b *Broker) *Finding {
	if b.Err != nil || b.report == nil || b.report.FormerArchiveTimes == "" {
		return nil
	}
	return &Finding{
		detail: b.Addr, Level: Warning, What: i18n.T("keeps messages for a shorter time than its former master"),
		Evidence: i18n.T("{1} has {2}, but its former master had {3}.", b.Addr, b.describeRetention(""), b.report.FormerArchiveTimes),
		Remedy:   i18n.T("Raise the keys and restart the Broker before retention deletes messages. If the change is intended, a restart ends this warning."),
	}
}

func retentionDiffers(s *Snapshot, b *Broker) *Finding {
	if !b.canArchive {
		return nil
	}
	if b.ID != adminclient.MasterID {
		return slaveRetentionDiffers(b, s.serving[b.Name])
	}
	var names []string
	for name, t := range s.topics {
		if keepsLonger(t, b) != nil {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	name := slices.Min(names)
	other := keepsLonger(s.topics[name], b)
	return &Finding{
		Level: Warning, What: i18n.T("keeps {1} {1|topic|topics} for a shorter time than another master", len(names)),
		Evidence: i18n.T("For {1}, {2} has {3}, but {4} has {5}.", name, b.Name, b.describeRetention(name), other.Name, other.describeRetention(name)),
		Remedy:   i18n.T("Set the attributes on all masters with updateTopic -c --keep -a, and give all Brokers the same archive settings."),
	}
}

func archiveDeletionPending(_ *Snapshot, b *Broker) *Finding {
	a := b.Archive()
	if a == nil || a.Pending == nil {
		return nil
	}
	p := a.Pending
	return &Finding{
		Level: Warning, What: i18n.T("will delete {1} of archived messages at {2}", i18n.Bytes(p.Bytes), time.UnixMilli(p.AtMs)),
		Evidence: i18n.T("Messages of {1} up to {2} have expired, because their retention time was lowered or the clock has jumped.",
			strings.Join(p.Topics, ", "), time.UnixMilli(p.NewestMs)),
		Remedy: i18n.T("To keep them, raise reserve.time or archiveReservedTime, which are in hours, or correct the clock."),
	}
}

func archiveMoved(_ *Snapshot, b *Broker) *Finding {
	a := b.Archive()
	if a == nil || a.PreviousLocation == "" {
		return nil
	}
	return &Finding{
		detail: b.Addr, Level: Critical, What: i18n.T("archives nothing, because the archive's location has changed"),
		Evidence: i18n.T("{1} used {2}, and now has {3}. Last error: {4}", b.Addr, a.PreviousLocation, a.Location, a.Error),
		Remedy:   i18n.T("Restore archiveUrl, objectStoreEndpoint, brokerClusterName and brokerName, or copy all objects to the new location."),
	}
}

// archiveFillsDisk reports an archive on the commit log's partition that could not double in size.
func archiveFillsDisk(_ *Snapshot, b *Broker) *Finding {
	a, disk := b.Archive(), b.Disk()
	if a == nil || !a.OnLogPartition || disk.Percent <= 0 || a.Bytes <= disk.FreeBytes {
		return nil
	}
	evidence := i18n.T("It takes {1} on {2}, and {3} are free. A full disk deletes other topics' messages early, and then rejects sends.",
		i18n.Bytes(a.Bytes), b.Addr, i18n.Bytes(disk.FreeBytes))
	if sizes := a.CompactedBytes; len(sizes) > 0 {
		largest := slices.MaxFunc(slices.Sorted(maps.Keys(sizes)), func(x, y string) int { return cmp.Compare(sizes[x], sizes[y]) })
		evidence = i18n.T("{1} {2}", evidence, i18n.T("The compacted topic {1} has {2}, and never expires.", largest, i18n.Bytes(sizes[largest])))
	}
	return &Finding{
		detail: b.Addr, Level: Warning, What: i18n.T("the archive is filling the commit log's disk"), Evidence: evidence,
		Remedy: i18n.T("Move the archive to another partition or to S3, add disk space, or lower reserve.time."),
	}
}
