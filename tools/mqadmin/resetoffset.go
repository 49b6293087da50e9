// SPDX-License-Identifier: Apache-2.0

// resetoffset.go: changes a consumer group's offsets: resetOffsetByTime, skipAccumulatedMessage, cloneGroupOffset.
// Java: ResetOffsetByTimeCommand, SkipAccumulationSubCommand, CloneGroupOffsetCommand. Codes: 15, 29, 30, 105, 202,
// 208, 222.
// Deviations: a single queue can also be reset to offset 0. -b alone resets only that Broker's queues, and an
// incomplete -q or -o is rejected; Java resets the whole topic in both cases. cloneGroupOffset does not change other
// topics.

package mqadmin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func resetOffsetByTimeCommand() *command {
	return &command{
		name: "resetOffsetByTime", class: "ResetOffsetByTimeCommand", text: "Reset consumer offset by timestamp(without client restart).", run: resetOffsetByTime,
		options: []option{
			{short: "g", long: "group", arg: true, required: true, text: "set the consumer group"},
			{short: "t", long: "topic", arg: true, required: true, text: "set the topic"},
			{short: "s", long: "timestamp", arg: true, required: true, text: "set the timestamp[now|currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]"},
			{short: "f", long: "force", arg: true, text: "set the force rollback by timestamp switch[true|false]. Deprecated."},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
			{short: "b", long: "broker", arg: true, text: "broker addr"},
			{short: "q", long: "queue", arg: true, text: "queue id"},
			{short: "o", long: "offset", arg: true, text: "Expect queue offset, not support old version broker"},
		},
	}
}

// offsetReset is the result of a reset.
type offsetReset struct {
	Group       string       `json:"group"`
	Topic       string       `json:"topic"`
	TimestampMs int64        `json:"timestamp"` // the time to reset to; -1 means the end of each queue
	Queues      []queueReset `json:"queues"`
}

type queueReset struct {
	BrokerName string `json:"brokerName,omitempty"`
	BrokerAddr string `json:"brokerAddr,omitempty"` // set if the queue was selected with -b
	QueueID    int32  `json:"queueId"`
	Offset     int64  `json:"offset"`
}

func resetOffsetByTime(s *session, o parsedOptions) error {
	at, err := s.parseTime(o.text("s"))
	if err != nil {
		return err
	}
	r := &reset{session: s, group: o.text("g"), topic: o.text("t"), cluster: o.text("c"), timestampMs: at, force: !o.has("f") || compat.ParseBool(o.text("f"))}
	switch {
	case o.has("q") && o.has("b"):
		queue, err := parseInt32(o.text("q"))
		if err != nil {
			return err
		}
		return r.oneQueue(o, queue)
	case o.has("q"), o.has("o"):
		return s.abort("To reset one queue, give both -b and -q; -o requires both.\n")
	}
	r.broker = o.text("b")
	details := "topic[" + r.topic + "], force[" + strconv.FormatBool(r.force) + "], timestamp(string)[" + o.text("s") + "], timestamp(long)[" + strconv.FormatInt(at, 10) + "]\n"
	return r.run("start reset consumer offset by specified, group["+r.group+"], "+details,
		"reset consumer offset by specified consumerGroup["+r.group+"], "+details, "#resetOffset")
}

// parseTime parses "now", Unix milliseconds, or a local time such as 2026-01-31#13:00:00:000.
func (s *session) parseTime(text string) (int64, error) {
	if text == "now" {
		return s.Clock.Now().UnixMilli(), nil
	}
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		s.warnIfSeconds(ms)
		return ms, nil
	}
	if seconds, millis, found := strings.CutLast(text, ":"); found {
		if t, err := time.ParseInLocation("2006-01-02#15:04:05.000", seconds+"."+millis, time.Local); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, adminclient.JavaError("IllegalArgumentException", "the time %q is neither in milliseconds nor like 2026-01-31#13:00:00:000", text)
}

