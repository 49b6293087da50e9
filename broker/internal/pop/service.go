// SPDX-License-Identifier: Apache-2.0

// service.go: the Service, its dependencies, and what the rest of the Broker reads or resets.

package pop

import (
	"context"
	"math"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/groupcommit"
	"rocketd/broker/internal/longpoll"
	"rocketd/broker/internal/stats"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/metrics"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store"
	"rocketd/store/metadata"
)

// Settings are the keys of POP consumption. The fields equal those of broker.PopSettings, which documents them.
type Settings struct {
	MaxPopPollingSize                  int64
	PopPollingSize                     int32
	PopFromRetryProbability            int32
	PopFromRetryProbabilityForPriority int32
	PriorityOrderAsc                   bool
	EnablePopMessageThreshold          bool
	PopInflightMessageThreshold        int64
	ReviveInterval                     int64
	SkipWhenCKRePutReachMaxTimes       bool
	InitPopOffsetByCheckMsgInMem       bool
	EnableRetryTopicV2                 bool
	RetrieveMessageFromPopRetryTopicV1 bool
	UseSeparateRetryQueue              bool
	PopResponseReturnActualRetryTopic  bool
}

// Config is the configuration, which can change at run time.
type Config struct {
	Settings
	BrokerIP1        string
	BrokerPermission int32
	TimerMaxDelaySec int32 // also the longest invisible time
	LightQueues      bool
	MaxPollTime      time.Duration
}

// Filter selects messages by tag hash and by record. A nil function matches every message.
type Filter struct {
	Tags   func(tagsCode int64) bool
	Record func(rec []byte) bool
	Wakes  func(rec []byte) bool // replaces Record for a new message, if Record has side effects
}

// Deps holds the dependencies of a Service.
type Deps struct {
	SlavesMayAct bool // enableSlaveActingMaster

	Config       func() Config
	BrokerName   string
	StoreHost    netip.AddrPort
	ReviveTopic  string
	ReviveQueues int32

	OrdersFile, BufferFile *jsontable.File

	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Parked  *longpoll.Table
	Stats   *stats.Stats
	Clock   clockwork.Clock
	Log     zerolog.Logger
	Random  func(n int32) int32

	Role       Role
	Cluster    Cluster
	Accounting Accounting

	OrderedWaits *clients.OrderedWaits
	// ReadLimit returns the offset at which an ordered pop must stop. It may be nil.
	ReadLimit func(group, topic string, queueID int32, from int64) (end int64)
	// SpansBrokers reports whether a topic's message groups are placed on several Brokers. It may be nil.
	SpansBrokers func(topic string) bool
	// Rewound is called when a group will read a queue again from an offset on. It may be nil.
	Rewound func(group, topic string, queueID int32, offset int64)

	// HandingOver reports whether the next master may not learn of a pop. A woken pop then times out.
	HandingOver func() bool

	FindGroup func(name, topic string) (*protocol.GroupConfig, bool) // may create the group
	// Reject logs a rejected pop with its remedy, and returns err.
	Reject       func(group, topic string, err error, remedy string) error
	Filter       func(h *protocol.PopHeader) (Filter, error)
	MatchArrival func(Filter) func(store.Arrival) bool // builds the filter that wakes a parked pop; nil matches all
	PutError     func(err error) error                 // converts a failed write into the client's error

	// Retained returns the lowest offset whose message can still be redelivered, even if it has expired. It may be nil.
	Retained func(topic string, queueID int32) int64
	Archived func(topic string, queueID int32, offset int64) (*message.Message, error) // see ReviverDeps

	// Guard returns nil unless the group's members subscribe differently. It can wait for the slaves, and may be nil.
	Guard func(peer uint64, h *protocol.PopHeader, first, peek bool) (Guard, error)
	// AsideGuard replaces a nil Guard in a set-aside queue, unless it returns nil too. It may be nil.
	AsideGuard func(peer uint64, h *protocol.PopHeader) Guard

	// These serve the acks and changes of invisible time that name a lite topic.
	AckLite    func(h *protocol.AckHeader) (applied bool, err error)
	ChangeLite func(h *protocol.ChangeInvisibleHeader) (_ *protocol.ChangeInvisibleResult, applied bool, err error)

	Positions   Positions                                        // where a new group starts with CONSUME_FROM_LAST_OFFSET
	Schedule    func(m *message.Message, deliverMs string) error // moves m to the timer topic unless it is due
	EnsureTopic func(topic *protocol.TopicConfig) (*protocol.TopicConfig, error)
	GrowTopic   func(topic *protocol.TopicConfig, formerQueues int32) error
}

