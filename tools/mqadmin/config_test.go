// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestConfigOfACluster(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.GetBrokerConfig, response{body: "brokerName=broker-a\npath=/a=b\n"})
	c.script(slaveAddr, protocol.GetBrokerConfig, response{body: "brokerId=1\n"})
	out, errs, _ := c.run("getBrokerConfig", "-c", "DefaultCluster")
	require.Equal(t, "============Master: 10.0.0.1:10911============\n"+
		"brokerName                                        =  broker-a\n"+
		"path                                              =  /a=b\n\n"+
		"============My Master: 10.0.0.1:10911=====Slave: 10.0.0.2:10911============\n"+
		"brokerId                                          =  1\n\n", out)
	require.Empty(t, errs)
	out, _, _ = c.run("getBrokerConfig", "-c", "DefaultCluster", "-o", "json")
	require.JSONEq(t, `[{"addr":"10.0.0.1:10911","config":{"brokerName":"broker-a","path":"/a=b"}},
		{"addr":"10.0.0.2:10911","config":{"brokerId":"1"},"master":"10.0.0.1:10911"}]`, out)
}

func TestStatusOfAClusterWithADeadBroker(t *testing.T) {
	c := newCluster(t)
	c.register("broker-b", 0, "10.0.1.1:10911")
	c.script(masterAddr, protocol.GetBrokerRuntimeInfo, response{body: `{"table":{"b":"2","a":"1"}}`})
	c.script(slaveAddr, protocol.GetBrokerRuntimeInfo, response{body: `{"table":{}}`})
	out, errs, code := c.run("brokerStatus", "-c", "DefaultCluster", "--strict")
	require.Equal(t, "10.0.0.1:10911           a                               : 1\n10.0.0.1:10911           b                               : 2\n", out)
	require.Contains(t, errs, "connect to 10.0.1.1:10911 failed")
	require.Equal(t, 1, code)
	out, _, _ = c.run("brokerStatus", "-c", "DefaultCluster", "-o", "json")
	require.JSONEq(t, `[{"brokerAddr":"10.0.0.1:10911","status":{"a":"1","b":"2"}},{"brokerAddr":"10.0.0.2:10911","status":{}},
		{"brokerAddr":"10.0.1.1:10911","error":"connect to 10.0.1.1:10911 failed","status":{}}]`, out)
}

func TestAnUpdateThatWasNotSavedPrintsAWarning(t *testing.T) {
	c := newCluster(t)
	for command, code := range map[string]int32{"updateBrokerConfig -b": protocol.UpdateBrokerConfig, "updateControllerConfig -a": protocol.UpdateControllerConfig,
		"updateNamesrvConfig -n": protocol.UpdateNamesrvConfig} {
		for remark, want := range map[string]string{"": "", "not saved": "warning: " + masterAddr + ": not saved\n"} {
			c.script(masterAddr, code, response{remark: remark})
			out, errs, exit := c.run(append(strings.Fields(command), masterAddr, "-k", "key", "-v", "1")...)
			require.Contains(t, out, "config success", command)
			require.Equal(t, want, errs, command)
			require.Zero(t, exit)
		}
	}
}
