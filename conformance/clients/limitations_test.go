// SPDX-License-Identifier: Apache-2.0

// The known causes of cells that fail on both kinds of servers. A failure without one fails the test, because a broken
// driver also fails on both.

package clients

import (
	"regexp"
	"slices"
)

type limitation struct {
	cells string // a regular expression for SCENARIO_CLIENT
	cause text
}

var limitations = []limitation{
	{"batch_cpp", text{
		"The Broker stores this client's batch as one message.",
		"Broker 会把该客户端的整批消息存为一条。",
	}},
	{"reply-empty_go", text{
		"The Broker rejects an empty reply. This client's `CreateReplyMessage` drops the body, so set `Body` afterwards.",
		"Broker 会拒绝空应答。该客户端的 `CreateReplyMessage` 会丢弃消息体，因此需要随后设置 `Body`。",
	}},
}

// limitationOf returns the index of the cell's limitation, or -1.
func limitationOf(p position) int {
	return slices.IndexFunc(limitations, func(l limitation) bool { return regexp.MustCompile("^(" + l.cells + ")$").MatchString(p.String()) })
}
