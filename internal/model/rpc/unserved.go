// SPDX-License-Identifier: Apache-2.0

// unserved.go: the failures after which a request can be sent again, because it has had no effect or is idempotent.

package rpc

import (
	"rocketd/internal/model/failure"
	"rocketd/protocol"
)

// NotSentError wraps an error that occurred before a server received the request.
type NotSentError struct{ Err error }

func (e NotSentError) Error() string { return e.Err.Error() }
func (e NotSentError) Unwrap() error { return e.Err }

// RejectedUnread reports whether a Broker has rejected a request before serving it, as a slave or a stopping Broker does.
func RejectedUnread(resp *protocol.Command) bool {
	return resp.Code == protocol.GoAway || (resp.Code == protocol.SystemBusy && failure.OfResponse(resp) == failure.NotServed)
}

// ExtAwaitDisk marks a send by which a Broker passes on a message that it then drops. In every flush mode the response waits for
// the fsync, even beyond syncFlushTimeout, because a retry would store a second copy. A failed fsync gives FLUSH_DISK_TIMEOUT.
const ExtAwaitDisk = "awaitDisk"
