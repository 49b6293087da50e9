// SPDX-License-Identifier: Apache-2.0

// The operations of clients.

package history

import (
	"fmt"
	"strings"
	"time"
)

// Kind is what a client did.
type Kind string

// Operations on the message Subject.
const (
	Send           Kind = "send"            // one attempt
	Commit         Kind = "commit"          // the producer's local transaction has committed
	EndTransaction Kind = "end-transaction" // the producer reports its decision
	EarlyRollback  Kind = "early-rollback"  // a check gets a rollback, because the local transaction is still running
	Recall         Kind = "recall"
	Deliver        Kind = "deliver"    // starts with the request that returned the message
	Ack            Kind = "ack"        // the application has processed the message, whatever the outcome
	SendBack       Kind = "send-back"  // a pull consumer requests a retry
	Extend         Kind = "extend"     // a POP consumer changes the invisible time
	Renew          Kind = "renew"      // from now on, a Proxy renews the message of a push consumer for Lease
	Stored         Kind = "stored"     // a Scan has found the message
	Replicated     Kind = "replicated" // a Scan has found a route's copy, which was stored at Due
	Alter          Kind = "alter"      // a client has got the message with the difference Value
)

// Operations on Queue.
const (
	CommitOffset Kind = "commit-offset"
	Seek         Kind = "seek" // the Broker has told a consumer where to continue
	ResetOffset  Kind = "reset-offset"
	Lock         Kind = "lock"
	Unlock       Kind = "unlock"
	Scan         Kind = "scan"   // reads the whole queue, before its messages expire or the simulation ends
	Reread       Kind = "reread" // requests an archived message. Value says how the response differs from that before the deletion
	Skip         Kind = "skip"   // the operator lets the ordered Group pass unreadable messages
	DeleteTopic  Kind = "delete-topic"
	Probe        Kind = "probe" // sends until a replica group accepts a message, after the faults have healed
)

// Operations on the metadata entry Subject. An empty Value means that the entry does not exist.
const (
	Set Kind = "set"
	Get Kind = "get"
)

// MissRoute says that a restarted NameServer has returned a topic route without the master of the replica group Subject.
const MissRoute Kind = "miss-route"

// Expect is a request whose response the client knows in advance. Value is empty, or describes a wrong response.
const Expect Kind = "expect"

// Operations that move the group Subject to the other cluster.
const (
	SwitchGroup   Kind = "switch-group"
	FailOverGroup Kind = "fail-over-group" // without a switch
	FollowGroup   Kind = "follow-group"    // lets the route back move the group's offsets again
)

// Drained says that drainBroker has found no pending message of Queue.Topic in the replica group Queue.Broker.
const Drained Kind = "drained"

// RemoteBroker is the brokerName of the remote cluster's only Broker.
const RemoteBroker = "remote"

// Canary is the name of the workload whose clients find a new master within a second.
const Canary = "canary"

// ShortTimeout ends the name of a client whose requests time out after 1 s.
const ShortTimeout = "impatient"

// Outcome is what the client knows about the effect of an operation.
type Outcome string

// The outcomes.
const (
	Succeeded Outcome = "ok"
	Failed    Outcome = "failed"  // it has had no effect
	Unknown   Outcome = "unknown" // it may have had an effect, or may still have one
)

// Queue is a message queue. Broker is empty if a Proxy has hidden it.
type Queue struct {
	Broker, Topic string
	ID            int32
	Generation    int // how often the topic had been recreated
}

func (q Queue) String() string { return fmt.Sprintf("%s/%s/%d", q.Broker, q.Topic, q.ID) }

// Class is the way that a message takes to its queue.
type Class string

// The classes. Only the send of a Plain message has the message's offset.
const (
	Plain         Class = ""
	Delayed       Class = "delayed"
	Scheduled     Class = "scheduled"
	Transactional Class = "transactional"
	Proxied       Class = "proxied"
)

// Op is one operation of a client.
type Op struct {
	Kind       Kind
	Outcome    Outcome
	Start, End time.Duration
	Wall       time.Time // the clients' clock at End

	Workload, Client, Group string
	Subject                 string
	Queue                   Queue
	Offset                  int64

	Class Class
	Tag   string    // of a Send: the tag, lite topic or light queue
	Due   time.Time // of a Send: the earliest delivery, by the clients' clock
	// Lease is how long after Start, at least, the client has the message or the lock to itself.
	Lease time.Duration
	// Receipt is the same in a Deliver by POP and in the Ack and Extend operations that follow from it.
	Receipt int
	Value   string // of a Send: the message group, if its order is promised across queues
	Key     string // of a Send or a Deliver: the message group
	Detail  string // the server's address, and after a space the error

	Deletion bool // of a Set: it deletes a topic or group, which no failure may undo
	Resent   bool // of a Send: its library repeats it, and the Broker may store each attempt
}

// Server returns the address to which a remoting client has sent its request, or "" if its route had none.
func (op *Op) Server() string {
	addr, _, _ := strings.Cut(op.Detail, " ")
	return addr
}

// HasOffset reports whether Offset is an offset in Queue.
func (op *Op) HasOffset() bool {
	switch op.Kind {
	case Deliver, Ack, SendBack, Extend, Stored, Replicated, CommitOffset, Seek, ResetOffset:
		return true
	}
	return op.Kind == Send && op.Class == Plain && op.Outcome == Succeeded
}

// Subscription obliges a group to process the messages of a topic.
type Subscription struct {
	Group, Topic string
	Tag          string // selects messages, if not empty
	// Only messages that were sent from Since to Until are owed. An Until of 0 is no limit.
	Since, Until time.Duration

	Pop     bool
	Ordered bool // by queue and Op.Tag
	ByKey   bool // within a queue, only the messages of one Op.Key are ordered; those without one are ordered with all others
	Shared  bool // several pull consumers may overwrite each other's offsets
	Prompt  bool // a consumer is always waiting for messages

	Broadcast    bool // Group stands for one gRPC client of a broadcasting group, whose acks are not in the commit log
	CrossCluster bool // routes replicate the topic between two clusters
}

// Subscribe records a subscription.
func (h *History) Subscribe(s Subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Subscriptions = append(h.Subscriptions, s)
}

// Add records an operation, and returns its index for Update.
func (h *History) Add(op Op) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops = append(h.Ops, &op)
	return len(h.Ops) - 1
}

// Update replaces an operation that has ended.
func (h *History) Update(index int, op Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops[index] = &op
	h.notifyWatch(&op)
}

// Counts returns the number of successful operations of each kind.
func (h *History) Counts() map[string]int {
	counts := map[string]int{}
	for _, op := range h.Snapshot().Ops {
		if op.Outcome == Succeeded {
			counts[string(op.Kind)]++
		}
	}
	return counts
}
