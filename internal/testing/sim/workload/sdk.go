// SPDX-License-Identifier: Apache-2.0

// The client libraries that the simulated clients imitate, with the defaults of their sources.

package workload

import (
	"time"

	"rocketd/protocol"
)

// sdk is a client library.
type sdk struct {
	name     string
	language protocol.Language
	grpc     bool
	intervals

	// Remoting.
	version int32
	push    library // how its push consumer reacts to PULL_OFFSET_MOVED
	pops    bool    // it has POP consumers, scheduled messages and recalls

	// gRPC.
	release     string // x-mq-client-version
	reopen      reopening
	marksChecks bool // it sets SOURCE_SERVER_CHECK in the response to a transaction check
}

type intervals struct {
	timeout      time.Duration
	suspend      time.Duration // of a long poll
	pollTimeout  time.Duration
	backoff      time.Duration // after a failed pull, pop or receive
	routeRefresh time.Duration // 0 if each client chooses its own
	heartbeat    time.Duration
	rebalance    time.Duration // with gRPC, between two QueryAssignment calls
	lockRenewal  time.Duration
	settingsSync time.Duration
}

// reopening is what a gRPC client does when its Telemetry stream has ended.
type reopening int

const (
	reopensAtOnce reopening = iota
	reopensWithoutSettings
	reopensAtNextSync
	neverReopens
)

// remotingIntervals has the defaults of ClientConfig, DefaultMQPushConsumerImpl, RebalanceService and ProcessQueue, which the Go
// client shares.
func remotingIntervals(suspend time.Duration) intervals {
	return intervals{
		timeout: 3 * time.Second, suspend: suspend, pollTimeout: 30 * time.Second, backoff: 3 * time.Second,
		routeRefresh: 30 * time.Second, heartbeat: 30 * time.Second, rebalance: 20 * time.Second, lockRenewal: 20 * time.Second,
	}
}

var (
	// grpcIntervals has the defaults of ClientManagerImpl, ClientImpl, PushConsumerImpl and ProcessQueueImpl.
	grpcIntervals = intervals{
		timeout: 3 * time.Second, suspend: 20 * time.Second, pollTimeout: 23 * time.Second, backoff: time.Second,
		routeRefresh: 30 * time.Second, heartbeat: 10 * time.Second, rebalance: 5 * time.Second, settingsSync: 5 * time.Minute,
	}
	rustIntervals = intervals{
		timeout: 3 * time.Second, suspend: 40 * time.Second, pollTimeout: 43 * time.Second, backoff: time.Second,
		routeRefresh: 30 * time.Second, heartbeat: 30 * time.Second, rebalance: 30 * time.Second, settingsSync: 30 * time.Second,
	}
)

// generic is no real library. It waits for the response to each offset commit, so that the checker can bound its duplicates, and
// its short intervals bring it back to a Broker between two faults.
var generic = &sdk{name: "generic", language: protocol.LangJava, version: clientVersion, pops: true,
	timeout: requestTimeout, suspend: pullSuspend, pollTimeout: requestTimeout + pullSuspend, backoff: errorBackoff,
	heartbeat: heartbeatInterval, rebalance: 3 * time.Second, lockRenewal: 10 * time.Second}

// The remoting clients: Java 4.9.7 and 5.5.0, Go 2.1.2, and rocketmq-spring 2.2.1, which wraps Java 4.9.
var (
	java4  = &sdk{name: "java4", language: protocol.LangJava, version: 407, push: goPush, intervals: remotingIntervals(15 * time.Second)}
	java5  = &sdk{name: "java5", language: protocol.LangJava, version: clientVersion, pops: true, intervals: remotingIntervals(15 * time.Second)}
	golang = &sdk{name: "go", language: protocol.LangGo, version: 317, push: goPush, intervals: remotingIntervals(20 * time.Second)}
	spring = &sdk{name: "spring", language: protocol.LangJava, version: 395, push: goPush, intervals: remotingIntervals(15 * time.Second)}
)

func (s *sdk) isJava4() bool { return s == java4 || s == spring }

var sdks = []*sdk{
	generic, java4, java5, golang, spring,
	{name: "grpc-java", grpc: true, language: protocol.LangJava, release: "5.2.0", intervals: grpcIntervals, marksChecks: true},
	{name: "grpc-go", grpc: true, language: protocol.LangGo, release: "5.1.4", intervals: grpcIntervals, reopen: reopensAtNextSync},
	{name: "grpc-python", grpc: true, language: protocol.LangPython, release: "5.1.2", intervals: grpcIntervals, marksChecks: true,
		reopen: reopensWithoutSettings},
	{name: "grpc-node", grpc: true, language: protocol.LangHTTP, release: "1.0.8", intervals: grpcIntervals, marksChecks: true},
	{name: "grpc-cpp", grpc: true, language: protocol.LangCPP, release: "5.0.3", intervals: grpcIntervals},
	{name: "grpc-csharp", grpc: true, language: protocol.LangDotNet, release: "5.1.0", intervals: grpcIntervals, reopen: neverReopens},
	{name: "grpc-rust", grpc: true, language: protocol.LangRust, release: "5.0.0", intervals: rustIntervals, marksChecks: true, reopen: neverReopens},
}

// shape returns a copy of a remoting request in the form in which the library sends it.
func (s *sdk) shape(req *protocol.Command) *protocol.Command {
	own := *req
	own.Language, own.Version = s.language, s.version
	if s == generic {
		return &own
	}
	own.Fields = nil
	for _, field := range req.Fields {
		if s != golang || field.Key != "bname" {
			own.Fields = append(own.Fields, field)
		}
	}
	if req.Code != protocol.SendMessage {
		return &own
	}
	var h protocol.SendHeader
	must(protocol.CodecOf[protocol.SendHeader]("rmq").Decode(own.Fields, &h))
	switch {
	case h.Batch:
		own.Code = protocol.SendBatchMessage
	case s == golang:
		return &own
	default:
		own.Code = protocol.SendMessageV2
	}
	own.Fields = protocol.CodecOf[protocol.SendHeader]("v2").Append(nil, &h)
	return &own
}
