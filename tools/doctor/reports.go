// SPDX-License-Identifier: Apache-2.0

// reports.go: reads the status that the members of a group report (ConsumerRunningInfo): who holds which queue, with
// which settings, and where the listener threads are.

package doctor

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// member is a consumer that has reported its status.
type member struct {
	*adminclient.RunningInfo
	id       string
	listener string // the class of a Java push consumer's listener, or ""

	frame       string // the application code in which most of its busy listener threads are
	busyThreads int    // how many are there
	dumpedAt    time.Time
}

// keptProperties are the client settings that rules use. A snapshot keeps no others, which may be secret.
var keptProperties = []string{
	"PROP_CONSUME_TYPE", "PROP_CONSUMEORDERLY", "PROP_THREADPOOL_CORE_SIZE", "allocateMessageQueueStrategy", "messageModel", "autoCommit", "pullInterval",
	"pullThresholdForQueue", "pullThresholdSizeForQueue", "namespaceV2",
}

// javaDefaults has the defaults of the client settings that a review lists if they differ.
var javaDefaults = map[string]string{
	"maxReconsumeTimes": "-1", "consumeTimeout": "15", "pullInterval": "0", "pullBatchSize": "32", "pullThresholdForQueue": "1000", "consumeThreadMin": "20",
	"consumeThreadMax": "20", "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET", "suspendCurrentQueueTimeMillis": "1000", "persistConsumerOffsetInterval": "5000",
	"consumeMessageBatchMaxSize": "1", "consumeConcurrentlyMaxSpan": "2000", "popInvisibleTime": "60000",
}

// listenerObject matches Java's default text for an object, and captures its top-level class.
var listenerObject = regexp.MustCompile(`^([\w.]+)(?:\$[\w$/.]*)?@[0-9a-f]+$`)

func newMember(id string, info *adminclient.RunningInfo) *member {
	m := &member{RunningInfo: info, id: id}
	if match := listenerObject.FindStringSubmatch(string(info.Properties["messageListener"])); match != nil {
		m.listener = match[1]
	}
	for topic, rates := range info.StatusTable {
		if m.isGo() { // it reports the time of its pulls instead
			rates.ConsumeRT = 0
			info.StatusTable[topic] = rates
		}
	}
	maps.DeleteFunc(info.Properties, func(key string, _ adminclient.Setting) bool {
		return !slices.Contains(keptProperties, key) && javaDefaults[key] == ""
	})
	maps.DeleteFunc(info.MQTable, func(_ protocol.MessageQueue, held adminclient.HeldQueue) bool { return held.Droped })
	info.UserConsumerInfo, info.Jstack = nil, ""
	return m
}

// pops recognizes a gRPC consumer by its empty status.
func (m *member) pops() bool {
	return len(m.MQPopTable) > 0 || len(m.Properties)+len(m.SubscriptionSet)+len(m.MQTable) == 0
}

func (m *member) holdsAt(broker string) bool {
	return slices.ContainsFunc(adminclient.SortQueues(m.MQTable), func(mq protocol.MessageQueue) bool { return mq.BrokerName == broker })
}

// listenerTime returns the mean time of a listener call in the member's slowest topic.
func (m *member) listenerTime() (longest time.Duration) {
	for _, rates := range m.StatusTable {
		longest = max(longest, millis(int64(rates.ConsumeRT)))
	}
	return longest
}

// strategy returns the simple class name of a Java client's allocation strategy, or "".
func (m *member) strategy() string {
	class, _, _ := strings.Cut(string(m.Properties["allocateMessageQueueStrategy"]), "@")
	class, _, _ = strings.Cut(class, "$$") // the name of a generated class differs between processes
	return class[strings.LastIndexByte(class, '.')+1:]
}

// holderOf returns a member that holds a queue, preferably with its lock, or nil.
func (r *consumerReports) holderOf(mq protocol.MessageQueue) (holder *member) {
	for _, m := range r.members {
		if held, holds := m.MQTable[mq]; holds && (holder == nil || held.Locked) {
			holder = m
		}
	}
	return holder
}

