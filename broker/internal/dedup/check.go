// SPDX-License-Identifier: Apache-2.0

// check.go: decides whether a send is a duplicate. If uncertain, it is stored: a consumer can handle a duplicate, but
// not a loss.

package dedup

import (
	"slices"

	"rocketd/protocol/message"
	"rocketd/store"
)

// Sender is the kind of client, which determines how far its message ids can be trusted.
type Sender int

const (
	// Client is a remoting client. Its id belongs to a message object, which an application may send many times.
	Client Sender = iota
	// Proxy sends for a gRPC client, which generates an id per send. The id is unique only within that client.
	Proxy
	// Router is cross-cluster replication. Its ids identify the source message, so a retry may come from another
	// process.
	Router
)

// Attempt is one message of a send.
type Attempt struct {
	Message *message.Message // the message as it would be stored
	Key     string           // the UNIQ_KEY that the client set
	Seconds int32            // the topic's deduplication window, in seconds
	Sender  Sender
	Conn    *Conn // the sender's connection; may be nil if the sender is a Proxy

	OneWay    bool               // the client expects no response, so this is not a retry
	Due       bool               // the scheduled message is already due; an earlier attempt may be in the timer topic
	Elsewhere []*message.Message // messages with this key on another Broker, which got an earlier attempt

	Patient bool // the caller can wait and check again if the result is still undecided
	Inline  bool // the check must not block on the disk
}

func (t *Attempt) until(now second) second { return now + second(t.Seconds) + 1 }

// Reason says why a send is stored although its key is in the window.
type Reason string

const (
	Content    Reason = "content"    // the stored message with this key has different content
	Connection Reason = "connection" // the client may have received the first response, so this is not a retry
	Reused     Reason = "reused"     // the key was used for several messages
	First      Reason = "first"      // the original is deleted, committed, rolled back or not yet stored
	Peer       Reason = "peer"       // the Broker of the first attempt did not respond
	Ambiguous  Reason = "ambiguous"  // another producer may have generated the same key
)

// Result is the outcome of a check. If the message is to be stored, the caller must call Stored or Failed afterwards.
type Result struct {
	Later bool             // no decision yet: repeat the check shortly, with Attempt.Inline false
	First *message.Message // the stored original if the send is a duplicate; nil if it must be stored
	Doubt Reason
	// NeedsUndelivered means that a retry of this send is recognised only after a call of Window.Undelivered.
	NeedsUndelivered bool

	claim entry
}

// Check decides whether an attempt is a duplicate. Of two concurrent attempts, one is to be stored; the other gets
// Later until that has happened.
func (w *Window) Check(t *Attempt) Result {
	v := w.check(t)
	v.NeedsUndelivered = t.ambiguous()
	return v
}

func (w *Window) check(t *Attempt) Result {
	now := w.now()
	w.lengthen(t.Seconds)
	claim := entry{w.hash(t.Message.Topic, t.Key), t.until(now), claimed}
	if t.Conn != nil {
		claim.offset += int64(t.Conn.id)
	}
	if !t.Due && t.Elsewhere == nil {
		if added, isReused := w.table.add(claim, 0, now); added {
			return Result{claim: claim}
		} else if isReused {
			return t.reused(now)
		}
	}
	mu := &w.checkLocks[claim.hash%shardCount]
	mu.Lock()
	defer mu.Unlock()
	v := w.compare(t, claim, now)
	if v.Later || v.First != nil {
		return v
	}
	// Mark the key as reused by the application, unless the reason is only a missing original or an ambiguous id.
	if v.Doubt != "" && v.Doubt != First && v.Doubt != Ambiguous && t.Sender == Client {
		claim.offset = reused
	} else {
		v.claim = claim
	}
	w.table.add(claim, maxPerHash, now)
	return v
}

// reused returns the result for a key that was used for several messages. If the connection is already excluded from
// deduplication, that is extended. It is not newly excluded: the hash may belong to another application's key.
func (t *Attempt) reused(now second) Result {
	if t.Conn.excluded(now) {
		t.Conn.exclude(t.until(now))
	}
	return Result{Doubt: Reused}
}

// Recalled records that a scheduled message was recalled, so that a later send is not treated as its duplicate.
func (w *Window) Recalled(key string) {
	if seconds := w.longest.Load(); seconds > 0 {
		now := w.now()
		w.table.add(entry{w.hash(message.TimerTopic, key), now + second(seconds) + 2, reused}, maxPerHash, now)
	}
}

