// SPDX-License-Identifier: Apache-2.0

// find.go: the search for a message by ID or key on all Brokers, and the evidence if there is none.

package messagetrack

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// Query names a message by ID or key. With both, a message matches either.
type Query struct {
	ID, Key string
	Topic   string // empty: search all topics
	Group   string // empty: answer for every group of the message's topic
}

// Result has the traces of the matching messages, oldest first, or else Missing.
type Result struct {
	Traces  []Trace
	Missing *Outcome
	Notes   []i18n.Phrase // the limits that the search has reached
}

// Find searches for messages and traces them.
func (t *Tracer) Find(q Query) (a Result) {
	q.ID = strings.TrimSpace(q.ID)
	found, searched, notes := t.search(q)
	if upper := q; len(found) == 0 && strings.ToUpper(q.ID) != q.ID { // not at first: the Go client's IDs have lowercase digits
		upper.ID = strings.ToUpper(q.ID)
		found, searched, notes = t.search(upper)
	}
	var origins []origin
	for _, m := range slices.Backward(found) {
		if len(origins) == maxMessages {
			notes = append(notes, i18n.T("Only the newest {1} messages are shown.", maxMessages))
			break
		}
		// A record outside the message's own topic adds nothing to a message that is already listed.
		isCopy := RealTopic(m) != m.Topic || t.ownerOf(m) != "" && m.Topic != q.Topic
		if isCopy && slices.ContainsFunc(origins, func(o origin) bool { return o.m.ID() == m.ID() }) {
			continue
		}
		o := origin{m: m, topic: m.Topic, complete: true}
		if isCopy {
			o = t.originOf(m)
		}
		if (q.Topic == "" || q.Topic == o.topic) && !slices.ContainsFunc(origins, func(other origin) bool { return same(other.m, o.m) }) {
			origins = append(origins, o)
		}
	}
	slices.SortFunc(origins, func(a, b origin) int { return byStoreTime(a.m, b.m) })
	for _, o := range origins {
		a.Traces = append(a.Traces, t.trace(o, q.Group))
	}
	a.sort()
	if a.Notes = notes; len(origins) == 0 {
		a.Missing = new(t.missing(q, searched, found))
	}
	return a
}

// ByOffsetID returns the record with an offset message ID, or nil. The address in the ID only selects one of the known
// Brokers. broker and topic may be empty.
func ByOffsetID(a *adminclient.Admin, cluster *doctor.Snapshot, broker, topic, id string) (*adminclient.Message, error) {
	offset, named, ok := parseOffsetID(cluster, id)
	broker = cmp.Or(broker, named)
	for _, b := range cluster.AllServing() {
		if !ok || broker != "" && b.Name != broker || broker == "" && offset > b.Number("commitLogMaxOffset")+1<<40 {
			continue // skip implausible offsets: the ID may be a client-generated one
		}
		m, err := a.MessageAt(b.Holder, topic, offset)
		switch {
		case err == nil && strings.EqualFold(m.MsgID, id):
			return m, nil
		case err != nil && broker != "" && adminclient.CodeOf(err) != protocol.SystemError:
			return nil, err
		}
	}
	return nil, nil
}

// parseOffsetID returns the commit log offset in an offset message ID, and the Broker that has its address, if any.
func parseOffsetID(cluster *doctor.Snapshot, id string) (offset int64, broker string, ok bool) {
	host, offset, err := message.ParseOffsetMsgID(id)
	if at := slices.IndexFunc(cluster.Brokers, func(b *doctor.Broker) bool { return b.Addr == host.String() }); at >= 0 {
		broker = cluster.Brokers[at].Name
	}
	return offset, broker, err == nil && offset >= 0
}

func (t *Tracer) mayRead(topic string) bool {
	return t.allowed(remoting.OnTopic(topic, protocol.Sub|protocol.Get))
}

