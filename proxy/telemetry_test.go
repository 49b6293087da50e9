// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"fmt"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
)

// A script may half-close the stream after sending its settings, and must still get the response.
func TestSettingsResponseAfterHalfClose(t *testing.T) {
	t.Parallel()
	endpoint := serveLocal(t, startServers(t))
	for i := range 50 {
		r := dial(t, endpoint, fmt.Sprint("script ", i))
		stream, err := r.Telemetry(r.ctx())
		require.NoError(t, err)
		require.NoError(t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
			PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{}},
		}}}))
		require.NoError(t, stream.CloseSend())
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.NotNil(t, resp.GetSettings())
	}
}
