// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
)

func TestADeclaredNamespaceGetsTheRoutesOfItsStoredNames(t *testing.T) {
	f := newServer(t, func(c *Config) { c.OrderMessageEnable = true })
	markers := []string{"rmq_sys_NAMESPACE_prod", "rmq_sys_ADOPTED_NAMESPACE_old"}
	f.mustRegister(broker{name: "a", addr: "a:1", topics: topics(append(markers, "prod%orders", "%RETRY%prod%G", "TBW102")...)})
	added := f.mustRegister(broker{name: "b", addr: "b:1", topics: topics("orders", "payments", "%RETRY%G", "ORDER_REPLY_TOPIC", "other_REPLY_TOPIC")})
	other := f.mustRegister(broker{cluster: "other", name: "c", addr: "c:1", topics: topics("elsewhere", "more")})
	f.must(protocol.PutKVConfig, map[string]string{"namespace": protocol.NamespaceOrderTopic, "key": "prod%orders", "value": "a:4"}, nil)

	routeOf := func(ns, topic string) (route protocol.TopicRoute) {
		if resp := f.call(protocol.GetRouteInfoByTopic, map[string]string{"topic": topic, "ns": ns}, nil); resp.Code != protocol.TopicNotExist {
			require.NoError(t, fastjson.Unmarshal(resp.Body, &route))
		}
		return route
	}
	for query, want := range map[[2]string]string{
		{"prod", "orders"}: "a", {"prod", "%RETRY%G"}: "a", {"prod", "TBW102"}: "a", {"prod", "payments"}: "", {"prod", "elsewhere"}: "c",
		{"old", "orders"}: "b", {"test", "orders"}: "b", {"", "orders"}: "b", {"", "prod%orders"}: "a",
		{"prod", "ORDER_REPLY_TOPIC"}: "", {"prod", "other_REPLY_TOPIC"}: "b",
	} {
		got := ""
		for _, q := range routeOf(query[0], query[1]).QueueDatas {
			got += q.BrokerName
		}
		require.Equal(t, want, got, query)
	}
	require.Equal(t, new("a:4"), routeOf("prod", "orders").OrderTopicConf)

	missing, _ := added.Field(namespace.MarkersField)
	require.Equal(t, markers[1]+","+markers[0], missing)
	_, listed := other.Field(namespace.MarkersField)
	require.False(t, listed)

	require.JSONEq(t, `{"clashes":[],"namespaces":[{"name":"old","declared":true,"adopted":true,"topics":[],"groups":[]},
		{"name":"prod","declared":true,"adopted":false,"topics":[],"groups":[]}]}`, string(f.must(protocol.GetNamespaces, nil, nil).Body))
	f.must(protocol.DeleteTopicInNamesrv, map[string]string{"topic": markers[0]}, nil)
	require.Equal(t, "b", routeOf("prod", "orders").QueueDatas[0].BrokerName)
	require.NotContains(t, string(f.must(protocol.GetNamespaces, nil, nil).Body), "prod")
}
