// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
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

// The report of a release before 0.3.0 omits messages, so the Broker must not be called drained.
func TestDrainRejectsABrokerThatIsTooOld(t *testing.T) {
	c := newCluster(t)
	body := fmt.Sprintf(`{"table":{%q:%q}}`, diagnostics.DrainField, `{"brokerName":"broker-a","remaining":[]}`)
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: body})
	_, errs, code := c.run("drainBroker", "-b", "broker-a", "--force")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "broker-a runs a release of rocketd before")
	require.Zero(t, c.count(protocol.UpdateAndCreateTopic))
}
