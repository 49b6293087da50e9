// SPDX-License-Identifier: Apache-2.0

// Package messagetrack finds out what became of a message, and why: where it is stored, and its state for each consumer group.
// `mqadmin doctor -i` and the console's message trace show the result. It sends standard requests, so it also works with
// Java Brokers, which record no skips and do not report unacknowledged pops.
//
// messagetrack.go: the result types, and the queries that the other files share.
package messagetrack

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// The states of an Outcome. Scripts match them (docs/reference/message-states.md).
const (
	NotFound      = "not-found"
	Expired       = "expired"
	Uncommitted   = "transaction-pending"
	RolledBack    = "rolled-back"
	Scheduled     = "scheduled"
	Recalled      = "recalled"
	Stored        = "stored"
	NotSubscribed = "not-subscribed"
	Filtered      = "filtered"
	Unreadable    = "unreadable"
	Waiting       = "waiting"
	InFlight      = "in-flight"
	Consumed      = "consumed"
	Retrying      = "retrying"
	DeadLetter    = "dead-letter"
	Discarded     = "discarded"
	Unknown       = "unknown"
)

const (
	maxCopies   = 64  // the most records that a Broker returns for one key
	maxListed   = 100 // groups per message, and events from one trace record
	maxDetails  = 10  // lines of one kind, such as one for each consumer
	maxMessages = 20  // messages that are traced for one key; the newest are kept
)

// Trace is the history and the current state of one stored message.
type Trace struct {
	Message  *adminclient.Message // the record in its topic; a half, delayed or retry record if there is none
	Topic    string               // the topic that the producer sent to
	Events   []Event              // the send, and then the others by time
	Outcomes []Outcome            // one for each consumer group, or one without a group
	Advice   any                  // a phrase that says how to get more events, or nil

	first *adminclient.Message // its oldest record
}

// Event is something that happened to a message.
type Event struct {
	Ms         int64
	Source     string // a host or Broker; empty if Group is the source
	Group      string
	What       i18n.Phrase
	Note       any
	Level      doctor.Level
	DeadLetter bool
}

// Outcome is the current state of a message for a consumer group, or for all groups if Group is empty.
type Outcome struct {
	Group     string
	State     string
	Level     doctor.Level
	Summary   i18n.Phrase
	Details   []i18n.Phrase    // the evidence, and what cannot be known
	Uncertain bool             // the evidence also allows another state; Details says why
	Cause     string           // the cause of a discard, as the Broker has recorded it
	Client    string           // the consumer that owns the message's queue, or the client that caused a discard
	DueMs     int64            // the time of the next delivery, if it is known
	Findings  []doctor.Finding // the problems that may hold the message up

	// Held is the latest record of a message in the states Scheduled and Uncommitted. A recall, commit or rollback names it.
	Held *adminclient.Message
	// Retry is the record in the group's retry topic to which the state refers. It is nil if that is the original message.
	Retry *adminclient.Message
}

func outcome(state string, level doctor.Level, summary i18n.Phrase, details ...i18n.Phrase) Outcome {
	return Outcome{State: state, Level: level, Summary: summary, Details: details}
}

func (o *Outcome) add(details ...i18n.Phrase) { o.Details = append(o.Details, details...) }

// addCaveat adds reasons why the state may be another one.
func (o *Outcome) addCaveat(reasons ...i18n.Phrase) {
	o.Uncertain = o.Uncertain || len(reasons) > 0
	o.add(reasons...)
}

// Deps holds the dependencies of a Tracer.
type Deps struct {
	Admin   adminclient.Admin
	Cluster *doctor.Snapshot
	// Allowed reports whether the user has a permission. If it is nil, only the Brokers check permissions.
	Allowed func(protocol.Need) bool
	// Failed is called, possibly concurrently, for each failed query that leaves the result incomplete.
	Failed func(broker string, err error)
	// Decompress decompresses the body of a client's trace record.
	Decompress func(m *adminclient.Message, maxBytes int64)
	// SearchTime limits the search in topics that the question does not name. 0 means no limit.
	SearchTime     time.Duration
	HideProperties bool // the result must not contain the values of user properties
}

// Tracer answers one question. It caches what Brokers and consumers report, so it must not be reused later.
type Tracer struct {
	Deps
	brokers    map[string]func() *brokerState
	incomplete atomic.Bool                 // a query has failed
	damage     atomic.Pointer[i18n.Phrase] // names a damaged record that a query has found

	mu         sync.Mutex // serializes the queries to consumers: concurrent ones can block a Java client that is in several groups
	members    map[string][]member
	memberTime time.Duration // spent on those queries
}

