// SPDX-License-Identifier: Apache-2.0

// Package offsetreset decides where consumers start and resume in a queue when their own offset is missing or stale: in
// new and recreated queues, after a reset, after a loss of messages, and when a broadcast consumer switches between a
// Proxy and the Broker. Committed offsets are stored by package metadata.
//
// offsetreset.go: the Tracker, and the redirection of pulls.
package offsetreset

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/broker/internal/clients"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
	"rocketd/store"
	"rocketd/store/metadata"
)

const (
	maxNameBytes = 255 // the maximum length of a tracked client id or topic name
	tickInterval = 5 * time.Second
)

// Store is the part of the message store that a Tracker reads.
type Store interface {
	QueueRange(topic string, queueID int32) (first, end int64, ok bool)
	TagsCodeAt(topic string, queueID int32, offset int64) (phyOffset int64, size int32, tagsCode int64, ok bool)
	OffsetFrom(topic string, queueID int32, phyOffset int64) int64
	OffsetByTime(topic string, queueID int32, tsMs int64, upper bool) (int64, error)
	Marks() store.Marks
	ConfirmOffset() int64
}

// NameServers lists the Broker's NameServers; see registrar.Registrar.
type NameServers interface {
	Addrs() []string
	Healthy() []string
}

// Settings is the configuration of a Tracker. It may change at run time.
type Settings struct {
	TrackBroadcasts     bool          // record the pull offsets of broadcast consumers
	OfflineTTL, IdleTTL time.Duration // when the offsets of a disconnected and of a connected consumer expire
}

// Deps are the dependencies of a Tracker.
type Deps struct {
	// PoppedOffsets returns the offsets of a group's slowest gRPC broadcast client, in a new map. It may be nil.
	PoppedOffsets func(group, topic string) map[int32]int64

	Clock        clockwork.Clock
	Log          zerolog.Logger
	Settings     func() Settings
	Topics       *metadata.Topics
	Groups       *metadata.Groups
	Offsets      *metadata.Offsets
	Consumers    *clients.Consumers
	StartLog     StartLog
	ClientsFile  *jsontable.File
	IsMaster     func() bool
	LogStart     func() int64                      // the minimum offset of the commit log
	SaveOffsets  func() error                      // saves Offsets, and includes them in the slaves' next sync
	AwaitOffsets func() error                      // waits until Offsets is saved and replicated
	WakePulls    func(topic string, queueID int32) // wakes the long-polling pulls of a queue

	BrokerName  string
	NameServers NameServers
	// Call sends a request to another server. An error response becomes an error that rpc.Rejected recognizes.
	Call func(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error)

	// OnScaleOut is called for each group that reads a new topic on another Broker. It may be nil.
	OnScaleOut func(group, topic string)
	// AdoptGroups auto-creates groups of other Brokers, with their consumeMessageOrderly. It may be nil.
	AdoptGroups func(ordered map[string]bool) error
	// OnUnknownGroups is called for each new topic whose query has failed. It may be nil.
	OnUnknownGroups func(topic string)
	// IsRecent reports whether a new group still gets a queue whose first message is at a commit log offset.
	IsRecent func(phyOffset int64) bool
}

// Tracker holds the start offsets and the broadcast offsets of one Broker. It is safe for concurrent use.
type Tracker struct {
	deps       Deps
	store      Store
	broadcasts *clients.Broadcasts
	starts     peerOffsets // the start offsets that broadcast consumers have not requested yet
	pullStarts pullStarts
	queried    peerOffsets // the offsets that connections have recently queried, as a consumer without an offset does
	queriedMin peerOffsets // likewise the min offsets
	unsaved    unsavedStarts
	logged     loggedStarts
	declared   declaredGroups
	recovery   store.RecoveryStep // of the start offsets
	moves      recentMoves
	namespaced namespacedReaders
	clients    *knownClients
	reusedFrom atomic.Pointer[protocol.LogPosition] // the end of the commit log after a loss of messages at this start, or nil
}

// New returns a Tracker. Call Open before using it.
func New(deps Deps) *Tracker {
	return &Tracker{
		deps: deps, broadcasts: clients.NewBroadcasts(deps.Consumers, deps.Clock), clients: newKnownClients(deps.ClientsFile),
		moves: recentMoves{entries: map[queueReader]move{}},
	}
}

// Open attaches the store.
func (t *Tracker) Open(store Store) {
	t.store = store
	t.moves.unknown.expires = t.deps.Clock.Now().Add(reconnectTime)
}

// ClientsTable returns the table of known broadcast consumers, which the caller loads and saves.
func (t *Tracker) ClientsTable() *jsontable.Kept { return t.clients.Kept }

// Run periodically commits the offsets of broadcast groups, a last time when ctx ends, and expires unused state.
func (t *Tracker) Run(ctx context.Context) error {
	ticker := t.deps.Clock.NewTicker(tickInterval)
	defer ticker.Stop()
	for {
		t.declareAfterChanges()
		select {
		case <-ctx.Done():
			t.CommitBroadcasts()
			return nil
		case <-ticker.Chan():
			t.CommitBroadcasts()
			t.starts.expire(t.deps.Clock.Now())
			t.expirePullStarts()
			t.queried.expire(t.deps.Clock.Now())
			t.queriedMin.expire(t.deps.Clock.Now())
			t.moves.expire(t.deps.Clock.Now(), func(r queueReader) bool { return t.deps.Offsets.HasBackward(r.reader, r.topic, r.queueID) })
		}
	}
}

// Groups returns the consumer groups that have offsets in a topic, without the pseudo-groups of broadcast consumers.
func (t *Tracker) Groups(topic string) []string {
	return slices.DeleteFunc(t.deps.Offsets.GroupsOf(topic), func(name string) bool { return strings.Contains(name, "@") })
}

// Reset moves a group to new offsets, given by queue id. Each member of a broadcast group is moved individually.
func (t *Tracker) Reset(group, topic string, offsets map[int32]int64) {
	broadcast := t.IsBroadcasting(group)
	if _, connected := t.deps.Consumers.Group(group); broadcast || !connected {
		t.resetMembers(group, topic, offsets)
	}
	if !broadcast {
		for queueID, offset := range offsets {
			t.deps.Offsets.AssignReset(group, topic, queueID, offset)
		}
	}
}

// TakeReset returns the offset that a pull must move to: after a reset, or when the queue was recreated and the consumer's
// offset is stale. code is the response code, or Success for no move.
func (t *Tracker) TakeReset(peerID uint64, h *protocol.PullHeader) (offset int64, code int32) {
	client := ""
	if t.deps.Offsets.RedirectsClients() {
		client = t.broadcastClientID(peerID, h.ConsumerGroup)
	}
	if client == "" {
		return t.takeGroupReset(peerID, h)
	}
	return t.takeMemberReset(queueReader{readerName(h.ConsumerGroup, client), h.Topic, h.QueueID}, peerID, h)
}

func (t *Tracker) queueEnd(topic string, queueID int32) int64 {
	_, end, _ := t.store.QueueRange(topic, queueID)
	return max(end, 0)
}