// warnIfSeconds warns about a timestamp that is probably in seconds, as `date +%s` prints it. Small numbers get no
// warning, because they are commonly used for "from the beginning".
func (s *session) warnIfSeconds(ms int64) {
	if at := time.UnixMilli(ms).UTC(); time.Unix(ms, 0).Year() > 2000 && at.Year() < 1974 {
		s.warn(fmt.Errorf("warning: %d is in %s: the time is in milliseconds, not in seconds", ms, at.Format("January 2006")))
	}
}

func skipAccumulatedMessageCommand() *command {
	return &command{
		name: "skipAccumulatedMessage", class: "SkipAccumulationSubCommand", text: "Skip all messages that are accumulated (not consumed) currently.", run: skipAccumulatedMessage,
		options: []option{
			{short: "g", long: "group", arg: true, required: true, text: "set the consumer group"},
			{short: "t", long: "topic", arg: true, required: true, text: "set the topic"},
			{short: "f", long: "force", arg: true, text: "set the force rollback by timestamp switch[true|false]"},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
		},
	}
}

func skipAccumulatedMessage(s *session, o parsedOptions) error {
	r := &reset{session: s, group: o.text("g"), topic: o.text("t"), cluster: o.text("c"), timestampMs: -1, force: !o.has("f") || compat.ParseBool(o.text("f"))}
	return r.run("", "", "#rollbackOffset")
}

// reset resets a consumer group's offsets in all queues of a topic.
type reset struct {
	*session
	group, topic, cluster string
	broker                string // Broker address; empty means all Brokers
	timestampMs           int64  // the time to reset to; -1 means the end of each queue
	force                 bool
}

// reportDownGroups fails the command if a replica group of the topic's clusters is down. The route omits it, so its offsets stay.
func (r *reset) reportDownGroups(brokers []protocol.BrokerData) {
	info, err := r.Clusters()
	if err != nil {
		return // the route came from the same NameServers
	}
	for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
		if slices.ContainsFunc(brokers, func(b protocol.BrokerData) bool { return b.Cluster == cluster }) {
			_ = r.eachDownGroup(info, cluster, r.fail) // as above
		}
	}
}

// run requests the reset from each Broker. Brokers older than 5.0 reject it if no consumer is online; mqadmin then
// commits the offsets itself and prints different columns.
func (r *reset) run(online, offline, lastColumn string) error {
	route, err := r.Route(adminclient.RouteTopic(r.topic, r.cluster))
	if err != nil {
		return err
	}
	if r.broker != "" {
		// Use the address of -b directly: it may differ from the address that the Broker registered.
		route.BrokerDatas = []protocol.BrokerData{{BrokerAddrs: map[int64]string{adminclient.MasterID: r.broker}}}
	} else {
		r.reportDownGroups(route.BrokerDatas)
	}
	result := offsetReset{Group: r.group, Topic: r.topic, TimestampMs: r.timestampMs}
	offsets := map[protocol.MessageQueue]int64{}
	for _, b := range route.BrokerDatas {
		addr, ok := adminclient.AnyAddr(b)
		if !ok {
			continue
		}
		end := int64(-1) // -1 selects the offset by timestamp
		body, err := adminclient.Decode[protocol.ResetOffset](r.CallServer(addr, adminclient.Request(protocol.InvokeBrokerToResetOffset, protocol.ResetOffsetHeader{
			Topic: r.topic, Group: r.group, TimestampMs: r.timestampMs, IsForce: r.force, Offset: &end,
		})))
		if adminclient.CodeOf(err) == protocol.ConsumerNotOnline {
			return r.offline(route, result, offline, lastColumn)
		}
		if err != nil {
			return err
		}
		maps.Copy(offsets, body.OffsetTable)
	}
	r.printf("%s%-40s  %-40s  %-40s\n", multiline(online), "#brokerName", "#queueId", "#offset")
	for _, mq := range adminclient.SortQueues(offsets) {
		r.printf("%-40s  %-40d  %-40d\n", truncate(mq.BrokerName, 32), mq.QueueID, offsets[mq])
		result.Queues = append(result.Queues, queueReset{BrokerName: mq.BrokerName, QueueID: mq.QueueID, Offset: offsets[mq]})
	}
	return r.report(result)
}

