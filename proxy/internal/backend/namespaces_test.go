// SPDX-License-Identifier: Apache-2.0

package backend

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/rmqtest"
)

func TestTheNamespacesAreRebuiltOnlyAfterAChange(t *testing.T) {
	srv := rmqtest.Start(t)
	cl := NewCluster(configFor(srv.NamesrvAddr()))
	defer func() { _ = cl.Close() }()
	fetch := func() *Namespaces {
		known, err := cl.fetchNamespaces(t.Context())
		require.NoError(t, err)
		return known
	}
	first := fetch()
	require.Same(t, first, fetch())
	_, err := cl.Call(t.Context(), srv.BrokerAddr(), protocol.NewRequest(protocol.UpdateNamespace, &protocol.UpdateNamespaceHeader{Name: "prod"}))
	require.NoError(t, err)
	require.True(t, fetch().Qualifies("prod"))
	require.True(t, fetch().Qualifies("prod"))
}
