// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestExportPopRecord(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.PopRollback, response{})
	c.script(slaveAddr, protocol.PopRollback, response{code: protocol.SystemError, remark: "no disk"})
	const master, slave = "brokerName=broker-a, brokerAddr=" + masterAddr, "brokerName=broker-a, brokerAddr=" + slaveAddr
	out, errs, _ := c.run("exportPopRecord", "-c", "DefaultCluster", "-d", "true")
	require.Empty(t, errs)
	require.Equal(t, "Export broker records, "+master+", dryRun=true\nExport broker records, "+slave+", dryRun=true\n", out)
	out, _, code := c.run("exportPopRecord", "-c", "DefaultCluster", "--strict")
	require.Equal(t, 1, code)
	require.Contains(t, out, "Export broker records, "+master+", dryRun=false\nExport broker records error, "+slave+", dryRun=false\n"+
		"org.apache.rocketmq.client.exception.MQBrokerException: CODE: 1  DESC: no disk\nFor more")
	out, _, _ = c.run("exportPopRecord", "-c", "DefaultCluster", "-o", "json")
	require.JSONEq(t, `[{"brokerName":"broker-a","brokerAddr":"`+masterAddr+`","dryRun":false},
		{"brokerName":"broker-a","brokerAddr":"`+slaveAddr+`","dryRun":false,"error":"no disk"}]`, out)
}
