// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// tenantBroker is a running Broker with one connection.
type tenantBroker struct {
	*liveBroker
	*testConn
	t *testing.T
}

func newTenantBroker(t *testing.T, disk *vfs.Mem) tenantBroker {
	b := newBroker(t, disk, clockwork.NewRealClock(), withAsyncFlush)
	return tenantBroker{b, dial(t, b, "10911"), t}
}

func (b tenantBroker) expect(want int32, code int32, fields, body string) *protocol.Command {
	b.t.Helper()
	resp := b.call(code, fields, body)
	require.Equal(b.t, want, resp.Code, resp.Remark)
	return resp
}

func (b tenantBroker) sendAs(want int32, ns, topic string) *protocol.Command {
	b.t.Helper()
	return b.expect(want, protocol.SendMessage, sendFields(topic, "ns="+ns), "x")
}

func (b tenantBroker) table() (table protocol.NamespaceTable) {
	b.t.Helper()
	require.NoError(b.t, fastjson.Unmarshal(b.expect(protocol.Success, protocol.GetNamespaces, "", "").Body, &table))
	return table
}

// upgradedBroker starts on a store of an earlier release, which has the topic old.
func upgradedBroker(t *testing.T) tenantBroker {
	disk := vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/store/config"))
	require.NoError(t, vfs.WriteFile(disk, "/store/config/topics.json", []byte(`{"topicConfigTable":{"old":{},"team%old":{}}}`)))
	return newTenantBroker(t, disk)
}

func TestANewNameBelongsToTheFirstNamespaceThatUsesIt(t *testing.T) {
	disk := vfs.NewMem()
	b := newTenantBroker(t, disk)
	b.sendAs(protocol.Success, "", "orders")
	b.sendAs(protocol.Success, "prod", "orders")
	b.expect(protocol.Success, protocol.HeartBeat, "ns=prod", heartbeatBody("p", "G", 0, false, "orders", "%RETRY%G"))
	require.NoError(t, b.stop())

	b = newTenantBroker(t, disk)
	require.Equal(t, "the topic orders belongs to the namespace prod, so a client of the namespace test cannot use it. "+
		"To give test its own topics and groups, run: mqadmin updateNamespace -c DefaultCluster --namespace test",
		b.sendAs(protocol.NoPermission, "test", "orders").Remark)
	report, err := fastjson.Marshal(b.deps.rejections.ReportTo(""))
	require.NoError(t, err)
	require.Contains(t, string(report), "belongs to the namespace prod", "mqadmin doctor shows the reason")
	b.expect(protocol.NoPermission, protocol.HeartBeat, "ns=test", heartbeatBody("t", "H", 0, false, "orders"))
	b.expect(protocol.NoPermission, protocol.PullMessage, pullFields("orders", 0, "consumerGroup=H ns=test"), "")
	b.expect(protocol.NoPermission, protocol.UpdateConsumerOffset, "consumerGroup=G topic=other queueId=0 commitOffset=9 ns=test", "")
	b.expect(protocol.NoPermission, protocol.ViewMessageByID, "offset=0 ns=test", "")
	for _, topic := range []string{"%RETRY%G", "%DLQ%G", "%RETRY%G_orders"} {
		b.sendAs(protocol.NoPermission, "test", topic)
	}
	require.Equal(t, []protocol.NamespaceInfo{{Name: "prod", Topics: []string{"orders"}, Groups: []string{"G"}}}, b.table().Namespaces,
		"a rejected request claims none of its names")

	b.sendAs(protocol.Success, "", "orders")
	b.sendAs(protocol.Success, "test", "test%orders")
	b.sendAs(protocol.Success, "test", "BenchmarkTest")
	b.sendAs(protocol.Success, "prod", "BenchmarkTest")
	b.expect(protocol.InvalidParameter, protocol.SendMessage, sendFields("T", "ns="+strings.Repeat("n", 256)), "x")
	require.Contains(t, b.sendAs(protocol.NoPermission, "a.b", "orders").Remark, "rename it")
}

