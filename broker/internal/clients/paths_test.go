// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func (r *testGroup) beatThroughProxies(ids ...uint64) {
	for _, id := range ids {
		c := newClient(id, "same", r.nowMs)
		c.Proxied, c.Language = true, protocol.LangGo
		r.Register("g", c, consumer("T"))
		r.nowMs += 10
	}
	r.later()
}

func TestAChangeOfProxyIsNotADuplicateClientID(t *testing.T) {
	r := newTestGroup()
	r.beatThroughProxies(1, 2) // both replay the last heartbeat to a new master
	for _, id := range []uint64{1, 2, 1, 1, 2, 2, 1} {
		r.beatThroughProxies(id)
	}
	require.Empty(t, r.logged)

	r.beatThroughProxies(1, 2)
	r.beatThroughProxies(1, 2)
	require.Len(t, r.logged, 1, "a second consumer has started")
}