// search returns the matching records, oldest first, and the number of topics that it has searched.
func (t *Tracer) search(q Query) (found []*adminclient.Message, searched int, notes []i18n.Phrase) {
	m, err := ByOffsetID(&t.Admin, t.Cluster, "", "", q.ID)
	if errors.Is(err, adminclient.ErrUnreadable) { // its text names a topic that the user may have no permission for
		t.damage.Store(new(i18n.T("Offset message ID: {1}.", q.ID)))
		return nil, 1, nil
	}
	if _, broker, _ := parseOffsetID(t.Cluster, q.ID); !t.failed(broker, err) && m != nil && t.mayRead(RealTopic(m)) {
		return []*adminclient.Message{m}, 1, nil
	}
	topics, named := t.topicsToSearch(q)
	began, results := t.Admin.Clock.Now(), make([][]*adminclient.Message, len(topics))
	var left, capped atomic.Int64
	adminclient.Each(topics, func(i int, topic string) {
		if !t.mayRead(topic) || (i >= named && t.SearchTime > 0 && t.Admin.Clock.Since(began) > t.SearchTime) {
			left.Add(1)
			return
		}
		if q.ID != "" {
			results[i], _ = t.records(topic, adminclient.IndexedIDs, q.ID)
		}
		if keys := strings.Fields(q.Key); len(keys) > 0 { // each word of KEYS is indexed separately
			byKey, _ := t.records(topic, adminclient.IndexedKeys, keys[0])
			if len(byKey) >= maxCopies {
				capped.Add(1)
			}
			results[i] = append(results[i], slices.DeleteFunc(byKey, func(m *adminclient.Message) bool {
				return slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(strings.Fields(m.Keys()), key) })
			})...)
		}
	})
	if n := left.Load(); n > 0 {
		notes = append(notes, i18n.T("{1} {1|topic was|topics were} not searched, for lack of permission or time. Name the topic to search it.", n))
	}
	if capped.Load() > 0 {
		notes = append(notes, i18n.T("A Broker returns at most {1} messages per key. Use the message ID to find an older one.", maxCopies))
	}
	found = slices.DeleteFunc(slices.Concat(results...), func(m *adminclient.Message) bool { return isRecall(m) || !t.mayRead(RealTopic(m)) })
	slices.SortFunc(found, byStoreTime)
	return found, len(topics) - int(left.Load()), notes
}

// topicsToSearch lists the topics that can hold the message. The first named ones follow from the question; the rest
// are topics that the group does not read.
func (t *Tracer) topicsToSearch(q Query) (topics []string, named int) {
	listed := map[string]bool{}
	add := func(names ...string) {
		for _, name := range names {
			if !listed[name] && t.Cluster.Topic(name) != nil {
				topics, listed[name] = append(topics, name), true
			}
		}
	}
	add(q.Topic)
	add(holdingTopics...)
	groups, _ := t.groupsOf(q.Topic, q.Group)
	for _, name := range groups { // a retry or dead letter can outlive its original
		add(groupTopics(name, q.Topic)...)
		if g := t.Cluster.Group(name); g != nil && q.Topic == "" {
			for _, r := range g.Readings {
				add(r.Topic)
			}
		}
	}
	named = len(topics)
	for _, topic := range t.Cluster.Topics {
		if q.Topic == "" && (!topic.System || q.Group == "" && message.IsDLQTopic(topic.Name)) {
			add(topic.Name)
		}
	}
	return topics, named
}