// offline resets the offsets of a group without online consumers by committing them directly.
func (r *reset) offline(route *protocol.TopicRoute, result offsetReset, heading, lastColumn string) error {
	r.printf("%s%-20s  %-20s  %-20s  %-20s  %-20s  %-20s\n", multiline(heading), "#brokerName", "#queueId", "#brokerOffset", "#consumerOffset", "#timestampOffset", lastColumn)
	for _, b := range route.BrokerDatas {
		addr, ok := adminclient.AnyAddr(b)
		if !ok {
			continue
		}
		now, err := r.offsetsAt(addr)
		if err != nil {
			return err
		}
		for _, mq := range adminclient.SortQueues(now) {
			found, err := r.offsetAtTime(addr, mq.QueueID)
			if err != nil {
				return err
			}
			offset := now[mq].ConsumerOffset
			if r.force || found <= offset {
				offset = found
				if err := r.Commit(addr, r.group, r.topic, mq.QueueID, offset); err != nil {
					return err
				}
			}
			r.printf("%-20s  %-20d  %-20d  %-20d  %-20d  %-20d\n", truncate(mq.BrokerName, 32), mq.QueueID, now[mq].BrokerOffset, now[mq].ConsumerOffset, found, offset)
			result.Queues = append(result.Queues, queueReset{BrokerName: mq.BrokerName, QueueID: mq.QueueID, Offset: offset})
		}
	}
	return r.report(result)
}

// offsetsAt returns the group's offsets in a Broker's queues, or the minimum offsets if the group has consumed nothing.
func (r *reset) offsetsAt(addr string) (map[protocol.MessageQueue]protocol.ConsumeOffset, error) {
	stats, err := r.ConsumeStatsAt(addr, r.group, "")
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(stats.OffsetTable, func(mq protocol.MessageQueue, _ protocol.ConsumeOffset) bool { return mq.Topic != r.topic })
	if len(stats.OffsetTable) > 0 {
		return stats.OffsetTable, nil
	}
	topic, err := r.TopicStatsAt(addr, r.topic)
	if err != nil {
		return nil, err
	}
	found := map[protocol.MessageQueue]protocol.ConsumeOffset{}
	for mq, offsets := range topic.OffsetTable {
		found[mq] = protocol.ConsumeOffset{BrokerOffset: offsets.MaxOffset, ConsumerOffset: offsets.MinOffset}
	}
	return found, nil
}

func (r *reset) offsetAtTime(addr string, queue int32) (int64, error) {
	if r.timestampMs == -1 {
		return r.QueryOffset(addr, adminclient.Request(protocol.GetMaxOffset, protocol.GetMaxOffsetHeader{Topic: r.topic, QueueID: queue}))
	}
	return r.QueryOffset(addr, adminclient.Request(protocol.SearchOffsetByTimestamp, protocol.SearchOffsetHeader{Topic: r.topic, QueueID: queue, TimestampMs: r.timestampMs}))
}

