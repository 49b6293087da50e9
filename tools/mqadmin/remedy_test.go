// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A server that requires TLS closes the connection when it reads a plaintext request.
func TestClosedConnectionSuggestsTLS(t *testing.T) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			_, _ = server.Read(make([]byte, 4096))
			_ = server.Close()
		}()
		return client, nil
	}
	for _, command := range []string{"clusterList", "doctor"} {
		out, errs, _ := runTool(t, dial, command, "-n", "127.0.0.1:9876")
		require.Equal(t, 1, strings.Count(errs, "If the server requires TLS"), "%s\n%s%s", command, out, errs)
	}
}
