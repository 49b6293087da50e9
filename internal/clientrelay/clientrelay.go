// SPDX-License-Identifier: Apache-2.0

// Package clientrelay has the parts of relaying a remoting client that the Proxy and a slave have in common. Both give each
// client its own connection to the Broker, so the Broker keeps its group membership and notifies it like any client.
package clientrelay

import (
	"context"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// maxCallbacks limits the Broker-to-client requests in progress for one client.
	maxCallbacks = 256
	// callbackTimeout is the longest time that a Broker waits for a client.
	callbackTimeout = 10 * time.Second
)

// RelayedForField marks a request that a slave has relayed, and has the client's address.
const RelayedForField = "relayedFor"

// PathOf reports whether a slave has relayed a request, and whether a server has sent it with a client's permissions.
func PathOf(req *protocol.Command) (relayed, proxied bool) {
	_, relayed = req.Field(RelayedForField)
	_, proxied = req.Field(protocol.ExtForClient)
	return relayed, proxied
}

// IsConn returns false for a client of the embedded Proxy.
func IsConn(peer remoting.Peer) bool {
	_, ok := peer.(interface{ Closed() <-chan struct{} })
	return ok
}

// identityFields say who has sent a request. Only the relay may set them, because the Broker trusts it.
var identityFields = []string{protocol.ExtAccessKey, protocol.ExtSignature, protocol.ExtSecurityToken, "onBehalfOf", RelayedForField}

// Unsigned returns a copy of req without the identity that the client has stated. It is never one-way: the relay awaits the
// response, so that a client's disconnect cannot discard the request.
func Unsigned(req *protocol.Command) protocol.Command {
	cmd := *req
	cmd.Flag = 0
	cmd.Fields = slices.DeleteFunc(slices.Clone(cmd.Fields), func(f protocol.Field) bool {
		return slices.Contains(identityFields, f.Key)
	})
	return cmd
}

// CopyResponse makes resp the response of call.
func CopyResponse(call *remoting.Call, resp *protocol.Command) {
	call.Note = diagnostics.Relayed{}
	call.SetStatus(resp.Code, resp.Remark)
	for _, f := range resp.Fields {
		call.SetField(f.Key, f.Value)
	}
	call.SetBody(resp.Body)
}

// Callbacks returns the handlers that forward a Broker's requests to the client. A client that is a Proxy confirms each
// transaction check, because its producer may have no Telemetry stream.
func Callbacks(client remoting.Peer, isProxy bool, clock clockwork.Clock, log zerolog.Logger) *remoting.Mux {
	oneway := []int32{protocol.NotifyConsumerIDsChanged, protocol.ResetConsumerClientOffset, protocol.NotifyUnsubscribeLite}
	twoWay := []int32{protocol.GetConsumerStatusFromClient, protocol.GetConsumerRunningInfo, protocol.ConsumeMessageDirectly, protocol.PushReplyMessageToClient}
	if isProxy {
		twoWay = append(twoWay, protocol.CheckTransactionState)
	} else {
		oneway = append(oneway, protocol.CheckTransactionState)
	}
	mux, noEstimate := remoting.NewMux(log), remoting.WithMemoryEstimate(nil)
	inline, lane := remoting.NewLane("notifications", 0, true), remoting.NewLane("callbacks", maxCallbacks, false)
	for _, code := range oneway {
		remoting.Handle(mux, code, inline, func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
			req := *c.Request()
			req.Body = slices.Clone(req.Body)
			return nil, client.Oneway(&req)
		}, noEstimate)
	}
	for _, code := range twoWay {
		remoting.Handle(mux, code, lane, func(ctx context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
			ctx, cancel := clockwork.WithTimeout(ctx, clock, callbackTimeout)
			defer cancel()
			resp, err := client.Call(ctx, c.Request())
			if err == nil {
				CopyResponse(c, resp)
			}
			return nil, err
		}, noEstimate)
	}
	return mux
}