// New returns a Tracer.
func New(d Deps) *Tracer {
	d.Admin.UnpackBytes = 0
	t := &Tracer{Deps: d, brokers: map[string]func() *brokerState{}, members: map[string][]member{}}
	for _, b := range d.Cluster.AllServing() {
		t.brokers[b.Name] = sync.OnceValue(func() *brokerState { return t.queryBroker(b) })
	}
	return t
}

func (t *Tracer) allowed(need protocol.Need) bool { return t.Allowed == nil || t.Allowed(need) }

func (t *Tracer) failed(broker string, err error) bool {
	if errors.Is(err, adminclient.ErrUnreadable) {
		t.damage.Store(new(i18n.T("{1} reports that {2}.", broker, err)))
	}
	if err != nil {
		t.incomplete.Store(true)
		t.Failed(broker, err)
	}
	return err != nil
}

// brokerState is read from the Broker itself: the snapshot may be older than a skip.
type brokerState struct {
	*doctor.Broker
	err            error
	status, config map[string]string
	report         *diagnostics.BrokerReport // nil for a Java Broker
}

func (t *Tracer) queryBroker(b *doctor.Broker) *brokerState {
	s := &brokerState{Broker: b}
	req := adminclient.Request(protocol.GetBrokerRuntimeInfo, protocol.Empty{})
	req.SetField(diagnostics.Field, "true")
	info, err := adminclient.Decode[protocol.KVTable](t.Admin.CallBroker(b.Addr, req))
	if err == nil {
		s.status = info.Table
		s.config, err = t.Admin.ConfigAt(b.Addr, protocol.GetBrokerConfig)
	}
	if text, ok := s.status[diagnostics.Field]; ok && err == nil {
		s.report = new(diagnostics.BrokerReport)
		err = fastjson.Unmarshal([]byte(text), s.report)
	}
	s.err = err
	t.failed(b.Name, err)
	return s
}

func (s *brokerState) discards() []diagnostics.Discarded {
	if s.report == nil {
		return nil
	}
	return s.report.Discards
}

// discarded describes a recorded discard of any cause.
func discarded(d diagnostics.Discarded) Outcome {
	o := outcome(Discarded, doctor.Critical, i18n.T("Not consumed: skipped or discarded ({1})", d.Cause))
	if o.Cause, o.Client = d.Cause, d.Client; d.Remark != "" {
		o.add(i18n.T("The Broker's latest record for this cause: {1}", d.Remark))
	}
	return o
}

// records returns the records of a topic with an ID or key, oldest first and without their bodies. complete is false if
// a query has failed. If the snapshot lacks the topic, which may be newer, it queries the Broker at home.
func (t *Tracer) records(topic, kind, key string, home ...adminclient.Holder) (all []*adminclient.Message, complete bool) {
	all, complete = t.recordsWithBodies(topic, kind, key, home...)
	for _, m := range all {
		m.Body = nil
	}
	return all, complete
}

func (t *Tracer) recordsWithBodies(topic, kind, key string, home ...adminclient.Holder) (all []*adminclient.Message, complete bool) {
	query := adminclient.Query{Topic: topic, Key: key, Kind: kind, Most: maxCopies, ToMs: math.MaxInt64}
	complete = true
	for _, p := range t.Cluster.Parts(topic) {
		found, err := t.Admin.QueryAt(p.Broker.Holder, query)
		all, complete = append(all, found...), !t.failed(p.Broker.Name, err) && complete
	}
	for _, at := range home {
		if !slices.ContainsFunc(t.Cluster.Parts(topic), func(p doctor.Part) bool { return p.Broker.Name == at.Name }) {
			found, _ := t.Admin.QueryAt(at, query) // the topic probably does not exist
			all = append(all, found...)
		}
	}
	slices.SortFunc(all, byStoreTime)
	return all, complete
}

func byStoreTime(a, b *adminclient.Message) int {
	return cmp.Or(cmp.Compare(a.StoreTimestampMs, b.StoreTimestampMs), cmp.Compare(a.PhyOffset, b.PhyOffset))
}

func (t *Tracer) findings(name string) []doctor.Finding {
	found, _ := t.Cluster.About(name)
	return first(maxDetails, found)
}

// number parses a decimal number. It returns 0 for any other text.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func first[T any](n int, all []T) []T { return all[:min(n, len(all))] }
