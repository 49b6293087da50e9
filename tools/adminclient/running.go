// SPDX-License-Identifier: Apache-2.0

// running.go: a consumer's runtime status, which the Broker fetches from the client. Java: ConsumerRunningInfo. Codes:
// 105, 307.

package adminclient

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Running returns a consumer's runtime status, through the first Broker of its group that can reach the consumer.
func (a *Admin) Running(group, clientID string, stack bool) (*RunningInfo, error) {
	route, err := a.Route(message.RetryTopic(group))
	if err != nil {
		return nil, err
	}
	return FirstAnswer(route, func(addr string) (*RunningInfo, error) {
		return a.RunningAt(addr, group, clientID, stack)
	})
}

// RunningAt returns a consumer's runtime status, which the Broker at addr fetches from the client.
func (a *Admin) RunningAt(addr, group, clientID string, stack bool) (*RunningInfo, error) {
	header := protocol.ConsumerRunningInfoHeader{ConsumerGroup: group, ClientID: clientID, JstackEnable: stack}
	resp, err := a.CallServer(addr, Request(protocol.GetConsumerRunningInfo, header))
	if err != nil {
		return nil, err
	}
	return decodeRunningInfo(resp)
}

// decodeRunningInfo also accepts the Go client's thread dump, which is the last member and is not escaped. Since Go 1.27
// the dump can contain quotes and backslashes, in the labels of goroutines.
func decodeRunningInfo(resp *protocol.Command) (*RunningInfo, error) {
	members, rest, _ := bytes.Cut(resp.Body, []byte(`, "jstack":"`))
	dump, isLast := bytes.CutSuffix(rest, []byte(`" }`))
	if !isLast || !bytes.ContainsRune(dump, '\n') {
		return Decode[RunningInfo](resp, nil)
	}
	info, err := Decode[RunningInfo](&protocol.Command{Body: slices.Concat(members, []byte("}"))}, nil)
	if err != nil {
		return nil, err
	}
	info.Jstack = string(dump)
	return info, nil
}

// RunningInfo is the runtime status that a consumer reports. Java: ConsumerRunningInfo.
type RunningInfo struct {
	Properties      map[string]Setting                        `json:"properties"`
	SubscriptionSet []protocol.SubscriptionData               `json:"subscriptionSet"`
	MQTable         map[protocol.MessageQueue]HeldQueue       `json:"mqTable"`
	MQPopTable      map[protocol.MessageQueue]popProcessQueue `json:"mqPopTable"`
	// response times and TPS, keyed by topic
	StatusTable      map[string]consumeRates `json:"statusTable"`
	UserConsumerInfo map[string]string       `json:"userConsumerInfo"`
	Jstack           string                  `json:"jstack"`
}

// Setting is a consumer property, which some clients encode as a JSON string and others as a number.
type Setting string

func (s *Setting) UnmarshalJSON(data []byte) error {
	var text string
	if fastjson.Unmarshal(data, &text) != nil {
		text = string(data)
	}
	*s = Setting(text)
	return nil
}

type HeldQueue struct {
	CommitOffset            int64 `json:"commitOffset"`
	CachedMsgMinOffset      int64 `json:"cachedMsgMinOffset"`
	CachedMsgMaxOffset      int64 `json:"cachedMsgMaxOffset"`
	CachedMsgCount          int32 `json:"cachedMsgCount"`
	CachedMsgSizeInMiB      int32 `json:"cachedMsgSizeInMiB"`
	TransactionMsgMinOffset int64 `json:"transactionMsgMinOffset"`
	TransactionMsgMaxOffset int64 `json:"transactionMsgMaxOffset"`
	TransactionMsgCount     int32 `json:"transactionMsgCount"`
	Locked                  bool  `json:"locked"`
	TryUnlockTimes          int64 `json:"tryUnlockTimes"`
	LastLockMs              int64 `json:"lastLockTimestamp"`
	Droped                  bool  `json:"droped"`
	LastPullMs              int64 `json:"lastPullTimestamp"`
	LastConsumeMs           int64 `json:"lastConsumeTimestamp"`
}

