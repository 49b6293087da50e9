// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// The trace records have the format of the Java and Go clients.
func TestTraceOfAMessage(t *testing.T) {
	c := newCluster(t)
	c.register("broker-a", 0, masterAddr, "T1", message.TraceTopic)
	reports := strings.NewReplacer(";", "\x02", ",", "\x01").Replace(
		"Pub,1797614725777,DefaultRegion,Senders,T1,OTHER,TagA,K,127.0.0.1:20911,11,9,0,OFF,true,192.0.2.2;" +
			"Pub,1797614725777,DefaultRegion,Senders,T1,ID1,TagA,K,127.0.0.1:20911,11,9,0,OFF,true,192.0.2.2;" +
			"SubBefore,1797614728816,DefaultRegion,Readers,REQ,ID1,0,K,192.0.2.2;SubAfter,REQ,ID1,3,false,K,0,1797614728819,Readers;SubAfter,cut")
	m := &message.Message{
		Topic: message.TraceTopic, Body: []byte(reports), BornHost: netip.MustParseAddrPort("192.0.2.2:5000"), StoreHost: netip.MustParseAddrPort(masterAddr),
		Properties: "KEYS\x01ID1 OTHER\x02",
	}
	rec, err := message.AppendRecord(nil, m)
	require.NoError(t, err)
	c.script(masterAddr, protocol.QueryMessage, response{body: string(rec)})
	out, errs, _ := c.run("queryMsgTraceById", "-i", "ID1")
	require.Empty(t, errs)
	require.Equal(t, "#Type      #ProducerGroup       #ClientHost          #SendTime            #CostTimes #Status   \n"+
		"Pub        Senders              192.0.2.2            "+formatTime(1797614725777, time.DateTime)+"  9ms        success   \n\n"+
		"#Type      #ConsumerGroup       #ClientHost          #ConsumerTime        #CostTimes #Status   \n"+
		"Sub        Readers              192.0.2.2            "+formatTime(1797614728819, time.DateTime)+"  3ms        failed    \n\n", out)
	out, _, _ = c.run("queryMsgTraceById", "-i", "ID1", "-o", "json")
	require.JSONEq(t, `[{"type":"Pub","group":"Senders","clientHost":"192.0.2.2","timestamp":1797614725777,"costTime":9,"success":true},
		{"type":"Sub","group":"Readers","clientHost":"192.0.2.2","timestamp":1797614728819,"costTime":3,"success":false}]`, out)
}

// The expected record has the format that Apache RocketMQ 5.5.0 sends.
func TestSendMessageWithATrace(t *testing.T) {
	c := newCluster(t)
	c.register("broker-a", 0, masterAddr, "T1", message.TraceTopic)
	c.script(masterAddr, protocol.SendMessageV2, response{fields: map[string]string{"msgId": "0A", "queueId": "5", "queueOffset": "7", "MSG_REGION": "here", "TRACE_ON": "true"}})
	out, errs, _ := c.run("sendMessage", "-t", "T1", "-p", "hello", "-k", "k1 k2", "-c", "TagA", "-m", "true")
	require.Empty(t, errs)
	id := sentLine.FindStringSubmatch(out)[2]
	require.Len(t, c.requests, 2)
	var h protocol.SendHeader
	require.NoError(t, protocol.CodecOf[protocol.SendHeader]("v2").Decode(c.last().Fields, &h))
	require.Equal(t, message.TraceTopic, h.Topic)
	require.Equal(t, id+" k1 k2", message.ParseProperties(h.Properties)["KEYS"])
	report := strings.ReplaceAll(string(c.last().Body), "\x01", ",")
	require.Regexp(t, `^Pub,\d{13},here,\d{13},T1,`+id+`,TagA,k1 k2,10.0.0.1:10911,5,\d+,0,0A,true\x02$`, report)
	events := (&adminclient.Message{Body: c.last().Body}).TraceOf(id)
	require.Len(t, events, 1)
	require.True(t, events[0].Success)

	c.script(masterAddr, protocol.SendMessageV2, response{fields: map[string]string{"queueId": "5", "TRACE_ON": "false"}})
	_, errs, code := c.run("sendMessage", "-t", "T1", "-p", "hello", "-m", "true", "--strict")
	require.Equal(t, "the message was sent, but sending its trace failed: the broker has traceOn=false\n", errs)
	require.Equal(t, 1, code)
	require.Len(t, c.requests, 3)
}
