// SPDX-License-Identifier: Apache-2.0

package clientrelay

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func TestAClientCannotStateItsIdentityThroughARelay(t *testing.T) {
	req := remotingtest.Request(protocol.SendMessage, "topic=T AccessKey=ann Signature=x SecurityToken=y onBehalfOf=root relayedFor=10.0.0.1:1", "")
	require.Equal(t, []protocol.Field{{Key: "topic", Value: "T"}}, Unsigned(req).Fields)
	require.Len(t, req.Fields, 6, "the client's request is unchanged")
}