func TestADeletionReleasesTheOwner(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	b.expect(protocol.Success, protocol.HeartBeat, "ns=prod", heartbeatBody("p", "G", 0, false, "orders"))
	b.sendAs(protocol.Success, "prod", "%RETRY%G")
	b.expect(protocol.Success, protocol.DeleteTopicInBroker, "topic=orders", "")
	b.sendAs(protocol.Success, "test", "orders")

	b.expect(protocol.Success, protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=true", "")
	b.expect(protocol.NoPermission, protocol.PullMessage, pullFields("%RETRY%G", 0, "ns=test"), "")
	b.expect(protocol.Success, protocol.DeleteTopicInBroker, "topic=%RETRY%G", "")
	b.expect(protocol.Success, protocol.PullMessage, pullFields("orders", 0, "ns=test"), "")

	require.Contains(t, b.expect(protocol.InvalidParameter, protocol.DeleteNamespace, "name=test", "").Remark,
		"another namespace could take over the names of test, and get 1 unconsumed messages")
	b.expect(protocol.Success, protocol.DeleteNamespace, "name=test force=true", "")
	require.Empty(t, b.table().Namespaces)
}

func TestNamesFromBeforeTheUpgradeAreSharedUntilAdopted(t *testing.T) {
	b := upgradedBroker(t)
	b.sendAs(protocol.Success, "prod", "old")
	b.sendAs(protocol.Success, "test", "old")
	require.Equal(t, []protocol.NamespaceClash{{Topic: "old", Namespaces: []string{"prod", "test"}}}, b.table().Clashes)

	adopted := `{"name":"prod","declared":true,"adopted":true,"topics":["old"],"groups":["G"]}`
	require.JSONEq(t, adopted, string(b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod adopt=true groups=G dryRun=true", "").Body))
	b.sendAs(protocol.Success, "test", "old")
	require.JSONEq(t, adopted, string(b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod adopt=true groups=G", "").Body))
	b.sendAs(protocol.NoPermission, "test", "old")
	b.sendAs(protocol.Success, "prod", "old")
	require.Empty(t, b.table().Clashes)
	require.Equal(t, "[prod true]", fmt.Sprint(ownerOfTopic(b, "old")))
	b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, "name=test adopt=true topics=old", "")

	b.expect(protocol.InvalidParameter, protocol.DeleteNamespace, "name=prod", "")
	b.expect(protocol.Success, protocol.DeleteNamespace, "name=prod force=true", "")
	b.sendAs(protocol.Success, "test", "old")
	b.sendAs(protocol.Success, "prod", "old")

	b.sendAs(protocol.Success, "test", "team%old") // a client with both kinds of namespace
	b.sendAs(protocol.Success, "test", "team%new")
	b.sendAs(protocol.NoPermission, "prod", "team%new")
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=team", "")
	b.sendAs(protocol.NoPermission, "test", "%RETRY%team%G")
	b.sendAs(protocol.NoPermission, "test", "team%old")
}

func ownerOfTopic(b tenantBroker, topic string) []any {
	ns, adopted := b.auth.Guard.OwnerOf(protocol.ResourceTopic, topic)
	return []any{ns, adopted}
}

func TestADeclarationMustNotStrandMessages(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	b.sendAs(protocol.Success, "prod", "orders")
	b.expect(protocol.Success, protocol.HeartBeat, "ns=prod", heartbeatBody("p", "G", 0, false, "orders"))
	b.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=G topic=orders queueId=0 commitOffset=0 ns=prod", "")
	require.Equal(t, "the clients of the namespace prod would no longer see 1 unconsumed messages, such as those of the consumer group G. Wait until they are "+
		"consumed, keep the plain names with mqadmin updateNamespace -c DefaultCluster --namespace prod --adopt, or leave them behind with --force",
		b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, "name=prod", "").Remark)
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod force=true dryRun=true", "")
	require.False(t, b.namespaces.Qualifies("prod"))

	b.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=G topic=orders queueId=0 commitOffset=1 ns=prod", "")
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod", "")
	require.Zero(t, testing.AllocsPerRun(10, func() { require.True(t, b.namespaces.Qualifies("prod")) }))
	b.sendAs(protocol.NoPermission, "test", "orders") // it still has messages of prod

	b.sendAs(protocol.Success, "", "prod%orders")
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod", "")
	b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, "name=prod adopt=true", "")
	b.expect(protocol.InvalidParameter, protocol.DeleteNamespace, "name=prod", "")
	b.expect(protocol.Success, protocol.DeleteNamespace, "name=prod force=true", "")
	require.Empty(t, b.table().Namespaces)

	require.NoError(t, b.namespaces.Learn([]string{"rmq_sys_NAMESPACE_prod", "rmq_sys_NAMESPACE_test"}))
	require.False(t, b.namespaces.Qualifies("prod"), "another master has yet to delete it")
	require.True(t, b.namespaces.Qualifies("test"))
}

func TestADeclarationMustNotStrandTheBacklogOfAGroupThatIsOfflineSinceTheUpgrade(t *testing.T) {
	disk := vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/store/config"))
	require.NoError(t, vfs.WriteFile(disk, "/store/config/subscriptionGroup.json", []byte(`{"subscriptionGroupTable":{"G":{"groupName":"G"}}}`)))
	b := newTenantBroker(t, disk)
	b.sendAs(protocol.Success, "prod", "orders")
	b.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=G topic=orders queueId=0 commitOffset=0", "")
	require.Contains(t, b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, "name=prod", "").Remark, "1 unconsumed messages")
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=test", "")
}

func TestInvalidDeclarationsAreRejected(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	for _, fields := range []string{"name=a%b", "name=RETRY", "name=a topics=T", "name=a adopt=true topics=TBW102", "name=a adopt=true groups=a.b"} {
		b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, fields, "")
	}
	b.sendAs(protocol.NoPermission, "", "rmq_sys_NAMESPACE_a")
	require.Empty(t, b.table().Namespaces)
}

