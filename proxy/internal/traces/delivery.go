// SPDX-License-Identifier: Apache-2.0

// delivery.go: the ID that pairs a delivery with its outcome. It travels in the receipt handle, so the Proxy keeps no state for
// it, and another Proxy can record the outcome. Java: the requestId of TraceContext.

package traces

import (
	"strconv"
	"strings"

	"rocketd/internal/model/diagnostics"
)

// The first part of an ID.
const (
	pushKind   = "P"
	simpleKind = "S"
)

const (
	idBase     = 36
	maxIDBytes = 32
)

// Delivery is one response to a consumer.
type Delivery struct {
	ID string // KIND-TIME-SEQUENCE
	Ms int64
}

// Outcome is what a consumer has done with a message.
type Outcome int

// The outcomes of a delivery.
const (
	Acknowledged Outcome = iota
	// Postponed is a change of the invisible time. That is how a push consumer reports a failure. A simple consumer may
	// also need more time, so its change is not recorded.
	Postponed
	DeadLettered
)

// NewDelivery begins a delivery to a push or simple consumer.
func (r *Recorder) NewDelivery(push bool) Delivery {
	if push {
		return r.newDelivery(pushKind)
	}
	return r.newDelivery(simpleKind)
}

func (r *Recorder) newDeadLetter() Delivery { return r.newDelivery(diagnostics.DeadLetterTrace) }

func (r *Recorder) newDelivery(kind string) Delivery {
	ms := r.Clock.Now().UnixMilli()
	id := append(append(make([]byte, 0, maxIDBytes), kind...), '-')
	id = append(strconv.AppendInt(id, ms, idBase), '-')
	return Delivery{string(strconv.AppendUint(id, uint64(r.sequence.Add(1)), idBase)), ms}
}

// ParseDelivery returns the delivery with the ID from a client's receipt handle.
func ParseDelivery(id string) (d Delivery, ok bool) {
	kind, rest, _ := strings.Cut(id, "-")
	if len(id) > maxIDBytes || (kind != pushKind && kind != simpleKind) {
		return d, false
	}
	text, _, _ := strings.Cut(rest, "-")
	ms, err := strconv.ParseInt(text, idBase, 64)
	return Delivery{id, ms}, err == nil
}

func (d Delivery) isPush() bool { return strings.HasPrefix(d.ID, pushKind) }
