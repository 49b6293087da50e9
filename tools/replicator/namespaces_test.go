// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestStatusFailsUntilTheTargetDeclaresTheNamespace(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 0), w.region("sh", 0)
		hz.create("prod%orders", 1, 6)
		r := w.route(hz, sh, "topics=prod%*")
		waitSync()
		require.Empty(w, r.errors(), "a client-side namespace needs no declaration")
		w.must(hz.addr, protocol.UpdateNamespace, "name=prod", "")
		require.Contains(w, r.errors(), "the namespace prod is declared in hz, but not on all Brokers of sh")
		w.must(sh.addr, protocol.UpdateNamespace, "name=prod", "")
		require.Empty(w, r.errors())
	})
}
