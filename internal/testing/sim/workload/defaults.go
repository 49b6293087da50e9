// SPDX-License-Identifier: Apache-2.0

// The libraries' defaults that apply only with Env.Defaults: WAIT, the retries of a send, and start positions.

package workload

import (
	"slices"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

// sendAttempts is 1 + retryTimesWhenSendFailed, and the maxAttempts of a gRPC producer.
const sendAttempts = 3

// javaRetryCodes are the retryResponseCodes of DefaultMQProducer that a Broker returns. 5.x adds SYSTEM_BUSY.
var javaRetryCodes = []int32{protocol.TopicNotExist, protocol.ServiceNotAvailable, protocol.SystemError, protocol.NoPermission}

func (c *client) hasDefaults() bool { return c.env.Defaults && c.sdk != generic }

// waitsForStore returns the property WAIT of the nth message. Without their defaults, all libraries mix both values.
func (c *client) waitsForStore(n int64) bool {
	return c.sdk != spring && (c.hasDefaults() || n%3 != 0)
}

// retriesSend reports whether the library repeats a send that has ended with r, some time after its first attempt began.
func (c *client) retriesSend(r response, elapsed time.Duration) bool {
	unanswered := r.Code == notSent || r.Code == noResponse
	switch {
	case r.ok() || !c.hasDefaults() || !c.alive():
		return false
	case c.sdk.grpc:
		return true
	case c.sdk == golang:
		return unanswered
	}
	busy := c.sdk == java5 && r.Code == protocol.SystemBusy
	return elapsed < c.timeout && (unanswered || busy || slices.Contains(javaRetryCodes, r.Code))
}

// retryQueue prefers a queue of another replica group.
func (c *client) retryQueue(failed string) history.Queue {
	others := slices.DeleteFunc(slices.Clone(c.queues), func(q history.Queue) bool { return q.Broker == failed })
	if len(others) == 0 {
		others = c.queues
	}
	return pick(c.random, others...)
}

// startsAtEnd reports whether the consumer has CONSUME_FROM_LAST_OFFSET.
func (p *puller) startsAtEnd(c *client) bool { return p.fromLast || (c.hasDefaults() && !p.own) }
