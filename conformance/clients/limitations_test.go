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
	{"rolling-txn_grpc-rust", text{
		"If its commit fails during the restart, this client gets no check, because it does not reopen its Telemetry stream.",
		"如果提交在重启期间失败，该客户端收不到回查，因为它不会重新打开 Telemetry 流。",
	}},
	// Its commit fails if gRPC is still waiting to reconnect, and only its periodic settings request reopens the stream.
	{"(restart|rolling)-txn_grpc-python", text{
		"If its commit fails, checks wait until this client reopens its Telemetry stream, which it tries every 5 minutes.",
		"如果提交失败，回查要等到该客户端重新打开 Telemetry 流；它每 5 分钟尝试一次。",
	}},
}

// limitationOf returns the index of the cell's limitation, or -1.
func limitationOf(p position) int {
	return slices.IndexFunc(limitations, func(l limitation) bool { return regexp.MustCompile("^(" + l.cells + ")$").MatchString(p.String()) })
}