// sharedQueue returns a queue that two push consumers in clustering mode hold.
func (r *consumerReports) sharedQueue() (protocol.MessageQueue, bool) {
	holders := map[protocol.MessageQueue]string{}
	for _, m := range r.members {
		for _, mq := range adminclient.SortQueues(m.MQTable) {
			if holders[mq] = cmp.Or(holders[mq], m.id); holders[mq] != m.id && m.Pushes() && !message.IsRetryTopic(mq.Topic) {
				return mq, true
			}
		}
	}
	return protocol.MessageQueue{}, false
}

// twoWith returns two members that report different values, or nil.
func (r *consumerReports) twoWith(value func(*member) string) (a, b *member) {
	for _, m := range r.members {
		if value(m) != "" {
			if a = cmp.Or(a, m); value(a) != value(m) {
				return a, m
			}
		}
	}
	return nil, nil
}

// allocation describes how the members share the queues of a topic.
func (r *consumerReports) allocation(topic string) i18n.Phrase {
	if a, b := r.twoWith((*member).strategy); a != nil {
		return i18n.T("{1} uses {2}, but {3} uses {4}.", a.id, a.strategy(), b.id, b.strategy())
	}
	var shares i18n.List
	for _, m := range r.members {
		var queues i18n.List
		for _, mq := range adminclient.SortQueues(m.MQTable) {
			if mq.Topic == topic {
				queues = append(queues, i18n.T("{1}/{2}", mq.BrokerName, mq.QueueID))
			}
		}
		if queues == nil {
			queues = i18n.List{i18n.T("none")}
		}
		shares = append(shares, i18n.T("{1} ({2})", m.id, abbreviate(queues)))
	}
	return i18n.T("The consumers and their queues: {1}.", abbreviate(shares))
}

// silence names the members that did not report their status. It is empty if all did.
func (r *consumerReports) silence() i18n.Phrase {
	if len(r.silent) == 0 {
		return i18n.Phrase{}
	}
	return i18n.T("These consumers do not report their status: {1}.", abbreviate(r.silent))
}

var (
	// runtimeFrame matches the frames of the Java and Go runtimes, which say only that a thread waits.
	runtimeFrame = regexp.MustCompile(`^(goroutine |\s|(java|javax|jdk|sun|runtime|sync|time|syscall|internal|net|io|os|bufio|context|crypto)[./])`)
	// listenerThread matches the name of a Java consumer's thread. Clients before 4.9.3 omit the group.
	listenerThread = regexp.MustCompile(`^ConsumeMessageThread_(?:(.*)_)?\d+$`)
)

// readThreads finds where most of a group's busy listener threads are, in a Java or Go client's thread dump.
func (m *member) readThreads(dump, group string) {
	counts := map[string]int{}
	for thread := range strings.SplitSeq(strings.ReplaceAll(dump, "\r\n", "\n"), "\n\n") {
		name, _, isJava := strings.Cut(thread, "TID: ")
		lines := strings.Split(thread, "\n")
		if name = strings.TrimSpace(name); isJava {
			own := listenerThread.FindStringSubmatch(name)
			if lines = lines[1:]; own == nil || !strings.HasPrefix(group, own[1]) || !strings.Contains(thread, "$ConsumeRequest.run") {
				continue
			}
		} else if !strings.Contains(thread, "(*pushConsumer).consumeInner") {
			continue
		}
		for _, frame := range lines {
			if isJava {
				frame = strings.TrimSpace(strings.TrimPrefix(frame, name))
			} else if at := strings.LastIndexByte(frame, '('); at > 0 {
				frame = frame[:at] // the arguments differ between goroutines
			}
			if !runtimeFrame.MatchString(frame) {
				if counts[frame]++; counts[frame] > m.busyThreads {
					m.frame, m.busyThreads = strings.Clone(frame), counts[frame]
				}
				break
			}
		}
	}
}
