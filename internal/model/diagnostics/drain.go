// SPDX-License-Identifier: Apache-2.0

// drain.go: the state and the report with which mqadmin drainBroker empties a replica group.

package diagnostics

// DrainAttribute holds the drain state, as an attribute of the system topic that is named after the Broker.
// UPDATE_AND_CREATE_TOPIC sets it. While there is a state, the runtime info has it under the same key.
const DrainAttribute = "drain.state"

// The drain states. In both, the Broker registers its topics without write permission.
const (
	NotDraining = ""
	Draining    = "draining" // the Broker still accepts sends from clients with an outdated topic route
	Sealed      = "sealed"   // the Broker rejects sends
)

// DrainField is the extension field of GET_BROKER_RUNTIME_INFO that requests a DrainReport, and its key in the response.
const DrainField = "rocketdDrain"

// DrainReaders is the value of DrainField that requests a DrainReport with only BrokerName and Readers.
const DrainReaders = "readers"

// DrainReport is what a master still holds.
type DrainReport struct {
	BrokerName string `json:"brokerName"`
	State      string `json:"state"`
	// QuietMs is for how long the Broker has been draining, has reached all its NameServers and has received no send.
	QuietMs       int64    `json:"quietMs"`
	LastSendTopic string   `json:"lastSendTopic,omitempty"`
	Unregistered  []string `json:"unregistered,omitempty"` // the NameServers at which registrations fail
	// LogEnd is the end of the commit log before the count. A message changes its kind only by being appended again, so
	// a count has missed none if the next report has the same LogEnd.
	LogEnd    int64       `json:"logEnd"`
	Remaining []Remaining `json:"remaining"`
	// Readers has the consumer groups that this master knows of, by topic. Stored has the number of messages in each topic
	// that another group could read.
	Readers map[string][]string `json:"readers"`
	Stored  map[string]int64    `json:"stored"`
}

// Remaining counts messages of one kind. Topic is a system topic if the real one is unknown, and may be empty, like Group.
type Remaining struct {
	Kind  string `json:"kind"`
	Topic string `json:"topic"`
	Group string `json:"group"`
	Count int64  `json:"count"`
}

// The kinds of Remaining.
const (
	KindSend       = "send" // requests in progress
	KindUnconsumed = "unconsumed"
	KindRetry      = "retry"
	KindPop        = "pop"
	KindDelayed    = "delayed"
	KindScheduled  = "scheduled"
	KindHalf       = "half"
	KindDeadLetter = "dead-letter"
	KindReserved   = "reserved" // within the topic's reserve.time, even if consumed
)
