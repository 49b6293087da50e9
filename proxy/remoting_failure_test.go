// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting/remotingtest"
	"rocketd/rmqtest"
)

// library is the language and version in the requests of a client.
type library struct {
	language protocol.Language
	version  int32
}

var (
	java420 = library{protocol.LangJava, 252}
	java498 = library{protocol.LangJava, 409}
	java500 = library{protocol.LangJava, 413}
	cpp     = library{protocol.LangCPP, 333}
	go212   = library{protocol.LangGo, 317}
	newLife = library{protocol.LangDotNet, 407}
)

// callAs returns nil if there is no response within the timeout.
func (c *remotingClient) callAs(lib library, timeout time.Duration, code int32, fields string) *protocol.Command {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	req := remotingtest.Request(code, fields, "")
	req.Language, req.Version = lib.language, lib.version
	resp, err := c.Call(ctx, c.addr, req)
	if err != nil {
		require.ErrorIs(c.t, err, context.DeadlineExceeded)
	}
	return resp
}

// readOffset interprets the response to an offset query as the library does: "none", "retry" or the offset.
func (c *remotingClient) readOffset(lib library, fields string) string {
	resp := c.callAs(lib, time.Minute, protocol.QueryConsumerOffset, "consumerGroup=billing topic=orders queueId=0 "+fields)
	require.NotNil(c.t, resp)
	offset, _ := resp.Field("offset")
	switch failed := resp.Code != protocol.Success; {
	case resp.Code == protocol.QueryNotFound, failed && (lib == java498 || lib == cpp):
		return "none"
	case failed, lib == java498 && offset == "", (lib == cpp || lib == go212) && offset == "-2":
		return "retry"
	}
	return offset
}

// registerSecondBroker registers broker-b at addr with the NameServer of srv.
func registerSecondBroker(t *testing.T, srv *rmqtest.Server, addr string) {
	dialRemoting(t, srv.NamesrvAddr(), "", "").expect(protocol.Success, protocol.RegisterBroker,
		"clusterName=DefaultCluster brokerName=broker-b brokerId=0 compressed=false bodyCrc32=0 haServerAddr="+addr+" brokerAddr="+addr,
		`{"topicConfigSerializeWrapper":{"dataVersion":{},"topicConfigTable":{
			"shared":{"topicName":"shared","perm":6,"readQueueNums":1,"writeQueueNums":1},
			"second":{"topicName":"second","perm":6,"readQueueNums":1,"writeQueueNums":1}}}}`)
}

func TestOnlyReadsAreRelayedToASlave(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		slave := startServers(t, rmqtest.Config("brokerName", "broker-b")).BrokerAddr()
		dialRemoting(t, srv.NamesrvAddr(), "", "").expect(protocol.Success, protocol.RegisterBroker,
			"clusterName=DefaultCluster brokerName=broker-b brokerId=1 compressed=false bodyCrc32=0 haServerAddr="+slave+" brokerAddr="+slave,
			`{"topicConfigSerializeWrapper":{"dataVersion":{},"topicConfigTable":{"a":{"topicName":"a"},"b":{"topicName":"b"}}}}`)
		c := dialRemoting(t, addr, "", "")
		srv.WaitFor("a read from the slave", func() bool {
			return c.callAs(java498, time.Minute, protocol.GetMaxOffset, "bname=broker-b topic=orders queueId=0").Code == protocol.Success
		})
		c.expect(protocol.ServiceNotAvailable, protocol.SendMessageV2, sendFields+"orders n=broker-b", "m")
		c.expect(protocol.ServiceNotAvailable, protocol.SendBatchMessage, sendFields+"orders n=broker-b", "m")
		c.expect(protocol.ServiceNotAvailable, protocol.ConsumerSendMsgBack, "bname=broker-b group=billing delayLevel=0 offset=0", "")
	})
}

func TestFailedOffsetQueryIsNotTakenForAMissingOffset(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		srv.CreateTopic("shared", 1)
		registerSecondBroker(t, srv, serveCluster(t, srv)) // a gRPC port, which disconnects remoting clients
		c := dialRemoting(t, addr, "", "")
		for _, lib := range []library{java498, java500, cpp, go212} {
			for _, fields := range []string{"bname=broker-b", "bname=unregistered", "topic=missing", "topic=shared", "bname=__syslo__global__"} {
				assert.Equal(t, "retry", c.readOffset(lib, fields), "%v %s", lib, fields)
			}
			srv.WaitFor("the Broker's response", func() bool { return c.readOffset(lib, "setZeroIfNotFound=false") == "none" })
		}
	})
}