// oneQueue resets the group's offset in one queue of the Broker -b.
func (r *reset) oneQueue(o parsedOptions, queue int32) error {
	addr := o["b"]
	r.printf("start reset consumer offset by specified, group[%s], topic[%s], queueId[%d], broker[%s], timestamp(string)[%s], timestamp(long)[%d]\n",
		r.group, r.topic, queue, addr, o.text("s"), r.timestampMs)
	var offset int64
	var err error
	if o.has("o") {
		offset, err = adminclient.LongNumber(o.text("o"))
	} else {
		offset, err = r.QueryOffset(addr, adminclient.Request(protocol.SearchOffsetByTimestamp, protocol.SearchOffsetHeader{Topic: r.topic, QueueID: queue, TimestampMs: r.timestampMs}))
	}
	if err != nil {
		return err
	}
	older, err := r.is4x(addr)
	if err != nil {
		return err
	}
	if older {
		if _, err := r.ConsumersAt(addr, r.group); err == nil {
			return adminclient.ClientFailure("A broker of 4.x cannot reset one queue while consumers of the group are online")
		}
	}
	r.printf("reset consumer offset to %d\n", offset)
	if err := r.Commit(addr, r.group, r.topic, queue, offset); err != nil && !errors.Is(err, rpc.ErrCommitIgnored) { // a reset follows
		return err
	}
	result := offsetReset{r.group, r.topic, r.timestampMs, []queueReset{{BrokerAddr: addr, QueueID: queue, Offset: offset}}}
	if older {
		return r.report(result)
	}
	// Notify the online consumers.
	if _, err := r.CallBroker(addr, adminclient.Request(protocol.InvokeBrokerToResetOffset, protocol.ResetOffsetHeader{Topic: r.topic, Group: r.group, QueueID: &queue, Offset: &offset})); err != nil {
		return err
	}
	return r.report(result)
}

// is4x reports whether a Broker is older than 5.0. Such a Broker ignores the queue ID in INVOKE_BROKER_TO_RESET_OFFSET
// and would reset all queues.
func (s *session) is4x(addr string) (bool, error) {
	info, err := s.RuntimeInfo(addr)
	version := info["brokerVersionDesc"]
	return strings.HasPrefix(version, "V4_") || strings.HasPrefix(version, "V3_"), err
}

func cloneGroupOffsetCommand() *command {
	return &command{
		name: "cloneGroupOffset", class: "CloneGroupOffsetCommand", text: "Clone offset from other group.", run: cloneGroupOffset,
		options: []option{
			{short: "s", long: "srcGroup", arg: true, required: true, text: "set source consumer group"},
			{short: "d", long: "destGroup", arg: true, required: true, text: "set destination consumer group"},
			{short: "t", long: "topic", arg: true, required: true, text: "set the topic"},
			{short: "o", long: "offline", arg: true, text: "the group or the topic is offline"},
		},
	}
}

func cloneGroupOffset(s *session, o parsedOptions) error {
	source, topic := o.text("s"), o.text("t")
	r := &reset{session: s, group: o.text("d"), topic: topic}
	stats, err := s.ConsumeStats("", source, "")
	if err != nil {
		return err
	}
	route, err := s.Route(topic)
	if err != nil {
		return err
	}
	result := offsetReset{Group: r.group, Topic: topic, TimestampMs: s.Clock.Now().UnixMilli()}
	otherTopics := map[string]bool{}
	for _, mq := range adminclient.SortQueues(stats.OffsetTable) {
		if mq.Topic != topic && !message.IsRetryTopic(mq.Topic) {
			otherTopics[mq.Topic] = true
		}
		offset := stats.OffsetTable[mq].ConsumerOffset
		i := slices.IndexFunc(route.BrokerDatas, func(b protocol.BrokerData) bool { return b.BrokerName == mq.BrokerName })
		if mq.Topic != topic || i < 0 || offset < 0 {
			continue
		}
		addr, _ := adminclient.AnyAddr(route.BrokerDatas[i])
		if err := r.Commit(addr, r.group, r.topic, mq.QueueID, offset); err != nil {
			return err
		}
		result.Queues = append(result.Queues, queueReset{BrokerName: mq.BrokerName, QueueID: mq.QueueID, Offset: offset})
	}
	if len(otherTopics) > 0 {
		s.warn(fmt.Errorf("warning: the offsets of %s in other topics were not cloned; run the command for each of %s",
			source, strings.Join(slices.Sorted(maps.Keys(otherTopics)), ", ")))
	}
	if len(result.Queues) == 0 {
		return adminclient.ClientFailure("%s has no offsets in %s, so there is nothing to clone", source, topic)
	}
	s.printf("clone group offset success. srcGroup[%s], destGroup=[%s], topic[%s]", source, r.group, topic)
	return s.report(result)
}
