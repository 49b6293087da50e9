// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestColdDataCommandsContinueAfterADeadBroker(t *testing.T) {
	c := newCluster(t)
	c.register("broker-0", 0, "10.0.1.1:10911")
	for command, code := range map[string]int32{
		"setCommitLogReadAheadMode -m 1": protocol.SetCommitLogReadMode, "getColdDataFlowCtrInfo": protocol.GetColdDataFlowCtrInfo,
	} {
		c.script(masterAddr, code, response{body: "{}"})
		c.script(slaveAddr, code, response{body: "{}"})
		out, errs, exit := c.run(strings.Fields(command + " -c DefaultCluster --strict")...)
		require.Contains(t, out, "Slave: "+slaveAddr, command)
		require.Contains(t, errs, "connect to 10.0.1.1:10911 failed", command)
		require.Equal(t, 1, exit, command)
	}
}
