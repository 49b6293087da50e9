// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestDrainFailsOnABrokerWithoutAReport(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: runtimeInfo()})
	_, errs, code := c.run("drainBroker", "-b", "broker-a", "--force")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "cannot report its pending messages")
	require.Zero(t, c.count(protocol.UpdateAndCreateTopic))
}