// Accounting records the messages that a group fails, or passes without consuming them; see accounting.Service.
type Accounting interface {
	BeforeStart(q Queue, offset int64)
	BeforeCorrection(q Queue)
	Scanned(q Queue, from, next, passed, lost int64, hasFilter bool)
	Unreadable(q Queue, from, count int64)
	Unacknowledged(group, topic string, ordered bool)
	Retried(q Queue, offset int64)
	AckedLate(group, topic string, popTimeMs int64)
	DiscardPopped(d diagnostics.Discard, at diagnostics.Place)
}

// Role is the Broker's role in its replica group; see replication.Manager. On a Broker that accepts no writes, checkpoints
// and acks are buffered and redeliveries are forwarded.
type Role interface {
	AcceptsWrites() bool
	ActsAsMaster() bool
	MayActAsMaster() bool
	CheckReadable() error
	CheckWritable() error
	CheckStillMaster() error
	MayHaveSuccessor() bool
	CheckGrantsLeases() error
	Durability() groupcommit.For
	AwaitOffsets(ctx context.Context) error
	HasReplicatedSince(t time.Time) bool
	ParkUntilDurable(c *remoting.Call, waitFor groupcommit.For, endOffset int64, header any)
}

// Cluster sends requests to other Brokers; see cluster.Client.
type Cluster interface {
	Route(ctx context.Context, topic string) (*protocol.TopicRoute, error)
	Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error)
	Send(ctx context.Context, addr string, m *message.Message) error
	Forward(m *message.Message, topic string) error // to any master that has the topic
}

// Positions chooses and saves the start offsets of new groups; see offsetreset.Tracker.
type Positions interface {
	MayBeReused(phyOffset int64) bool
	NoteRead(group, topic string)
	GroupStart(group, topic string, queueID int32) (offset int64, byAttribute bool)
	ChoosePopStart(group, topic string, queueID int32, offset int64)
	SaveStarts(group, topic string) error
	CheckStartsRecovered() error
}

// Service is the POP component of one Broker.
type Service struct {
	Deps
	store *store.Store
	timer *delay.Timer // nil if the timer is disabled; all pops are then rejected
	// recoveredEnd is the end of the commit log when this master started.
	recoveredEnd int64
	firstPop     sync.Once

	queues          Queues
	inflight        Flights
	own             ownPops
	unacked         unackedPops
	watermark       reviveWatermark
	changing        [64]sync.Mutex // by queue and offset: the retry of a stalled change of invisible time must replace it
	orders          *Orders
	buffer          *Interim
	returnedAt      atomic.Value // the time.Time at which a master last accepted a buffered record
	nextReviveQueue atomic.Uint32
	recordsWritten  atomic.Int64 // the number of checkpoints and acks written since startup

	written, read, retries metrics.Tally
}

// New returns a Service without touching the disk. Open must be called before the first request.
func New(d Deps) *Service {
	s := &Service{Deps: d, orders: NewOrders(d.OrdersFile), buffer: NewInterim(d.BufferFile)}
	s.orders.outdated = func(q Queue, offset int64) bool { return d.Offsets.Outdated(q.Group, q.Topic, q.QueueID, offset) }
	return s
}

// Open attaches the opened store and the timer.
func (s *Service) Open(st *store.Store, timer *delay.Timer) { s.store, s.timer = st, timer }

// Table is a metadata table that the caller loads at startup and saves periodically.
type Table interface {
	Load() error
	Save() error
}

// Orders returns the persisted state of ordered pops (consumerOrderInfo.json).
func (s *Service) Orders() *Orders { return s.orders }

// Buffer returns the table of buffered checkpoints and acks (buffer.go).
func (s *Service) Buffer() Table { return s.buffer }

// Outstanding describes the unacknowledged messages of a consumer group in one queue.
type Outstanding struct {
	Inflight   int64 // the number of unacknowledged messages from unordered pops
	Oldest     int64 // the lowest offset of those in-flight messages, or math.MaxInt64
	OrderedEnd int64 // the offset after the last in-flight message of an ordered pop, or 0
	AckedAhead int64 // the number of messages behind the committed offset that an ordered pop has finished
}

