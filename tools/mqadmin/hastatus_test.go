// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestStatusOfReplicas(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetBrokerHAStatus, response{body: `{"master":true,"masterCommitLogMaxOffset":900,"inSyncSlaveNums":1,` +
		`"haConnectionInfo":[{"addr":"10.0.0.2:5000","slaveAckOffset":890,"diff":10,"inSync":true,"transferredByteInSecond":2048,"transferFromWhere":900}]}`})
	out, errs, _ := c.run("haStatus", "-c", "DefaultCluster")
	require.Empty(t, errs)
	require.Equal(t, "\n#MasterAddr\t10.0.0.1:10911\n#MasterCommitLogMaxOffset\t900\n#SlaveNum\t1\n#InSyncSlaveNum\t1\n"+
		"#SlaveAddr                        #SlaveAckOffset             #Diff #TransferSpeed(KB/s)          #Status #TransferFromWhere\n"+
		"10.0.0.2:5000                     890                            10             2.00               OK              900\n", out)

	c.script(slaveAddr, protocol.GetBrokerHAStatus, response{body: `{"haClientRuntimeInfo":{"masterAddr":"10.0.0.1:10912","maxOffset":890,"masterFlushOffset":900}}`})
	out, _, _ = c.run("haStatus", "-b", slaveAddr)
	never := time.UnixMilli(0).Format("2006-01-02 15:04:05,000")
	require.Equal(t, "\n#MasterAddr\t10.0.0.1:10912\n#CommitLogMaxOffset\t890\n#TransferSpeed(KB/s)\t0.00\n#LastReadTime\t"+never+"\n#LastWriteTime\t"+never+"\n#MasterFlushOffset\t900\n", out)
}

func TestResetMasterFlushOffset(t *testing.T) {
	c := newCluster(t)
	c.script(slaveAddr, protocol.ResetMasterFlushOffset, response{})
	out, errs, _ := c.run("resetMasterFlushOffset", "-b", slaveAddr, "-o", "7")
	require.Empty(t, errs)
	require.Equal(t, "reset master flush offset to 7 success\n", out)
}
