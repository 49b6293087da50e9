// SPDX-License-Identifier: Apache-2.0

package console

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func TestAMessageIsTracedFromTheGroupsPage(t *testing.T) {
	s := newShop(t)
	s.commit("orders", 0)
	s.send(0, "x", "")
	m := s.send(0, "x", "KEYS=<b>order-1;")
	require.Contains(t, s.page("group?name=billing"), `href="trace?group=billing"`)
	for _, key := range []string{m.ID(), m.MsgID, "%3Cb%3Eorder-1"} {
		page := s.page("trace?group=billing&key=" + key)
		require.Regexp(t, "(?s)stored in orders.*Not consumed: 1 ahead of it.*No consumer is connected", page)
		require.NotContains(t, page, "<b>order")
	}
	require.Contains(t, s.page("trace?group=billing&key=order-2"), "No message was found in")
	require.Contains(t, s.page("trace?group=nobody"), "does not exist")
}

func TestATraceShowsOnlyTopicsThatTheUserMayRead(t *testing.T) {
	s := newShop(t)
	s.commit("orders", 0)
	stored, delayed := s.send(0, "x", ""), s.send(0, "x", "DELAY=14;")
	grant := s.logIn()
	require.Contains(t, s.page("trace?group=billing"), "no permission")
	grant("Group:billing", "Get")
	grant("Topic:"+delayed.Topic, "Get")
	for _, key := range []string{stored.ID(), stored.MsgID, delayed.ID(), delayed.MsgID} {
		require.Regexp(t, "(?s)not searched, for lack of permission.*No message was found", s.page("trace?group=billing&key="+key))
	}
	grant("Topic:orders", "Get")
	require.Contains(t, s.page("trace?group=billing&key="+stored.ID()), "next in the queue")
	require.Contains(t, s.page("trace?group=billing&key="+delayed.ID()), "It is due at")
}

func TestATraceHidesPropertiesWithoutConsoleBodies(t *testing.T) {
	s := newShop(t)
	s.configure("enablePropertyFilter=true")
	m := s.send(0, "secret-body", "region=secret-region;")
	s.commit("orders", 0)
	s.call(adminclient.Request(protocol.HeartBeat, protocol.Empty{}),
		`{"clientID":"one","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY",`+
			`"messageModel":"CLUSTERING","subscriptionDataSet":[{"topic":"orders","expressionType":"SQL92","subString":"region = 'us'","subVersion":1}]}]}`)
	s.responses = map[int32]any{protocol.GetConsumerRunningInfo: protocol.SystemError}
	for _, s.console.cfg.ConsoleBodies = range []bool{true, false} {
		for _, path := range []string{"trace?group=billing&key=" + m.ID(), "message?id=" + m.MsgID} {
			page := s.page(path)
			require.Contains(t, page, "Filtered out", path)
			require.Equal(t, s.console.cfg.ConsoleBodies, strings.Contains(page, "secret-"), path)
		}
	}
}

func TestATraceAndAnExportAreIncompleteIfABrokerHasNeverResponded(t *testing.T) {
	s := newShop(t)
	s.commit("orders", 0)
	m := s.send(0, "x", "")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	register := adminclient.Request(protocol.RegisterBroker, protocol.Empty{})
	for key, value := range map[string]string{"brokerName": "broker-b", "clusterName": "DefaultCluster", "brokerId": "0", "brokerAddr": l.Addr().String(), "haServerAddr": l.Addr().String()} {
		register.SetField(key, value)
	}
	_, err = s.tool.CallServer(s.NamesrvAddr(), register)
	require.NoError(t, err)
	require.Regexp(t, "broker-b: .*next in the queue", plainText(s.page("trace?group=billing&key="+m.ID())))
	for _, path := range []string{"messages.jsonl?topic=orders", "messages.csv?key=" + m.ID(), "dead.csv?group=billing"} {
		w := s.request(http.MethodGet, path, "")
		require.Equal(t, http.StatusConflict, w.Code, path)
		require.Contains(t, w.Body.String(), "broker-b: ", path)
	}
}
