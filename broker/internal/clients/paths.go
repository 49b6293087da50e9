// SPDX-License-Identifier: Apache-2.0

// paths.go: tells two consumers with the same client ID from one that has changed its Proxy. rocketmq-client-go requests each
// topic route from the next address in its list, and keeps the connections that it no longer uses.

package clients

import "rocketd/protocol"

// missedHeartbeatMs is a little more than that client's heartbeat interval.
const missedHeartbeatMs = 35_000

// continueFrom takes over the times of the connection's previous heartbeat.
func (c *Client) continueFrom(before Client) {
	c.SinceMs = before.SinceMs
	if c.Language != protocol.LangGo || c.LastSeenMs-before.LastSeenMs <= missedHeartbeatMs {
		c.regularSinceMs = before.regularSinceMs
	}
}

// MovedTo reports whether a consumer has left this connection for next, which has the same client ID. One of them must pass
// through a Proxy, and they must not have had regular heartbeats at the same time.
func (c Client) MovedTo(next Client) bool {
	if !c.Proxied && !next.Proxied {
		return false
	}
	if c.Language == protocol.LangGo && c.regularSinceMs == c.LastSeenMs { // a single heartbeat, which a Proxy may have replayed
		return c.LastSeenMs < next.LastSeenMs
	}
	return c.LastSeenMs < next.regularSinceMs
}
