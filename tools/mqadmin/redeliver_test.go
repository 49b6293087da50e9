// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestConsumeMessageDirectly(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.QueryMessage, response{body: record(t, "ID1", 7)})
	c.script(masterAddr, protocol.GetConsumerRunningInfo, response{body: runningConsumer})
	// the Go client's encoding
	c.script(masterAddr, protocol.ConsumeMessageDirectly, response{body: `{"order":false,"autoCommit":true,"consumeResult":0,"remark":"","spentTimeMills":3}`})
	out, errs, _ := c.run("queryMsgById", "-t", "T1", "-i", "ID1", "-g", "g1", "-d", "client")
	require.Empty(t, errs)
	require.Equal(t, "ConsumeMessageDirectlyResult [order=false, autoCommit=true, consumeResult=CR_SUCCESS, remark=, spentTimeMills=3]", out)
	id, _ := c.last().Field("msgId")
	require.Equal(t, "0A00000100002A9F00000000000002BC", id)
}

func TestResendMessage(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.QueryMessage, response{body: record(t, "ID1", 7)})
	c.script(masterAddr, protocol.SendMessageV2, response{fields: map[string]string{"msgId": "X", "queueId": "1", "queueOffset": "9"}})
	out, errs, _ := c.run("queryMsgById", "-t", "T1", "-i", "ID1", "-s", "true")
	require.Empty(t, errs)
	require.Equal(t, "prepare resend msg. originalMsgId=ID1SendResult [sendStatus=SEND_OK, msgId=ID1, offsetMsgId=X, "+
		"messageQueue=MessageQueue [topic=T1, brokerName=broker-a, queueId=1], queueOffset=9, recallHandle=null]", out)
	require.Equal(t, "hello", string(c.last().Body), "decompressed")
}