func (q HeldQueue) String() string {
	stamp := func(ms int64) string {
		return strings.Replace(time.UnixMilli(ms).Format("20060102150405.000"), ".", "", 1)
	}
	return fmt.Sprintf("ProcessQueueInfo [commitOffset=%d, cachedMsgMinOffset=%d, cachedMsgMaxOffset=%d, cachedMsgCount=%d, cachedMsgSizeInMiB=%d, "+
		"transactionMsgMinOffset=%d, transactionMsgMaxOffset=%d, transactionMsgCount=%d, locked=%t, tryUnlockTimes=%d, lastLockTimestamp=%s, "+
		"droped=%t, lastPullTimestamp=%s, lastConsumeTimestamp=%s]",
		q.CommitOffset, q.CachedMsgMinOffset, q.CachedMsgMaxOffset, q.CachedMsgCount, q.CachedMsgSizeInMiB,
		q.TransactionMsgMinOffset, q.TransactionMsgMaxOffset, q.TransactionMsgCount, q.Locked, q.TryUnlockTimes, stamp(q.LastLockMs),
		q.Droped, stamp(q.LastPullMs), stamp(q.LastConsumeMs))
}

type popProcessQueue struct {
	WaitAckCount int32 `json:"waitAckCount"`
	Droped       bool  `json:"droped"`
	LastPopMs    int64 `json:"lastPopTimestamp"`
}

func (q popProcessQueue) String() string {
	return fmt.Sprintf("PopProcessQueueInfo [waitAckCount:%d, droped:%t, lastPopTimestamp:%d]", q.WaitAckCount, q.Droped, q.LastPopMs)
}

type consumeRates struct {
	PullRT            float64 `json:"pullRT"`
	PullTPS           float64 `json:"pullTPS"`
	ConsumeRT         float64 `json:"consumeRT"`
	ConsumeOKTPS      float64 `json:"consumeOKTPS"`
	ConsumeFailedTPS  float64 `json:"consumeFailedTPS"`
	ConsumeFailedMsgs int64   `json:"consumeFailedMsgs"`
}

// Pushes reports whether the consumer is a push consumer.
func (r *RunningInfo) Pushes() bool {
	return r.Properties["PROP_CONSUME_TYPE"] == protocol.ConsumePassively
}