// Outstanding returns what a group has popped from a queue and not acknowledged.
func (s *Service) Outstanding(q Queue) Outstanding {
	return Outstanding{int64(s.inflight.Count(q)), s.inflight.Oldest(q), s.orders.HeldEnd(q), s.currentWindow(q).finished()}
}

// RedeliveryMs returns when a popped message is delivered again, or 0 if it is not in flight in an unordered pop.
func (s *Service) RedeliveryMs(q Queue, offset int64) int64 {
	return s.inflight.RedeliveryMs(q, offset)
}

// Unacked is the first message of a queue that a group has popped and not acknowledged.
type Unacked struct {
	Offset, VisibleMs, Inflight int64 // Inflight includes the later messages
	Deliveries                  int32 // 0 unless the pop was ordered
}

// FirstUnacked returns false if the group has acknowledged all that it has popped from the queue.
func (s *Service) FirstUnacked(q Queue) (Unacked, bool) {
	out := s.Outstanding(q)
	if out.Inflight > 0 && out.Oldest != math.MaxInt64 {
		return Unacked{out.Oldest, max(s.RedeliveryMs(q, out.Oldest)-AgainAfter.Milliseconds(), 0), out.Inflight, 0}, true
	}
	offset, unblockMs, deliveries := s.orders.FirstUnacked(q)
	committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID)
	return Unacked{offset, unblockMs, max(out.OrderedEnd-offset-out.AckedAhead, min(out.OrderedEnd, 1)), deliveries}, deliveries > 0 && offset >= committed
}

// KeyWindow describes the window of a queue in which a group locks keys. It reads up to two messages.
func (s *Service) KeyWindow(q Queue) diagnostics.KeyWindow {
	d, first, blocking := s.orders.describe(q)
	if first >= 0 {
		d.MessageGroup = s.messageGroupAt(q, first)
	}
	if blocking >= 0 {
		d.Blocking = s.messageGroupAt(q, blocking)
	}
	return d
}

// Overdue reports whether the revive service is about to redeliver a popped message without more time passing.
func (s *Service) Overdue() bool {
	nowMs := s.nowMs()
	return !s.watermark.caughtUp(nowMs) && s.inflight.Overdue(nowMs)
}

// RecordsInTimer returns how many of the checkpoints and acks written since startup are still in the timer.
func (s *Service) RecordsInTimer() int64 {
	records := s.recordsWritten.Load()
	if records == 0 {
		return 0
	}
	for _, t := range s.timer.Topics() {
		if t.Topic == s.ReviveTopic {
			records -= t.Fired
		}
	}
	return max(records, 0)
}

// ForgetIf drops the outstanding messages and the metrics of deleted groups or topics.
func (s *Service) ForgetIf(deleted func(group, topic string) bool) {
	gone := func(q Queue) bool { return deleted(q.Group, q.Topic) }
	s.orders.ForgetIf(gone)
	s.forgetPops(gone)
	for _, tally := range []*metrics.Tally{&s.written, &s.read, &s.retries} {
		tally.DeleteFunc(func(labels []string) bool { return deleted(labels[0], labels[1]) })
	}
}

func (s *Service) forgetPops(gone func(Queue) bool) {
	s.inflight.ForgetIf(gone)
	s.own.forgetIf(gone)
}

// RepairOrders drops the ordered POP state that no longer matches the group's offset or the queue.
func (s *Service) RepairOrders() {
	s.orders.Reconcile(func(q Queue) (committed, end int64) {
		committed, _ = s.Offsets.Query(q.Group, q.Topic, q.QueueID)
		_, end, _ = s.store.QueueRange(q.Topic, q.QueueID)
		return committed, end
	})
}

// OriginalTopic returns the original topic if topic is a POP retry topic of the group, and otherwise topic itself.
func OriginalTopic(topic, group string) string {
	for _, prefix := range [...]string{message.PopRetryTopic("", group), message.PopRetryTopicV2("", group)} {
		if original, ok := strings.CutPrefix(topic, prefix); ok {
			return original
		}
	}
	return topic
}

// GroupTombstone returns the key under which metadata.Topics.Removed records a consumer group's deletion, so that its older
// popped messages are not redelivered. The key cannot clash with a topic, because no topic name contains '@'.
func GroupTombstone(group string) string { return "@" + group }

// queueCount bounds the queue count of a topic, which an edited topics.json may set to anything.
func queueCount(n int32) int32 { return min(max(n, 0), 65_536) }

func (s *Service) nowMs() int64 { return s.Clock.Now().UnixMilli() }
