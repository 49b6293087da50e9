// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// mqadmin resetOffsetByTime also affects consumers that are connected.
func TestOffsetResetRedeliversMessages(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "consumer")
	defer r.listen("orders", "billing")()
	r.send("orders", "a book")
	r.send("orders", "a pen")
	consume := func() (bodies []string) {
		for len(bodies) < 2 {
			for _, m := range r.receive("orders", "billing") {
				r.acknowledge("orders", "billing", m)
				bodies = append(bodies, string(m.Body))
			}
		}
		return bodies
	}
	require.Equal(t, []string{"a book", "a pen"}, consume())
	adminQuery[protocol.ResetOffset](t, srv, protocol.NewRequest(protocol.InvokeBrokerToResetOffset, &protocol.ResetOffsetHeader{Topic: "orders", Group: "billing", IsForce: true}))
	require.Equal(t, []string{"a book", "a pen"}, consume())
}
