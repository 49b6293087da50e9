// SPDX-License-Identifier: Apache-2.0

// The start of a gRPC client, and its routes, heartbeats and Telemetry streams. Java: ClientImpl, ClientSessionImpl.

package workload

import (
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/protocol"
)

// startGRPC waits for a topic route and for the Proxy's settings. It reports whether the client is still running.
func (c *client) startGRPC(settings *v2.Settings) bool {
	settings.RequestTimeout, settings.AccessPoint = durationpb.New(c.timeout), c.grpc.endpoints
	c.grpc.requested.Store(settings)
	for !c.queryRoute() && c.sleep(errorBackoff) {
	}
	for _, ch := range c.grpc.channels {
		go c.keepTelemetry(ch)
		go c.every(c.sdk.heartbeat, func() {
			invoke(c, ch.Heartbeat, &v2.HeartbeatRequest{Group: settings.GetSubscription().GetGroup(), ClientType: settings.GetClientType()})
		})
	}
	go c.every(c.sdk.routeRefresh, func() { c.queryRoute() })
	for c.grpc.effective.Load() == nil && c.sleep(200*time.Millisecond) {
	}
	return c.alive()
}

// every is repeat without the first call.
func (c *client) every(interval time.Duration, f func()) {
	for c.sleep(interval) {
		f()
	}
}

func (c *client) queryRoute() bool {
	for _, ch := range c.grpc.channels {
		route, r := invoke(c, ch.QueryRoute, &v2.QueryRouteRequest{Topic: resource(c.topic), Endpoints: c.grpc.endpoints})
		if r.ok() && len(route.MessageQueues) > 0 {
			c.grpc.queues.Store(&route.MessageQueues)
			return true
		}
	}
	return false
}

// keepTelemetry replaces a stream that has ended when the library does. A producer without a stream gets no transaction checks, so
// all libraries replace it after the last fault, as if an operator had restarted the application.
func (c *client) keepTelemetry(ch *channel) {
	nextSync := time.Now()
	for ; c.alive(); c.sleep(time.Second) {
		switch {
		case c.sdk.reopen == reopensAtOnce, c.grpc.effective.Load() == nil, c.quiet.Load():
			nextSync = time.Now()
		case c.sdk.reopen == neverReopens, c.sdk.reopen == reopensAtNextSync && time.Now().Before(nextSync):
			continue
		}
		nextSync = c.serveTelemetry(ch, nextSync)
	}
}

// serveTelemetry runs one stream. It takes and returns the time at which the settings are due.
func (c *client) serveTelemetry(ch *channel, nextSync time.Time) time.Time {
	ctx, cancel := c.within(365 * 24 * time.Hour)
	defer cancel()
	stream, err := ch.Telemetry(ctx)
	if err != nil {
		return nextSync
	}
	commands := make(chan *v2.TelemetryCommand)
	go func() {
		defer close(commands)
		for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
			commands <- cmd
		}
	}()
	for sentSettings := false; ; {
		var out *v2.TelemetryCommand
		wait := time.Until(nextSync)
		if !sentSettings {
			wait = min(wait, time.Second)
		}
		select {
		case cmd, open := <-commands:
			if !open {
				return nextSync
			}
			if out = c.onCommand(ch, cmd); c.grpc.effective.Load() == nil {
				cancel() // the start has failed, and the application repeats it
			}
		case <-time.After(wait):
			if time.Now().Before(nextSync) && !c.quiet.Load() { // a stream without settings gets no checks either; see keepTelemetry
				continue
			}
			nextSync, sentSettings = time.Now().Add(c.sdk.settingsSync), true
			out = &v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: c.grpc.requested.Load()}}
		}
		if out != nil {
			_ = stream.Send(out) // Recv fails too
		}
	}
}

// onCommand returns the response to a command of the Proxy, or nil.
func (c *client) onCommand(ch *channel, cmd *v2.TelemetryCommand) *v2.TelemetryCommand {
	status := &v2.Status{Code: v2.Code_OK}
	switch command := cmd.Command.(type) {
	case *v2.TelemetryCommand_Settings:
		c.grpc.effective.CompareAndSwap(nil, command.Settings)
	case *v2.TelemetryCommand_RecoverOrphanedTransactionCommand:
		if check, onCheck := command.RecoverOrphanedTransactionCommand, c.onCheck.Load(); onCheck != nil {
			h := protocol.CheckTransactionStateHeader{MsgID: check.Message.SystemProperties.MessageId, TransactionID: check.TransactionId,
				BrokerName: c.knownBroker()}
			go (*onCheck)(ch.broker, h)
		}
	case *v2.TelemetryCommand_PrintThreadStackTraceCommand:
		trace := &v2.ThreadStackTrace{Nonce: command.PrintThreadStackTraceCommand.Nonce, ThreadStackTrace: &c.grpc.id}
		return &v2.TelemetryCommand{Status: status, Command: &v2.TelemetryCommand_ThreadStackTrace{ThreadStackTrace: trace}}
	case *v2.TelemetryCommand_VerifyMessageCommand:
		result := &v2.VerifyMessageResult{Nonce: command.VerifyMessageCommand.Nonce}
		if isPoison(c.grpcSubject(command.VerifyMessageCommand.Message)) {
			status.Code = v2.Code_FAILED_TO_CONSUME_MESSAGE
		}
		return &v2.TelemetryCommand{Status: status, Command: &v2.TelemetryCommand_VerifyMessageResult{VerifyMessageResult: result}}
	}
	return nil
}
