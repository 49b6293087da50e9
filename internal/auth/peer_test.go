// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"context"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

func TestOnlySuperUsersAndTheirPeerKeysChangePlacements(t *testing.T) {
	for _, authorize := range []bool{true, false} {
		g := shopGuard(0)
		g.Authorize = authorize
		m := remoting.NewMux(zerolog.Nop(), remoting.WithCheck(g.Check))
		for _, code := range []int32{protocol.SyncPlacement, protocol.UpdateBrokerConfig} {
			remoting.Handle(m, code, remoting.NewLane("admin", 1, true),
				func(context.Context, *remoting.Call, *protocol.Empty) (*protocol.Empty, error) { return nil, nil }, remoting.NeedsCluster(protocol.Update))
		}
		outcome := func(code int32, keys remoting.Credentials) int32 {
			req := remotingtest.Request(code, "topic=T", "")
			keys.Sign(req)
			resp, err := m.Handle(t.Context(), peer{}, req)
			require.NoError(t, err)
			return resp.Code
		}
		keys := g.PeerKeys()
		require.Len(t, keys, 1)
		require.Equal(t, protocol.Success, outcome(protocol.SyncPlacement, keys[0]))
		require.Equal(t, protocol.NoPermission, outcome(protocol.UpdateBrokerConfig, keys[0]))
		require.Equal(t, protocol.NoPermission, outcome(protocol.SyncPlacement, remoting.Credentials{AccessKey: "shop", SecretKey: "pw"}))
		require.Equal(t, protocol.NoPermission, outcome(protocol.SyncPlacement, remoting.Credentials{AccessKey: "shop", SecretKey: peerSecret("pw")}))
	}
}
