// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func TestRemotingClientsOfADeclaredNamespaceUseItsTopics(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		dialRemoting(t, srv.BrokerAddr(), "", "").expect(protocol.Success, protocol.UpdateNamespace, "name=prod", "")
		srv.CreateTopic("prod%invoices", 1)
		const in = " topic=invoices ns=prod"
		c := dialRemoting(t, addr, "", "")
		c.expect(protocol.QueryNotFound, protocol.QueryConsumerOffset, "consumerGroup=billing queueId=0 setZeroIfNotFound=false"+in, "")
		c.expect(protocol.Success, protocol.GetRouteInfoByTopic, in, "")
		c.expect(protocol.TopicNotExist, protocol.GetRouteInfoByTopic, "topic=orders ns=prod", "")
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"invoices ns=prod", "m")
		require.Len(t, srv.Messages("prod%invoices"), 1)

		c.expect(protocol.Success, protocol.HeartBeat, "ns=prod", heartbeatOf("c"))
		require.Contains(t, string(c.expect(protocol.Success, protocol.GetConsumerListByGroup, "consumerGroup=billing ns=prod", "").Body), `"c"`)
		require.Equal(t, "invoices", string(message.RecordTopic(c.expect(protocol.Success, protocol.PullMessage, pullFields+"0"+in, "").Body)))
		const queue = `{"brokerName":"broker-a","queueId":0,"topic":"invoices"}`
		locked := c.expect(protocol.Success, protocol.LockBatchMQ, "ns=prod", `{"consumerGroup":"billing","clientId":"c","mqSet":[`+queue+`]}`)
		require.JSONEq(t, `{"lockOKMQSet":[`+queue+`]}`, string(locked.Body))
	})
}

func TestRemotingPermissionsReferToStoredNames(t *testing.T) {
	t.Parallel()
	srv, cluster := startSecured(t)
	root := dialRemoting(t, srv.BrokerAddr(), "root", "pw")
	root.expect(protocol.Success, protocol.UpdateNamespace, "name=prod", "")
	root.expect(protocol.Success, protocol.UpdateNamespace, "name=test", "")
	root.expect(protocol.Success, protocol.AuthCreateAcl, "subject=User:shop",
		`{"policies":[{"entries":[{"resource":"Topic:prod%*","actions":["Pub"],"decision":"Allow"}]}]}`)
	srv.CreateTopic("prod%invoices", 1)
	srv.CreateTopic("test%orders", 1)
	for _, deps := range []proxy.Deps{
		{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard},
		cluster(proxy.AccessConfig{AuthenticationEnabled: true, AuthorizationEnabled: true}),
	} {
		addr, _ := serveRemoting(t, srv, deps, proxy.DefaultConfig())
		shop := dialRemoting(t, addr, "shop", "pw")
		shop.expect(protocol.NoPermission, protocol.GetRouteInfoByTopic, "topic=orders ns=test", "") // only the Proxy checks this
		shop.expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"orders ns=test", "m")
		shop.expect(protocol.Success, protocol.SendMessageV2, sendFields+"invoices ns=prod", "m")
	}
	require.Len(t, srv.Messages("prod%invoices"), 2)
}
