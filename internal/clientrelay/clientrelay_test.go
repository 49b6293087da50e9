// SPDX-License-Identifier: Apache-2.0

package clientrelay

import (
	"context"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func TestAClientCannotStateItsIdentityThroughARelay(t *testing.T) {
	req := remotingtest.Request(protocol.SendMessage, "topic=T AccessKey=ann Signature=x SecurityToken=y onBehalfOf=root relayedFor=10.0.0.1:1", "")
	require.Equal(t, []protocol.Field{{Key: "topic", Value: "T"}}, Unsigned(req).Fields)
	require.Len(t, req.Fields, 6, "the client's request is unchanged")
}

// streamlessProxy is a Proxy whose producer has closed its Telemetry stream.
type streamlessProxy struct{ remoting.Peer }

func (streamlessProxy) ID() uint64                     { return 1 }
func (streamlessProxy) RemoteAddr() string             { return "127.0.0.1:1" }
func (streamlessProxy) Oneway(*protocol.Command) error { return nil }

func (streamlessProxy) Call(context.Context, *protocol.Command) (*protocol.Command, error) {
	return &protocol.Command{Code: protocol.SystemError}, nil
}

func TestARelayReportsACheckThatAProxyHasNotDelivered(t *testing.T) {
	for isProxy, want := range map[bool]int32{true: protocol.SystemError, false: protocol.Success} {
		mux := Callbacks(streamlessProxy{}, isProxy, clockwork.NewRealClock(), zerolog.Nop())
		resp, err := mux.Handle(t.Context(), streamlessProxy{}, &protocol.Command{Code: protocol.CheckTransactionState})
		require.NoError(t, err)
		require.Equal(t, want, resp.Code)
	}
}