func TestASlaveEnforcesAndKeepsOwnersAndDeclarations(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.awaitMetadataSync()
		require.Equal(t, protocol.Success, p.call(p.master, protocol.SendMessage, sendFields("orders", "ns=prod"), "x").Code)
		require.Equal(t, protocol.Success, p.call(p.master, protocol.SendMessage, sendFields("unused", ""), "x").Code)
		require.Equal(t, protocol.Success, p.call(p.slave, protocol.UpdateNamespace, "name=dev", "").Code)
		p.awaitMetadataSync()
		require.Equal(t, protocol.NoPermission, p.call(p.slave, protocol.PullMessage, pullFields("orders", 0, "ns=test"), "").Code)

		p.promote()
		require.True(t, p.master.namespaces.Qualifies("dev"))
		require.Equal(t, protocol.NoPermission, p.call(p.master, protocol.SendMessage, sendFields("orders", "ns=test"), "x").Code)
		require.Equal(t, protocol.Success, p.call(p.master, protocol.SendMessage, sendFields("unused", "ns=test"), "x").Code)
		require.Equal(t, protocol.NoPermission, p.call(p.master, protocol.SendMessage, sendFields("unused", "ns=prod"), "x").Code, "a promotion is no upgrade")
	})
}

func TestTheUpgradeHappensWhenASlaveOfAnEarlierReleaseIsPromoted(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, nil)
		p.awaitMetadataSync()
		p.stop(p.slave)
		p.release030.Store(true)
		p.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("old", ""), "")
		p.startSlave()
		p.awaitMetadataSync()
		p.promote()
		for _, ns := range []string{"prod", "test"} {
			require.Equal(t, protocol.Success, p.call(p.master, protocol.SendMessage, sendFields("old", "ns="+ns), "x").Code)
		}
	})
}

func TestAMasterRestoresLostOwnersFromItsSlave(t *testing.T) {
	b := upgradedBroker(t)
	b.sendAs(protocol.Success, "test", "newer")
	require.NoError(t, b.namespaces.Restore([]byte(`{"namespaceTable":{"@upgrade":{"time":1},"old":{"topic":{"owner":"prod"}}}}`)))
	b.sendAs(protocol.NoPermission, "test", "old")
	b.sendAs(protocol.NoPermission, "prod", "newer")
}

func TestTheMastersOfAClusterAgreeOnOwnersAndDeclarations(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		send := func(b *liveBroker, ns string) int32 {
			resp, err := b.Handle(t.Context(), c.peer, remotingtest.Request(protocol.SendMessage, sendFields("orders", "ns="+ns), "x"))
			require.NoError(t, err)
			return resp.Code
		}
		require.Equal(t, protocol.Success, send(c.a, "prod"))
		require.Equal(t, protocol.NoPermission, send(c.b, "test"), "a producer retries a rejected send on another master")

		c.must(protocol.UpdateNamespace, "name=test", "")
		added := c.start("broker-c", "10.0.0.7", vfs.NewMem())
		testkit.Eventually(t, func() bool { return added.namespaces.Qualifies("test") }, "the added master has the declaration")
		require.Equal(t, protocol.Success, send(added, "test"))
		require.Len(t, added.records("test%orders"), 1)
	})
}