// String formats the status like Java's ConsumerRunningInfo.formatString.
func (r *RunningInfo) String() string {
	var out strings.Builder
	p := func(format string, args ...any) { fmt.Fprintf(&out, format, args...) }
	p("#Consumer Properties#\n")
	for _, key := range slices.Sorted(maps.Keys(r.Properties)) {
		p("%-40s: %s\n", key, r.Properties[key])
	}
	p("\n\n#Consumer Subscription#\n")
	subs := slices.SortedFunc(slices.Values(r.SubscriptionSet), func(a, b protocol.SubscriptionData) int {
		return strings.Compare(a.Topic+"@"+a.SubString, b.Topic+"@"+b.SubString)
	})
	for i, sub := range subs {
		p("%03d Topic: %-40s ClassFilter: %-8t SubExpression: %s\n", i+1, sub.Topic, sub.ClassFilterMode, sub.SubString)
	}
	queues := SortQueues(r.MQTable)
	p("\n\n#Consumer Offset#\n%-64s  %-32s  %-4s  %-20s\n", "#Topic", "#Broker Name", "#QID", "#Consumer Offset")
	for _, mq := range queues {
		p("%-32s  %-32s  %-4d  %-20d\n", mq.Topic, mq.BrokerName, mq.QueueID, r.MQTable[mq].CommitOffset)
	}
	p("\n\n#Consumer MQ Detail#\n%-64s  %-32s  %-4s  %-20s\n", "#Topic", "#Broker Name", "#QID", "#ProcessQueueInfo")
	for _, mq := range queues {
		p("%-64s  %-32s  %-4d  %s\n", mq.Topic, mq.BrokerName, mq.QueueID, r.MQTable[mq])
	}
	p("\n\n#Consumer Pop Detail#\n%-32s  %-32s  %-4s  %-20s\n", "#Topic", "#Broker Name", "#QID", "#ProcessQueueInfo")
	for _, mq := range SortQueues(r.MQPopTable) {
		p("%-32s  %-32s  %-4d  %s\n", mq.Topic, mq.BrokerName, mq.QueueID, r.MQPopTable[mq])
	}
	p("\n\n#Consumer RT&TPS#\n%-64s  %14s %14s %14s %14s %18s %25s\n",
		"#Topic", "#Pull RT", "#Pull TPS", "#Consume RT", "#ConsumeOK TPS", "#ConsumeFailed TPS", "#ConsumeFailedMsgsInHour")
	for _, topic := range slices.Sorted(maps.Keys(r.StatusTable)) {
		t := r.StatusTable[topic]
		p("%-32s  %14.2f %14.2f %14.2f %14.2f %18.2f %25d\n", topic, t.PullRT, t.PullTPS, t.ConsumeRT, t.ConsumeOKTPS, t.ConsumeFailedTPS, t.ConsumeFailedMsgs)
	}
	p("\n\n#User Consume Info#\n")
	for _, key := range slices.Sorted(maps.Keys(r.UserConsumerInfo)) {
		p("%-40s: %s\n", key, r.UserConsumerInfo[key])
	}
	if r.Jstack != "" {
		p("\n\n#Consumer jstack#\n%s", r.Jstack)
	}
	return out.String()
}

// Stuck returns one line for each queue that the consumer cannot lock or unlock, or has stopped consuming.
func (r *RunningInfo) Stuck(clientID string, now int64) string {
	const maxIdleMs = int64(time.Minute / time.Millisecond)
	var out strings.Builder
	ordered := r.Ordered()
	for _, mq := range SortQueues(r.MQTable) {
		q := r.MQTable[mq]
		switch idle := now - q.LastConsumeMs; {
		case !r.Pushes():
		case ordered && !q.Locked:
			fmt.Fprintf(&out, "%s %s can't lock for a while, %dms\n", clientID, QueueText(mq), now-q.LastLockMs)
		case ordered && q.Droped && q.TryUnlockTimes > 0:
			fmt.Fprintf(&out, "%s %s unlock %d times, still failed\n", clientID, QueueText(mq), q.TryUnlockTimes)
		case !ordered && idle > maxIdleMs && q.CachedMsgCount > 0:
			fmt.Fprintf(&out, "%s %s can't consume for a while, maybe blocked, %dms\n", clientID, QueueText(mq), idle)
		}
	}
	return out.String()
}

// Settled reports whether this is a push consumer that has run for two minutes, so its subscriptions are stable.
func (r *RunningInfo) Settled(now int64) bool {
	const warmUpMs = int64(2 * time.Minute / time.Millisecond)
	startedMs, err := strconv.ParseInt(string(r.Properties["PROP_CONSUMER_START_TIMESTAMP"]), 10, 64)
	return err == nil && r.Pushes() && now-startedMs > warmUpMs
}

// Topics returns the consumer's subscriptions in a canonical form, so that equal subscriptions give equal strings.
func (r *RunningInfo) Topics() string {
	var all []string
	for _, sub := range r.SubscriptionSet {
		wanted := cmp.Or(strings.Join(slices.Sorted(slices.Values(sub.TagsSet)), " || "), sub.SubString, protocol.SubscribeAll)
		if !message.IsRetryTopic(sub.Topic) {
			all = append(all, sub.Topic+" ("+wanted+")")
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// Ordered reports whether the consumer consumes in order (MessageListenerOrderly).
func (r *RunningInfo) Ordered() bool {
	return compat.ParseBool(string(r.Properties["PROP_CONSUMEORDERLY"]))
}
