// SPDX-License-Identifier: Apache-2.0

// namespace.go: the declaration or deletion of a namespace gives its consumers' names other queues. Their offsets are
// meaningless there, so the Broker rejects their commits, and moves them to the group's offset or to the first message.

package offsetreset

import (
	"context"
	"strings"
	"sync"

	"rocketd/internal/clientnames"
	"rocketd/internal/model/namespace"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// maxNamespacedQueues limits the queues that are remembered for one connection.
const maxNamespacedQueues = 1 << 16

// namespacedReaders records where the connected consumers of namespaces have got their offsets.
type namespacedReaders struct {
	mu sync.Mutex
	// qualified says, by connection and by the client's own names, whether an offset is one of the queue ns%name.
	qualified map[uint64]map[queueReader]bool
}

func (n *namespacedReaders) get(peerID uint64, own queueReader) (qualified, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	qualified, known = n.qualified[peerID][own]
	return qualified, known
}

func (n *namespacedReaders) set(peerID uint64, own queueReader, qualified bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.qualified == nil {
		n.qualified = map[uint64]map[queueReader]bool{}
	}
	if n.qualified[peerID] == nil {
		n.qualified[peerID] = map[queueReader]bool{}
	}
	queues := n.qualified[peerID]
	if delete(queues, own); len(queues) < maxNamespacedQueues && len(own.reader) <= maxNameBytes && len(own.topic) <= maxNameBytes {
		queues[own.clone()] = qualified
	}
}

// PeerClosed drops the state of a connection.
func (t *Tracker) PeerClosed(peerID uint64) {
	t.namespaced.mu.Lock()
	defer t.namespaced.mu.Unlock()
	delete(t.namespaced.qualified, peerID)
}

// CheckCarriedOffset is an interceptor that keeps a consumer from skipping messages with an offset of another queue. It must
// follow the translation of names.
func (t *Tracker) CheckCarriedOffset(_ context.Context, c *remoting.Call) error {
	req, offsetField := c.Request(), "queueOffset"
	switch req.Code {
	case protocol.PullMessage, protocol.LitePullMessage, protocol.QueryConsumerOffset:
	case protocol.UpdateConsumerOffset:
		offsetField = "commitOffset"
	default:
		return nil
	}
	ns := clientnames.NamespaceOf(req)
	if ns == "" {
		return nil
	}
	group, _ := req.Field("consumerGroup")
	topic, _ := req.Field("topic")
	stored := queueReader{group, topic, int32(rpc.IntField(req, "queueId"))}
	own, qualified := stored, c.Translated()
	if qualified {
		own.reader, own.topic = namespace.Strip(ns, group), namespace.Strip(ns, topic)
	}
	was, known := t.namespaced.get(c.PeerID(), own)
	if known && was == qualified {
		return nil
	}
	if known || t.hasReadOnlyPlainQueue(stored, own) {
		if req.Code == protocol.QueryConsumerOffset { // the consumer may still use its old offset
			return nil
		}
		if start := t.continuesAt(c.PeerID(), stored); rpc.IntField(req, offsetField) > start {
			return t.dropCarriedOffset(c, stored, start)
		}
	}
	if req.Code != protocol.UpdateConsumerOffset {
		t.namespaced.set(c.PeerID(), own, qualified)
	}
	return nil
}

// hasReadOnlyPlainQueue recognizes the consumers that were not connected at the declaration: their group has an offset under
// the plain names, and none yet under the stored names.
func (t *Tracker) hasReadOnlyPlainQueue(stored, plain queueReader) bool {
	hasRead := func(r queueReader) bool {
		_, pulled := t.deps.Offsets.QueryPull(r.reader, r.topic, r.queueID)
		committed, _ := t.deps.Offsets.Query(r.reader, r.topic, r.queueID)
		return pulled || committed > 0
	}
	return stored != plain && !hasRead(stored) && hasRead(plain)
}

// continuesAt returns the highest offset at which a consumer skips nothing.
func (t *Tracker) continuesAt(peerID uint64, r queueReader) int64 {
	first, _, _ := t.store.QueueRange(r.topic, r.queueID)
	committed, _ := t.deps.Offsets.Query(r.reader, r.topic, r.queueID)
	if t.broadcastClientID(peerID, r.reader) != "" {
		committed = 0
	}
	return max(first, committed, 0)
}

// dropCarriedOffset rejects a commit, or schedules the reset that the handler of a pull then takes.
func (t *Tracker) dropCarriedOffset(c *remoting.Call, r queueReader, start int64) error {
	if c.Request().Code == protocol.UpdateConsumerOffset || !t.deps.IsMaster() {
		return protocol.Errorf(protocol.SystemError, "the namespace of the group %.255s was declared or deleted, so the consumer's offset in "+
			"queue %d of %.255s may belong to another queue; its next pull from the master corrects it", r.reader, r.queueID, r.topic)
	}
	if _, exists := t.deps.Topics.Get(r.topic); !exists && !strings.HasPrefix(r.topic, message.LMQPrefix) {
		return nil // the pull fails
	}
	r = r.clone()
	if client := t.broadcastClientID(c.PeerID(), r.reader); client != "" {
		t.deps.Offsets.Redirect(readerName(r.reader, client), r.topic, r.queueID, start)
	} else {
		t.deps.Offsets.AssignReset(r.reader, r.topic, r.queueID, start)
	}
	return nil
}