// missing explains a search without a result. elsewhere are matching records of other topics than the question's.
func (t *Tracer) missing(q Query, searched int, elsewhere []*adminclient.Message) Outcome {
	o := outcome(NotFound, doctor.Warning, i18n.T("No message was found in {1} {1|topic|topics}.", searched))
	o.Findings = t.findings(cmp.Or(q.Topic, q.Group))
	if len(elsewhere) > 0 {
		o.add(i18n.T("The topic {1} has a matching message.", RealTopic(elsewhere[0])))
	}
	if q.Topic != "" && t.Cluster.Topic(q.Topic) == nil {
		o.add(i18n.T("No reachable Broker has the topic {1}.", q.Topic))
	}
	offset, named, isOffsetID := parseOffsetID(t.Cluster, q.ID)
	serving := t.Cluster.AllServing()
	adminclient.Each(serving, func(_ int, b *doctor.Broker) { t.brokers[b.Name]() })
	var sends, discards, horizons []i18n.Phrase
	reporters := map[string]string{}
	sent, hasTime := sendTime(q.ID, t.Cluster.At)
	covered := hasTime && !sent.After(t.Admin.Clock.Now()) && q.Topic == "" && len(serving) > 0 // every master's store covers that time
	for _, one := range serving {
		b := t.brokers[one.Name]()
		switch {
		case b.err != nil:
			o.addCaveat(i18n.T("{1} could not be searched, and may have the message: {2}", b.Name, b.err))
			continue
		case isOffsetID && named == b.Name && offset < number(b.status["commitLogMinOffset"]):
			if b.hasArchive() && t.incomplete.Load() {
				o.addCaveat(i18n.T("The archive of {1} may have the message, but a query has failed.", b.Name))
				break
			}
			return outcome(Expired, doctor.Critical, i18n.T("Expired: {1} has deleted the part of its commit log that this ID points to", b.Name), b.horizon())
		case b.config["messageIndexEnable"] == "false":
			o.addCaveat(i18n.T("{1} has messageIndexEnable=false, so it finds a message only by its offset message ID.", b.Name))
		case b.report == nil:
			sends = append(sends, i18n.T("{1} is a Java Broker, which does not record rejected sends.", b.Name))
		}
		covered = covered && b.ID == adminclient.MasterID && b.storeStart().Before(sent)
		if number(b.status["commitLogMinOffset"]) > 0 {
			horizons = append(horizons, b.horizon())
		} else if hasTime && b.storeStart().Sub(sent) > time.Second {
			horizons = append(horizons, i18n.T("The ID dates from {1}, if the producer has this time zone, but the store of {2} has nothing from before {3}. If the message went there, it was lost with an earlier store.", sent, b.Name, b.storeStart()))
		}
		for _, d := range b.discards() {
			if d.Topic != "" && (q.Topic != "" && d.Topic != q.Topic || !t.mayRead(d.Topic)) || q.Group != "" && d.Group != "" && d.Group != q.Group {
				continue
			}
			if d.HasID(q.ID) || d.HasID(strings.ToUpper(q.ID)) {
				o = discarded(d)
				o.Group = d.Group
				return o
			}
			if d.Group == "" && d.Cause != RolledBack && d.Cause != Recalled || d.Cause == diagnostics.CauseExpired { // the others leave a message to find
				discards = append(discards, i18n.T("{1} has recorded a discard ({2}) {3} ago: {4}", b.Name, d.Cause, ago(d.LastMs), strings.TrimPrefix(d.Topic+": "+d.Remark, ": ")))
			}
		}
		sends = append(b.rejectedSends(q.Topic, reporters), sends...)
	}
	if damage := t.damage.Load(); damage != nil {
		o = outcome(Unreadable, doctor.Critical, i18n.T("The message is unreadable: its record is damaged, and fails the Broker's CRC check."), *damage)
		o.add(i18n.T("A group that had not received the message before the damage skips it."))
		return o
	}
	if t.incomplete.Load() && !o.Uncertain {
		o.addCaveat(i18n.T("Some queries have failed, so the message may exist."))
	}
	o.add(slices.Concat(first(maxDetails, sends), first(maxDetails, discards), first(maxDetails, horizons))...)
	topics, _ := t.topicsToSearch(q)
	expiries := t.expiries(topics, sent)
	o.add(first(maxDetails, expiries)...)
	if covered && !o.Uncertain && searched == len(topics) && len(sends)+len(discards)+len(expiries) == 0 {
		o.add(i18n.T("The ID dates from {1}, if the producer has this time zone, and every Broker's store covers that time. If send returned this ID and the topic still exists, the producer uses another cluster: check its NameServer address and instanceName.", sent))
		return o
	}
	if topics = slices.DeleteFunc(topics, func(name string) bool { return t.Cluster.Topic(name).System || !t.mayRead(name) }); len(topics) > 0 {
		o.add(i18n.T("The search covers system topics for delayed, half and retried messages, and topics such as {1}.",
			strings.Join(first(maxDetails, topics), ", ")))
	}
	o.add(i18n.T("Possible causes that leave no record: the send failed in the client or went to another topic or cluster, the topic was deleted, or the ID or key is mistyped. Check the producer's SendResult."))
	return o
}