func (w *Window) hash(topic, key string) uint32 { return w.table.mix(store.KeyHash(topic, key)) }

// compare checks an attempt against the records with the same key hash.
func (w *Window) compare(t *Attempt, claim entry, now second) Result {
	offsets := w.table.offsets(nil, claim.hash, now)
	if t.Due {
		offsets = w.table.offsets(offsets, w.hash(message.TimerTopic, t.Key), now)
	}
	if slices.Contains(offsets, reused) {
		return t.reused(now)
	}
	known, ambiguous := slices.Clone(t.Elsewhere), t.ambiguous()
	if ambiguous {
		known = nil // ignore other Brokers' messages: whether their responses were sent is unknown
	}
	for _, offset := range offsets {
		switch {
		case offset >= claimed && ambiguous: // a concurrent send with this id may still get its response: not a duplicate
		case offset == claim.offset && t.Sender == Router: // the key was claimed by another message of the same batch
		case offset == claim.offset && t.Sender == Client:
			t.Conn.exclude(claim.until)
			return Result{Doubt: Connection}
		case offset >= claimed:
			return Result{Later: t.Patient, Doubt: First}
		case t.Inline && !w.Log.InMemory(offset):
			return Result{Later: true}
		default:
			m, err := w.Log.Message(offset)
			if err != nil {
				return Result{Doubt: First}
			}
			known = append(known, m)
		}
	}
	return w.choose(t, slices.DeleteFunc(known, func(m *message.Message) bool { return !w.related(t, m) }), now)
}

// related reports whether a stored message has the key, topic and sender of a send, and is within the deduplication
// window.
func (w *Window) related(t *Attempt, m *message.Message) bool {
	if delivered(m) && !delivered(t.Message) {
		return false
	}
	theirs, _ := Target(m)
	ours, _ := Target(t.Message)
	ageMs := w.Clock.Now().UnixMilli() - m.StoreTimestampMs
	return m.UniqKey() == t.Key && theirs == ours && max(ageMs, -ageMs) <= int64(t.Seconds)*1000 && t.sameSender(m)
}

// sameSender reports whether m came from the sender of this attempt. gRPC clients are compared by instance id, not by
// address, because a retry may come through another Proxy.
func (t *Attempt) sameSender(m *message.Message) bool {
	switch {
	case t.Sender == Router:
		return true
	case t.Sender == Proxy && !t.ambiguous():
		return instanceOf(m) == instanceOf(t.Message)
	}
	return normalize(m.BornHost).Addr() == normalize(t.Message.BornHost).Addr()
}

// delivered reports whether m is the copy that the timer wrote when a scheduled message became due.
func delivered(m *message.Message) bool {
	_, is := m.Property(message.PropTimerDequeueMs)
	return is
}

// choose decides whether a send duplicates one of the stored messages with the same key, topic and sender.
func (w *Window) choose(t *Attempt, known []*message.Message, now second) Result {
	at := slices.IndexFunc(known, func(m *message.Message) bool { return sameContent(m, t.Message) })
	switch {
	case len(known) == 0:
		return Result{}
	case at < 0:
		return Result{Doubt: Content}
	case t.ambiguous():
		return w.chooseUndelivered(t, known)
	case t.OneWay || len(known) > 1 && t.Sender == Client:
		return Result{Doubt: Reused}
	}
	first := known[at]
	switch elsewhere := slices.Contains(t.Elsewhere, first); {
	// a retry on another Broker would keep the born timestamp
	case elsewhere && first.BornTimestampMs != t.Message.BornTimestampMs:
		return Result{Doubt: Reused}
	case !elsewhere && !w.Counts(first):
		return Result{Doubt: First}
	case t.Sender == Client:
		if lost, wait := w.conns.responseLost(t, first, !elsewhere && first.PhyOffset >= w.LogEnd, now); !lost {
			return Result{Later: wait, Doubt: Connection}
		}
	}
	return Result{First: first}
}

// Stored records the commit log offset of a checked message.
func (w *Window) Stored(v *Result, phyOffset int64) {
	if v.claim.until != 0 {
		w.table.replace(v.claim, entry{v.claim.hash, v.claim.until, phyOffset})
	}
}

// Failed records that a checked message was not stored.
func (w *Window) Failed(v *Result) {
	if v.claim.until != 0 {
		w.table.replace(v.claim, entry{hash: v.claim.hash, until: 1})
	}
}
