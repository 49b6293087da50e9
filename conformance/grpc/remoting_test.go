// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// relayRow is a request to remotingListenPort. In its fields and body, $T is a topic and $G a consumer group.
type relayRow struct {
	code         int32
	fields, body string
	want         int32
	contains     string // a part of the response's fields or body
	java         *int32 // the code of Java's Proxy if it differs; see LEDGER proxy-remoting
}

const (
	noResponse int32 = -1

	onQueue   = "bname=broker-a consumerGroup=$G topic=$T queueId=0 "
	sendV2    = "a=p b=$T c=TBW102 d=4 e=0 f=0 g=1 h=0 "
	pullFrom  = "maxMsgNums=1 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=1 expressionType=TAG queueOffset="
	receipt   = "offset=0 extraInfo=0␣1␣1000␣0␣0␣broker-a␣0␣0 "
	queueSet  = `{"clientId":"c","consumerGroup":"$G","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"$T"}]}`
	subscribe = `{"topic":"$T","subString":"*","expressionType":"TAG","subVersion":1,"tagsSet":[],"codeSet":[]}`
)

var relayRows = []relayRow{
	{code: protocol.GetRouteInfoByTopic, fields: "topic=$T", contains: `"brokerAddrs":{"0":"$PROXY"}`},
	{code: protocol.GetRouteInfoByTopic, fields: "topic=$T-missing", want: protocol.TopicNotExist},
	{code: protocol.HeartBeat, body: `{"clientID":"c","producerDataSet":[{"groupName":"p"}],"consumerDataSet":[{"groupName":"$G","consumeType":"CONSUME_PASSIVELY",
		"messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET","subscriptionDataSet":[` + subscribe + `]}]}`},
	{code: protocol.CheckClientConfig, body: `{"clientId":"c","group":"$G","subscriptionData":` + subscribe + `}`},
	{code: protocol.GetConsumerListByGroup, fields: "consumerGroup=$G", contains: `["c"]`},
	{code: protocol.GetConsumerConnectionList, fields: "consumerGroup=$G", contains: `"clientId":"c"`},
	{code: protocol.GetConsumerConnectionList, fields: "consumerGroup=$G-missing", want: protocol.ConsumerNotOnline},
	{code: protocol.SendMessageV2, fields: sendV2 + "n=broker-a", body: "first", contains: "{queueOffset 0}"},
	{code: protocol.SendMessage, fields: onQueue + "producerGroup=p defaultTopic=TBW102 defaultTopicQueueNums=4 sysFlag=0 bornTimestamp=1 flag=0", body: "m", contains: "{queueOffset 1}"},
	{code: protocol.SendBatchMessage, fields: sendV2 + "n=broker-a m=true", body: "\x00\x00\x00\x17" + strings.Repeat("\x00", 15) + "\x01m\x00\x00", contains: "{queueOffset 2}"},
	{code: protocol.SendMessageV2, fields: sendV2 + "n=broker-a i=DELAY\x011\x02", body: "m", want: protocol.MessageIllegal},
	{code: protocol.SendMessageV2, fields: sendV2 + "n=missing", body: "m", want: protocol.SystemError, java: new(protocol.TopicNotExist)},
	{code: protocol.GetMaxOffset, fields: onQueue, contains: "{offset 3}"},
	{code: protocol.GetMinOffset, fields: onQueue, contains: "{offset 0}"},
	{code: protocol.SearchOffsetByTimestamp, fields: onQueue + "timestamp=1", contains: "{offset 0}"},
	{code: protocol.PullMessage, fields: onQueue + pullFrom + "0", contains: "first"},
	{code: protocol.LitePullMessage, fields: onQueue + pullFrom + "3", want: protocol.PullNotFound, contains: "{nextBeginOffset 3}"},
	{code: protocol.UpdateConsumerOffset, fields: onQueue + "commitOffset=1"},
	{code: protocol.QueryConsumerOffset, fields: onQueue, contains: "{offset 1}"},
	{code: protocol.LockBatchMQ, body: queueSet, contains: `"topic":"$T"`},
	{code: protocol.UnlockBatchMQ, body: queueSet},
	{code: protocol.LockBatchMQ, body: `{"mqSet":[]}`, want: protocol.SystemError},
	{code: protocol.ConsumerSendMsgBack, fields: "bname=broker-a group=$G offset=0 delayLevel=0 unitMode=false"},
	{code: protocol.RecallMessage, fields: onQueue + "producerGroup=p recallHandle=x", want: protocol.NoPermission, java: new(protocol.MessageIllegal)},
	{code: protocol.EndTransaction, fields: "bname=broker-a topic=$T producerGroup=p tranStateTableOffset=0 commitLogOffset=0 commitOrRollback=8 msgId=m transactionId=m",
		want: protocol.SystemError, java: new(protocol.Success)},
	{code: protocol.PopMessage, fields: onQueue + "maxMsgNums=1 invisibleTime=60000 pollTime=0 bornTime=4102444800000 initMode=0", java: new(protocol.SystemError)},
	{code: protocol.AckMessage, fields: onQueue + receipt, java: new(noResponse)},
	{code: protocol.ChangeMessageInvisibleTime, fields: onQueue + receipt + "invisibleTime=60000", java: new(noResponse)},

	{code: protocol.SendMessageV2, fields: sendV2, body: "m", java: new(protocol.VersionNotSupported)},
	{code: protocol.PullMessage, fields: "consumerGroup=$G topic=$T queueId=0 " + pullFrom + "0", contains: "first", java: new(protocol.VersionNotSupported)},
	{code: protocol.GetMaxOffset, fields: "topic=TBW102 queueId=0", want: protocol.VersionNotSupported}, // on both Brokers
	{code: protocol.UnregisterClient, fields: "clientID=c consumerGroup=$G"},
}

