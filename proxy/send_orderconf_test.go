// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"fmt"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// orderedCluster has broker-a and broker-b, each with 4 queues of the topic orders, and orderMessageEnable=true.
type orderedCluster struct {
	t    *testing.T
	a, b *rmqtest.Server
}

func startOrderedCluster(t *testing.T) orderedCluster {
	c := orderedCluster{t, startServers(t, rmqtest.Config("orderMessageEnable", "true")), startServers(t, secondName)}
	c.a.CreateTopic("orders", 4)
	c.b.CreateTopic("orders", 4)
	joinCluster(t, c.a, c.b)
	return c
}

// withOrderedCluster runs a test with a client of each Broker's own Proxy, and with one of mqproxy.
func withOrderedCluster(t *testing.T, test func(t *testing.T, c orderedCluster, r *rawClient)) {
	t.Parallel()
	for name, start := range map[string]func(c orderedCluster) string{
		"broker-a": func(c orderedCluster) string { return serveLocal(c.t, c.a) },
		"broker-b": func(c orderedCluster) string { return serveLocal(c.t, c.b) },
		"mqproxy": func(c orderedCluster) string {
			cfg := proxy.DefaultConfig()
			cfg.EnableTopicMessageTypeCheck = false
			return serveWith(c.t, c.a, clusterOf(c.a), cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := startOrderedCluster(t)
				test(t, c, dial(t, start(c), "producer"))
			})
		})
	}
}

// setOrderConf also lets the Proxies' caches expire.
func (c orderedCluster) setOrderConf(value string) {
	client := dialRemoting(c.t, c.a.NamesrvAddr(), "", "")
	resp, err := client.Call(c.t.Context(), c.a.NamesrvAddr(),
		protocol.NewRequest(protocol.PutKVConfig, &protocol.PutKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: "orders", Value: value}))
	require.NoError(c.t, err)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
	time.Sleep(11 * time.Second)
}

// queueOf returns where a body is stored, such as "a2".
func (c orderedCluster) queueOf(body string) (queue string) {
	for name, srv := range map[string]*rmqtest.Server{"a": c.a, "b": c.b} {
		for _, m := range srv.Messages("orders") {
			if string(m.Body) == body {
				queue += fmt.Sprint(name, m.Queue)
			}
		}
	}
	return queue
}

func (r *rawClient) sendStatus(req *v2.SendMessageRequest) *v2.Status {
	resp, err := r.SendMessage(r.ctx(), req)
	require.NoError(r.t, err)
	return resp.Status
}

// Of 4 queues, Java's Proxy chooses the third for the message group ga and the second for gb.
func TestMessageGroupsFollowTheOrderConf(t *testing.T) {
	withOrderedCluster(t, func(t *testing.T, c orderedCluster, r *rawClient) {
		for conf, want := range map[string][2]string{
			"broker-a:4":                       {"a2", "a1"},
			"broker-b:4;":                      {"b2", "b1"},
			"broker-b:3;broker-a:1":            {"b1", "b0"},
			"broker-a:2; broker-b:2":           {"b0", "a1"},
			"broker-b:4;broker-b:2;broker-a:0": {"b2", "b1"},
		} {
			c.setOrderConf(conf)
			r.sendOrdered("orders", "ga", "ga "+conf)
			r.sendOrdered("orders", "gb", "gb "+conf, "batched "+conf)
			require.Equal(t, want, [2]string{c.queueOf("ga " + conf), c.queueOf("gb " + conf)}, conf)
		}
		require.Len(t, r.route("orders"), 8, "as in Java, the route has all queues")
	})
}

func TestOtherMessagesStayWithinTheOrderConf(t *testing.T) {
	withOrderedCluster(t, func(t *testing.T, c orderedCluster, r *rawClient) {
		c.setOrderConf("broker-a:2")
		var queues []string
		for i := range 4 {
			r.send("orders", fmt.Sprint(i))
			queues = append(queues, c.queueOf(fmt.Sprint(i)))
		}
		require.ElementsMatch(t, []string{"a0", "a0", "a1", "a1"}, queues)
	})
}

func TestAMissingBrokerKeepsItsPlaceInTheOrderConf(t *testing.T) {
	withOrderedCluster(t, func(t *testing.T, c orderedCluster, r *rawClient) {
		c.setOrderConf("broker-a:2;broker-c:2")
		require.Contains(t, r.sendStatus(inOrder("orders", "ga", "ga")).Message, "no master of broker broker-c")
		r.sendOrdered("orders", "gb", "gb")
		require.Equal(t, []string{"", "a1"}, []string{c.queueOf("ga"), c.queueOf("gb")})
		for range 4 {
			r.send("orders", "any queue")
		}
		require.Len(t, c.a.Messages("orders"), 5)
	})
}

func TestAMalformedOrderConfFailsOnlySends(t *testing.T) {
	withOrderedCluster(t, func(t *testing.T, c orderedCluster, r *rawClient) {
		for _, conf := range []string{"broker-a", "broker-a:x", ":4", "broker-a:0", "broker-a:4294967297", "broker-a:2147483647;broker-b:1"} {
			c.setOrderConf(conf)
			status := r.sendStatus(inOrder("orders", "ga", "rejected"))
			require.Equal(t, v2.Code_INTERNAL_SERVER_ERROR, status.Code, conf)
			require.Contains(t, status.Message, fmt.Sprintf("%q", conf))
			require.Len(t, r.route("orders"), 8)
		}
		c.setOrderConf(" ")
		r.sendOrdered("orders", "ga", "blank")
		require.Empty(t, c.queueOf("rejected"))
	})
}

func TestRemotingClientsOfTheProxyFollowTheOrderConf(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startOrderedCluster(t)
		c.setOrderConf("broker-b:4")
		addr, _ := serveRemoting(t, c.a, proxy.Deps{Brokers: clusterOf(c.a)}, proxy.DefaultConfig())
		client := dialRemoting(t, addr, "", "")
		require.Contains(t, string(client.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=orders", "").Body), `"orderTopicConf":"broker-b:4"`)
		for queue := range 4 { // without the Broker's name, as older clients send
			client.expect(protocol.Success, protocol.SendMessageV2, fmt.Sprint(sendFields, "orders e=", queue), "m")
		}
		require.Len(t, c.b.Messages("orders"), 4)
	})
}

// The Broker that gets a lite topic's messages decides who owns it, so it must agree with the Proxies.
func TestBrokersPlaceLiteTopicsByTheOrderConf(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startChat(t, rmqtest.LiteTopics(), rmqtest.Config("orderMessageEnable", "true")), startChat(t, rmqtest.LiteTopics(), secondName)
		joinCluster(t, a, b)
		dialRemoting(t, a.NamesrvAddr(), "", "").expect(protocol.Success, protocol.PutKVConfig, "namespace=ORDER_TOPIC_CONFIG key=chat value=broker-a:2", "")
		r := dial(t, serveCluster(t, a), "producer")
		require.Equal(t, v2.Code_OK, r.sendLite("ga", "hello").Code)
		require.Len(t, a.Messages("chat"), 1)
		info := dialRemoting(t, a.BrokerAddr(), "", "").expect(protocol.Success, protocol.GetLiteTopicInfo, "parentTopic=chat liteTopic=ga", "")
		require.Contains(t, string(info.Body), `"shardingToBroker":true`)
	})
}
