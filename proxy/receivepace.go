// SPDX-License-Identifier: Apache-2.0

// receivepace.go: keeps the cache of an ordered push consumer from filling. The Java and Go clients stop receiving for a second when it is
// full, in which a listener with many threads runs out of messages. Java's Proxy has no such case, because it locks whole queues.

package proxy

import (
	"context"
	"time"

	"rocketd/internal/base/run"
	"rocketd/protocol"
)

// cachePause is how long a call waits for a client whose cache is nearly full.
const cachePause = 50 * time.Millisecond

// pacedBatchSize returns how many messages to pop. These clients request what fits into their cache, up to the configured batch size.
func (r *receiveCall) pacedBatchSize(ctx context.Context, requested int32, ordered bool) int32 {
	sdk := callerOf(ctx).sdk()
	paced := ordered && r.renew && (sdk == protocol.LangJava || sdk == protocol.LangGo)
	if !paced || requested <= 0 || requested >= r.server.cfg.PollBatchSize || r.c.heldCount() < maxPop {
		return min(requested, maxPop)
	}
	run.Sleep(ctx, wall, cachePause)
	return min((requested+1)/2, maxPop)
}
