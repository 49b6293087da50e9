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

func TestApplicationsCannotChangePlacements(t *testing.T) {
	for _, authorize := range []bool{true, false} {
		g := shopGuard(0)
		g.Authorize = authorize
		m := remoting.NewMux(zerolog.Nop(), remoting.WithCheck(g.Check))
		remoting.Handle(m, protocol.SyncPlacement, remoting.NewLane("admin", 1, true),
			func(context.Context, *remoting.Call, *protocol.Empty) (*protocol.Empty, error) { return nil, nil }, remoting.NeedsCluster(protocol.Update))
		req := remotingtest.Request(protocol.SyncPlacement, "topic=T", "")
		remoting.Credentials{AccessKey: "shop", SecretKey: "pw"}.Sign(req)
		resp, err := m.Handle(t.Context(), peer{}, req)
		require.NoError(t, err)
		require.Equal(t, protocol.NoPermission, resp.Code)
	}
}