func TestClientsDoNotMisreadARejectionByTheProxysACL(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, _ := securedShop(t)
		addr, _ := serveRemoting(t, srv, proxy.Deps{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard}, proxy.DefaultConfig())
		c := dialRemoting(t, addr, "shop", "outdated")
		assert.Equal(t, "retry", c.readOffset(java498, ""))
		assert.Nil(t, c.callAs(go212, 200*time.Millisecond, protocol.ConsumerSendMsgBack, "group=billing delayLevel=0 originTopic=orders offset=0"))
	})
}

func TestGoClientGetsNoResponseToAFailedMemberQuery(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		registerSecondBroker(t, srv, serveCluster(t, srv))
		c := dialRemoting(t, addr, "", "")
		c.expect(protocol.SystemError, protocol.HeartBeat, "", strings.Replace(heartbeatOf("c"), "orders", "second", 1))
		c.expect(protocol.SystemError, protocol.GetConsumerListByGroup, "consumerGroup=billing", "")
		require.Nil(t, c.callAs(go212, 200*time.Millisecond, protocol.GetConsumerListByGroup, "consumerGroup=billing"))
		srv.WaitFor("the Broker's rejection of an empty group", func() bool {
			return c.callAs(go212, 5*time.Second, protocol.GetConsumerListByGroup, "consumerGroup=empty") != nil
		})
	})
}

func TestOrderlyJava4ConsumerResumesAfterAFailedOffsetQuery(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *rmqtest.Server, addr string, _ func()) {
		c := dialRemoting(t, addr, "", "")
		c.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("c"))
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "consumed")
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "waiting")
		c.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=billing topic=orders queueId=0 commitOffset=1", "")
		resp := c.callAs(java498, time.Minute, protocol.PullMessage, pullFields+"-1 sysFlag=6")
		require.Contains(t, string(resp.Body), "waiting", resp.Remark)
		require.NotContains(t, string(resp.Body), "consumed")
	})
}

func TestConsumerOfALightQueueJoinsAllBrokers(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		second := startServers(t, rmqtest.Config("brokerName", "broker-b"))
		registerSecondBroker(t, srv, second.BrokerAddr())
		c := dialRemoting(t, addr, "", "")
		srv.WaitFor("the membership on both Brokers", func() bool {
			_, err := c.try(protocol.HeartBeat, "", strings.Replace(heartbeatOf("c"), "orders", "%LMQ%a", 1))
			return err == nil && srv.Clients("billing") == 1 && second.Clients("billing") == 1
		})
	})
}

func TestRouteForTopicCreationNeedsNoPermission(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, _ := securedShop(t)
		addr, _ := serveRemoting(t, srv, proxy.Deps{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard}, proxy.DefaultConfig())
		shop := dialRemoting(t, addr, "shop", "pw")
		shop.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=TBW102", "")
		shop.expect(protocol.NoPermission, protocol.GetRouteInfoByTopic, "topic=salaries", "")
		shop.expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"salaries c=TBW102 d=4", "m")
		dialRemoting(t, addr, "", "").expect(protocol.NoPermission, protocol.GetRouteInfoByTopic, "topic=TBW102", "")
	})
}

// broker-a has taken over the address of broker-b.
func TestProxyNamesTheBrokerThatARequestIsFor(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		registerSecondBroker(t, srv, strings.Replace(srv.BrokerAddr(), ":", ":0", 1)) // the NameServer compares addresses as text
		c := dialRemoting(t, addr, "", "")
		assert.Contains(t, c.callAs(go212, time.Minute, protocol.GetMaxOffset, "topic=shared queueId=0").Remark, "is for broker broker-b")

		srv.CreateTopic("shared", 1)
		r := dial(t, serveCluster(t, srv), "c")
		stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
			Group: resource("billing"), MessageQueue: &v2.MessageQueue{Topic: resource("shared"), Broker: &v2.Broker{Name: "broker-b"}}, BatchSize: 1, AutoRenew: true,
		})
		require.NoError(t, err)
		resp, err := stream.Recv()
		require.NoError(t, err)
		assert.Contains(t, resp.GetStatus().GetMessage(), "is for broker broker-b")
	})
}
