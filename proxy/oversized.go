// SPDX-License-Identifier: Apache-2.0

// oversized.go: detects that a message was too large for its client, which then cancels the stream and drops the whole
// response. Java's Proxy does not notice this and keeps renewing the messages for hours.

package proxy

import (
	"context"
	"slices"
	"time"

	"rocketd/protocol"
)

const (
	// defaultReceiveLimit is gRPC's default limit on the size of a received message.
	defaultReceiveLimit = 4 << 20
	// safeBodySize is the body size that every client accepts. It leaves room for metadata.
	safeBodySize = defaultReceiveLimit - 32<<10
	// rejectionWindow is how long the Proxy waits for a client to cancel after an oversized response.
	rejectionWindow = time.Second
)

// acceptsAnySize reports whether the caller is an official client that lifts defaultReceiveLimit.
func (who *caller) acceptsAnySize() bool {
	switch who.sdk() {
	case protocol.LangJava, protocol.LangCPP, protocol.LangPython:
		return true
	case protocol.LangGo:
		return who.versionAtLeast("5.1.4")
	}
	return false
}

// awaitRejection keeps the stream open briefly after an oversized message, and fails if the client cancels it.
func awaitRejection(ctx context.Context, messages []delivery) error {
	if !slices.ContainsFunc(messages, func(m delivery) bool { return m.large }) || callerOf(ctx).acceptsAnySize() {
		return nil
	}
	wait := rejectionWindow
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, wall.Until(deadline)/2)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-wall.After(wait):
		return nil
	}
}