// sendTime returns when a client generated a message ID. A gRPC client's has the seconds since 2021. A remoting client's
// has the milliseconds since the month began in the client's time zone.
func sendTime(id string, now time.Time) (time.Time, bool) {
	const grpcSize, ipv4Size, ipv6Size, maxZoneDifference = 17, 16, 28, 26 * time.Hour
	raw, err := hex.DecodeString(id)
	switch n := len(raw); {
	case err == nil && n == grpcSize && raw[0] == 1:
		return time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(binary.BigEndian.Uint32(raw[9:])) * time.Second).In(now.Location()), true
	case err != nil || n != ipv4Size && n != ipv6Size || binary.BigEndian.Uint16(raw[n-12:]) == 0: // an offset ID has no process ID
		return time.Time{}, false
	}
	month, since := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location()), ago(int64(binary.BigEndian.Uint32(raw[len(raw)-6:])))
	if month.Add(since).Sub(now) > maxZoneDifference {
		month = month.AddDate(0, -1, 0)
	}
	return month.Add(since), true
}

// storeStart returns the time of a Broker's oldest message, or of its start if that is earlier and it has deleted nothing.
func (s *brokerState) storeStart() time.Time {
	ms := number(s.status["bootTimestamp"])
	if oldestMs := number(s.status["earliestMessageTimeStamp"]); oldestMs > 0 && (oldestMs < ms || number(s.status["commitLogMinOffset"]) > 0) {
		ms = oldestMs
	}
	return time.UnixMilli(ms)
}

// expiries names the topics whose expire.after.seconds may hide a message that was sent at a time, which is zero if unknown.
func (t *Tracer) expiries(topics []string, sent time.Time) (lines []i18n.Phrase) {
	age := t.Admin.Clock.Since(sent) // negative if the producer has another time zone
	for _, name := range topics {
		if after := t.Cluster.Topic(name).ExpireAfter; after > 0 && (age < 0 || age >= after) && t.mayRead(name) {
			lines = append(lines, i18n.T("Messages of {1} expire after {2} (expire.after.seconds), and are then no longer found.", name, after))
		}
	}
	return lines
}

func (s *brokerState) hasArchive() bool { return s.report != nil && s.report.Archive != nil }

func (s *brokerState) horizon() i18n.Phrase {
	if s.hasArchive() {
		return i18n.T("{1} has deleted its commit log from before {2}. Its archive has only the older messages that reserve.time, archiveReservedTime or archiveUnconsumedTime keep, and finds them only by their offset message ID.",
			s.Name, time.UnixMilli(number(s.status["earliestMessageTimeStamp"])))
	}
	return i18n.T("{1} has deleted the messages from before {2}, after fileReservedTime={3} or to free disk space.", s.Name, time.UnixMilli(number(s.status["earliestMessageTimeStamp"])), s.config["fileReservedTime"])
}

// rejectedSends describes the recently rejected sends that may have been for a topic, or for any if topic is empty. A Proxy
// reports to several Brokers, so reporters holds the Broker whose copy is used for each Proxy.
func (s *brokerState) rejectedSends(topic string, reporters map[string]string) (lines []i18n.Phrase) {
	if s.report == nil {
		return nil
	}
	slices.SortFunc(s.report.Sends, func(a, b diagnostics.Rejection) int { return cmp.Compare(a.LastMs, b.LastMs) })
	for _, r := range s.report.Sends {
		server := s.Name
		if r.Proxy != "" {
			if server = "Proxy " + r.Proxy; cmp.Or(reporters[r.Proxy], s.Name) != s.Name {
				continue
			}
			reporters[r.Proxy] = s.Name
		}
		if topic == "" || r.Topic == "" || r.Topic == topic {
			lines = append(lines, i18n.T("{1} has rejected {2} {2|send|sends} to {3}, the last one {4} ago: {5}", server, r.Count, cmp.Or(r.Topic, "?"), ago(r.LastMs), cmp.Or(r.Remark, r.Cause)))
		}
	}
	return lines
}

// rejectsPulls reports whether the Broker has rejected a group's request for messages within the last minute.
func (s *brokerState) rejectsPulls(group string) bool {
	return s.report != nil && slices.ContainsFunc(s.report.Rejections, func(r diagnostics.Rejection) bool {
		return r.Group == group && r.Kind == diagnostics.RejectedConsume && ago(r.LastMs) < time.Minute
	})
}

func ago(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
