// SPDX-License-Identifier: Apache-2.0

// consumption.go: what a Broker reports about the progress of its consumers.

package diagnostics

// Consumption is a Broker's evidence about the groups that are connected or were recently, and about topics without one.
type Consumption struct {
	Groups map[string]*GroupProgress `json:"groups,omitempty"`
	Unread []UnreadTopic             `json:"unread,omitempty"`
	// OrderedRetries says that ordered groups read their POP retry topics, which they do not on Apache RocketMQ and 0.3.0.
	OrderedRetries bool `json:"orderedRetries,omitempty"`
}

// GroupProgress describes one consumer group on one Broker.
type GroupProgress struct {
	ConnectedMs int64 `json:"connectedMs,omitempty"` // how long the oldest member has been connected
	Pulls       bool  `json:"pulls,omitempty"`       // a pull consumer, which need not be a member, has just pulled
	Locks       bool  `json:"locks,omitempty"`       // its consumers hold queue locks, so they are orderly
	// Broadcaster and Clusterer are the client IDs of two members, if the members use both message models.
	Broadcaster string `json:"broadcaster,omitempty"`
	Clusterer   string `json:"clusterer,omitempty"`
	// Partial means that a limit was reached, so some queues or subscriptions were not examined.
	Partial bool `json:"partial,omitempty"`

	Queues    []QueueProgress `json:"queues,omitempty"` // omits the queues that are caught up or have just advanced
	Unmatched []Unmatched     `json:"unmatched,omitempty"`

	LeftCleanly bool   `json:"leftCleanly,omitempty"` // the last member that left has unregistered
	LeftPuller  bool   `json:"leftPuller,omitempty"`  // it was a pull consumer
	Flaps       Streak `json:"flaps,omitzero"`        // members that left soon after they had joined
	LateAcks    Streak `json:"lateAcks,omitzero"`     // acknowledgements after the invisible time

	Left Departure `json:"left,omitzero"` // the last member that left
}

// Departure describes a member that has left its group. It is empty after a heartbeat timeout.
type Departure struct {
	ClientID string `json:"clientId"`
	AgoMs    int64  `json:"agoMs"`
	StayedMs int64  `json:"stayedMs"`
	Locked   bool   `json:"locked,omitempty"` // it did not unregister, and the group held queue locks
	// AloneMs is how long it had been the only member, and Committed has the group's offsets when it left.
	AloneMs   int64           `json:"aloneMs,omitempty"`
	Committed []QueueProgress `json:"committed,omitempty"`
}

// Streak counts events that follow each other without a long pause.
type Streak struct {
	Count   int64  `json:"count"`
	FirstMs int64  `json:"firstMs"`        // age of the first event
	LastMs  int64  `json:"lastMs"`         // age of the most recent event
	TookMs  int64  `json:"tookMs"`         // how long the most recent membership or processing lasted
	Name    string `json:"name,omitempty"` // its client ID or topic
}

// QueueProgress describes a queue in which a group has lag.
type QueueProgress struct {
	Topic     string `json:"topic"`
	QueueID   int32  `json:"queueId"`
	Committed int64  `json:"committed"` // -1 if the group has no offset
	End       int64  `json:"end"`
	StillMs   int64  `json:"stillMs"`         // how long the group has been seen at this position
	Moved     bool   `json:"moved,omitempty"` // it was seen to arrive there, so StillMs is not just a lower bound
	// Next is the offset of the first unconsumed message that matches the subscription, or -1 if there is none.
	Next     int64  `json:"next"`
	AgeMs    int64  `json:"ageMs,omitempty"`    // the age of that message
	Inflight int64  `json:"inflight,omitempty"` // delivered messages that are not consumed, without filtered ones
	LockedBy string `json:"lockedBy,omitempty"` // the client that holds the queue lock

	Pop        bool  `json:"pop,omitempty"`        // the group has popped the message at Next
	VisibleMs  int64 `json:"visibleMs,omitempty"`  // the time until it is redelivered
	Deliveries int32 `json:"deliveries,omitempty"` // how often an ordered pop has delivered it

	Keys KeyWindow `json:"keys,omitzero"`
}

// KeyWindow describes a queue in which an ordered group locks message groups.
type KeyWindow struct {
	MessageGroup string `json:"messageGroup,omitempty"` // of the first unacknowledged message
	// Blocking is the message group with the most messages in the window, if that takes no more and has none to deliver.
	Blocking      string `json:"blocking,omitempty"`
	BlockingCount int    `json:"blockingCount,omitempty"`
	WindowCount   int    `json:"windowCount,omitempty"`
	WindowFull    bool   `json:"windowFull,omitempty"` // otherwise it ends at a message without a message group
}

// Unmatched is a subscription that matches none of its topic's newest messages.
type Unmatched struct {
	Topic      string   `json:"topic"`
	Expression string   `json:"expression"`
	SQL        bool     `json:"sql,omitempty"`
	Sampled    int      `json:"sampled"`
	Seen       []string `json:"seen,omitempty"`      // some tags of those messages or, with SQL, property names
	Delivered  bool     `json:"delivered,omitempty"` // the group has received earlier messages since the Broker started
}

// UnreadTopic is a topic with recent messages in which no group has an offset or a subscription.
type UnreadTopic struct {
	Topic    string `json:"topic"`
	OldestMs int64  `json:"oldestMs"` // age of the oldest message
	NewestMs int64  `json:"newestMs"`
}
