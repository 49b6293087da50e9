// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// brokerAtJavaNameServer returns a rocketd Broker that registers with a Java NameServer. Its periodic registration runs
// only once a minute.
func brokerAtJavaNameServer(t *testing.T, kind target.Kind, names map[string]string) *pair {
	java := target.New(t, kind, target.Options{Names: names})
	require.NoError(t, java.Broker.Kill())
	broker, err := java.AddMaster(target.Binary, "broker-b", map[string]string{"registerNameServerPeriod": "60000"})
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Stop() })
	return &pair{Cluster: &target.Cluster{Kind: target.Binary, Names: java.Names, Broker: broker}, t: t}
}

// After a NameServer restart, the Broker's first registration is the incremental one for a new topic. The older topics
// must get their routes back too.
func TestARestartedJava4NameServerGetsAllTopics(t *testing.T) {
	t.Parallel()
	p := brokerAtJavaNameServer(t, target.Java4, nil)
	// A registration has several requests. It has ended once the route of a later topic appears.
	awaitRegistration := func(laterTopic string) {
		require.NoError(t, p.CreateTopic(laterTopic, 1))
		require.NoError(t, p.WaitRoute(laterTopic))
	}
	require.NoError(t, p.CreateTopic("Orders", 1))
	require.NoError(t, p.WaitRoute("Orders"))
	awaitRegistration("Carts")
	require.NoError(t, p.Names.Kill())
	require.NoError(t, p.Names.Start())
	require.NoError(t, p.CreateTopic("Payments", 1))
	require.NoError(t, p.WaitRoute("Orders"))
	awaitRegistration("Returns")

	p.must(&target.Cluster{Broker: p.Names}, protocol.NewRequest(protocol.WipeWritePermOfBroker, &protocol.WipeWritePermHeader{BrokerName: "broker-b"}))
	require.NoError(t, p.CreateTopic("Refunds", 1))
	route, err := p.Route("Orders")
	require.NoError(t, err)
	require.Equal(t, protocol.PermRead, route.QueueDatas[0].Perm, "a new topic does not undo wipeWritePerm")
}

// With more than 1,000 topics, the full list follows a partial registration only after some seconds.
func TestANameServerThatDeletesUnlistedTopicsKeepsAllRoutes(t *testing.T) {
	t.Parallel()
	p := brokerAtJavaNameServer(t, target.Java, map[string]string{"deleteTopicWithBrokerRegistration": "true"})
	var topics []string
	for i := range 1200 {
		topics = append(topics, fmt.Sprintf(`{"topicName":"T%d","readQueueNums":1,"writeQueueNums":1,"perm":6}`, i))
	}
	req := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateTopicList, nil)
	req.Body = []byte(`{"topicConfigList":[` + strings.Join(topics, ",") + `]}`)
	p.must(p.Cluster, req)
	require.NoError(t, p.WaitRoute("T7"))
	for _, name := range []string{"Orders", "Payments"} {
		require.NoError(t, p.CreateTopic(name, 1))
		_, err := p.Route("T7")
		require.NoError(t, err)
	}
}
