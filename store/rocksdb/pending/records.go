// SPDX-License-Identifier: Apache-2.0

// records.go: the keys and values of the column families. Java: TimerRocksDBRecord, TransRocksDBRecord,
// PopConsumerRecord.

package pending

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"rocketd/compat/fastjson"
	"rocketd/store/rocksdb"
)

const (
	// HalfTopic has the half messages of the transactions in RocksDB. OpTopic has a record for each commit or rollback,
	// whose PropHalfOffset is the commit log offset of the half message.
	HalfTopic      = "RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC"
	OpTopic        = "RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC"
	PropHalfOffset = "TRANS_OFFSET"
	// PropImported marks rocketd's record in OpTopic that ends all earlier transactions, also those that Java has
	// discarded without a record. Java ignores it.
	PropImported = "ROCKETD_IMPORTED"

	// PropRollLabel marks the copy of a waiting message that Java's RocksDB timer appends to the timer queue every hour.
	PropRollLabel = "TIMER_ROLL_LABEL"
	// CheckpointFlag is the message flag of an imported POP checkpoint.
	CheckpointFlag = -2

	fileTimerNextKey = "file_timer_next"
	replicaKey       = "replica"
)

var be = binary.BigEndian

func invalid(family string, key []byte) error {
	return fmt.Errorf("invalid record %.200q in the RocksDB column family %s", key, family)
}

// Timer locates a record of the timer queue.
type Timer struct{ DueMs, PhyOffset int64 }

// TimerState is the column family Timers. After a kill it is up to five minutes old.
type TimerState struct {
	Timers      []Timer // by due time; includes those that were delivered in the last 30 minutes or more
	DeliveredMs int64   // Java has passed the timers that were due before this time
	Next        int64   // neither Timers nor the timer log is known to have the messages from this queue offset on
	Replica     bool    // a slave passes its timers by its own clock, whether or not the master has delivered them
}

// DecodeTimers reads the column family Timers.
func DecodeTimers(db *rocksdb.DB) (s TimerState, err error) {
	visit := func(key, value []byte) error {
		switch {
		case len(key) > 8 && len(value) == 12: // dueMs:8 UNIQ_KEY, and size:4 phyOffset:8
			s.Timers = append(s.Timers, Timer{int64(be.Uint64(key)), int64(be.Uint64(value[4:]))})
		case len(value) == 8 && string(key) == "timeline_checkpoint":
			s.DeliveredMs = int64(be.Uint64(value))
		case len(value) == 8 && (string(key) == "sys_topic_scan_offset_checkpoint" || string(key) == fileTimerNextKey):
			s.Next = max(s.Next, int64(be.Uint64(value)))
		case string(key) == replicaKey:
			s.Replica = true
		default:
			return invalid(Timers, key)
		}
		return nil
	}
	err = cmp.Or(db.Scan(Timers, nil, visit), db.Scan(rocksdb.Default, []byte(fileTimerNextKey), visit), db.Scan(rocksdb.Default, []byte(replicaKey), visit))
	return s, err
}

// TransactionState is the column family Transactions. After a kill it may be outdated or empty.
type TransactionState struct {
	Open []int64 // the commit log offsets of the half messages without an outcome, ascending
	End  int64   // the database lacks the half messages from this commit log offset on
}

// DecodeTransactions reads the column family Transactions.
func DecodeTransactions(db *rocksdb.DB) (s TransactionState, err error) {
	err = db.Scan(Transactions, nil, func(key, value []byte) error {
		switch {
		case len(value) == 8 && string(key) == "lastOffsetPy":
			s.End = int64(be.Uint64(value)) + 1
		case len(value) == 8 && len(key) > 8 && key[8] == '@': // phyOffset:8 "@" topic "@" UNIQ_KEY, and checks:4 size:4
			s.Open = append(s.Open, int64(be.Uint64(key)))
		default:
			return invalid(Transactions, key)
		}
		return nil
	})
	return s, err
}

// Pop is a popped message without an ack. Ordered pops are not in RocksDB.
type Pop struct {
	Group       string `json:"groupId"`
	Topic       string `json:"topicId"` // may be a retry topic
	QueueID     int32  `json:"queueId"`
	Offset      int64  `json:"offset"`
	PopTimeMs   int64  `json:"popTime"`
	InvisibleMs int64  `json:"invisibleTime"`
	Suspended   bool   `json:"suspend"`
}

// DecodePops reads the column family Pops, in the order in which the messages become visible.
func DecodePops(db *rocksdb.DB) (pops []Pop, err error) {
	err = db.Scan(Pops, nil, func(key, value []byte) error {
		var p Pop
		if fastjson.Unmarshal(bytes.Clone(value), &p) != nil || p.Group == "" || p.Topic == "" {
			return invalid(Pops, key)
		}
		pops = append(pops, p)
		return nil
	})
	return pops, err
}