// Both Proxies run in cluster mode in front of the same Brokers, so that only they differ.
func TestRemotingPortBesideJava(t *testing.T) {
	t.Parallel()
	kinds, err := target.Chosen()
	require.NoError(t, err)
	c := target.New(t, target.Binary, target.Options{})
	other, err := c.AddMaster(target.Binary, "broker-b", nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = other.Kill() })
	require.NoError(t, c.ShareTopic("shared", "", 1))
	require.NoError(t, (&target.Cluster{Names: c.Names, Broker: other}).ShareTopic("shared", "", 2))
	for _, kind := range []target.Kind{target.Binary, target.Java} {
		if kind == target.Java && !slices.Contains(kinds, kind) {
			continue
		}
		t.Run(string(kind), func(t *testing.T) {
			target.Require(t, kind)
			addr := c.StartRemotingProxy(t, kind, nil).Addr
			checkRelayRows(t, kind, addr, strings.NewReplacer("$T", newTopic(t, c, "NORMAL", 1), "$G", newGroup(t, c, nil), "$PROXY", addr))
		})
	}
}

func checkRelayRows(t *testing.T, kind target.Kind, addr string, names *strings.Replacer) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), nil)
	defer func() { _ = client.Close() }()
	conn, err := client.Peer(t.Context(), addr)
	require.NoError(t, err)
	rows := slices.Clone(relayRows)
	for code := range int32(400) { // both reject all other codes
		if !slices.ContainsFunc(relayRows, func(r relayRow) bool { return r.code == code }) {
			rows = append(rows, relayRow{code: code, want: protocol.RequestCodeNotSupported})
		}
	}
	for _, row := range rows {
		if kind == target.Java && row.java != nil {
			row.want, row.contains = *row.java, ""
		}
		wait := time.Minute
		if row.want == noResponse {
			wait = time.Second
		}
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		resp, err := conn.Call(ctx, remotingtest.Request(row.code, names.Replace(row.fields), names.Replace(row.body)))
		cancel()
		if err != nil {
			resp = &protocol.Command{Code: noResponse, Remark: err.Error()}
		}
		what := fmt.Sprintf("%s %s: %s", protocol.RequestName(row.code), row.fields, resp.Remark)
		assert.Equal(t, row.want, resp.Code, what)
		assert.Contains(t, fmt.Sprint(resp.Fields, string(resp.Body)), names.Replace(row.contains), what)
	}
}

func TestMetricsAndLogOfMqproxy(t *testing.T) {
	t.Parallel()
	c := target.New(t, target.Binary, target.Options{})
	port, err := target.FreePort()
	require.NoError(t, err)
	c.StartRemotingProxy(t, target.Binary, map[string]any{
		"metricsExporterType": "PROM", "metricsPromExporterHost": "127.0.0.1", "metricsPromExporterPort": port, "proxyName": "p1", "metricsLabel": "zone:a",
	})
	resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", port))
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Regexp(t, `rocketmq_proxy_up\{cluster="DefaultCluster",node_id="p1",node_type="proxy",.*proxy_mode="cluster",zone="a"\} 1`, string(text))
	require.Contains(t, string(text), "rocketd_remoting_connections{")
	require.Eventually(t, func() bool {
		log, _ := os.ReadFile(filepath.Join(c.Home, "logs", "rocketmqlogs", "proxy.log"))
		return strings.Contains(string(log), "rocketmq-proxy startup successfully")
	}, target.WaitTimeout, 10*time.Millisecond)
}
