// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
)

func TestADeclarationKeepsTheSettingsOfTopicsAndGroups(t *testing.T) {
	for name, declare := range map[string]func(tenantBroker){
		"command":        func(b tenantBroker) { b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod", "") },
		"another master": func(b tenantBroker) { require.NoError(b.t, b.namespaces.Learn([]string{"rmq_sys_NAMESPACE_prod"})) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newTenantBroker(t, vfs.NewMem())
			b.expect(protocol.Success, protocol.UpdateAndCreateTopic, newTopicFields("orders", "readQueueNums=3 attributes=+message.type=FIFO"), "")
			b.expect(protocol.Success, protocol.UpdateAndCreateTopic, newTopicFields("kept", "readQueueNums=3"), "")
			b.expect(protocol.Success, protocol.UpdateAndCreateTopic, newTopicFields("prod%kept", "readQueueNums=7"), "")
			b.expect(protocol.Success, protocol.UpdateAndCreateSubscriptionGroup, "",
				`{"groupName":"G","consumeMessageOrderly":true,"retryMaxTimes":3,"attributes":{"+consume.topics":"orders"}}`)
			b.expect(protocol.Success, protocol.SetMessageRequestMode, "", `{"topic":"orders","consumerGroup":"G","mode":"POP"}`)
			b.expect(protocol.Success, protocol.UpdateAndGetGroupForbidden, "group=G topic=kept readable=false", "")
			b.expect(protocol.Success, protocol.HeartBeat, "ns=prod", heartbeatBody("p", "G", 0, false, "orders", "kept", "missing"))

			var planned namespace.Declaration
			require.NoError(t, fastjson.Unmarshal(b.expect(protocol.Success, protocol.UpdateNamespace, "name=prod dryRun=true", "").Body, &planned))
			require.Equal(t, "prod [prod%orders] [prod%G]", fmt.Sprint(planned.Name, " ", planned.CreatedTopics, planned.CreatedGroups))
			_, exists := b.groups.Get("prod%G")
			require.False(t, exists)

			declare(b)
			topic, _ := b.topics.Get("prod%orders")
			kept, _ := b.topics.Get("prod%kept")
			require.Equal(t, "3 FIFO 7", fmt.Sprint(topic.ReadQueueNums, " ", topic.Attributes["message.type"], " ", kept.ReadQueueNums))
			group, _ := b.groups.Get("prod%G")
			require.Equal(t, "true 3 prod%orders", fmt.Sprint(group.ConsumeMessageOrderly, group.RetryMaxTimes, " ", group.Attributes["consume.topics"]))
			require.Contains(t, group.Start.Topics, "prod%orders", "an offline group is owed the first message")
			mode, _ := b.replication.Modes.Get("prod%orders", "prod%G")
			require.Equal(t, "POP", mode.Mode)
			require.Equal(t, map[string]int32{"prod%kept": protocol.PermRead}, b.groups.ForbiddenTable()["prod%G"])
			plain, _ := b.groups.Get("G")
			require.Equal(t, "orders", plain.Attributes["consume.topics"])

			b.expect(protocol.Success, protocol.DeleteTopicInBroker, "topic=prod%orders", "")
			declare(b)
			_, exists = b.topics.Get("prod%orders")
			require.False(t, exists, "a repeated declaration creates nothing")
		})
	}
}

func TestADeclarationFindsADelayedMessageBehindThoseOfOthers(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	delayed := "properties=" + props("DELAY=18")
	for range 1000 {
		b.expect(protocol.Success, protocol.SendMessage, sendFields("other", delayed), "x")
	}
	b.expect(protocol.Success, protocol.SendMessage, sendFields("orders", "ns=prod "+delayed), "x")
	require.Contains(t, b.expect(protocol.InvalidParameter, protocol.UpdateNamespace, "name=prod", "").Remark, "1 unconsumed messages")
}

func TestADeletedGroupKeepsItsOwnerWhileARetryMayWait(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	b.sendAs(protocol.Success, "prod", "orders")
	b.expect(protocol.Success, protocol.ConsumerSendMsgBack, fmt.Sprint("ns=prod group=G delayLevel=18 offset=", b.records("orders")[0].PhyOffset), "")
	claim := func(want int32) { b.expect(want, protocol.HeartBeat, "ns=test", heartbeatBody("t", "G", 0, false)) }
	b.expect(protocol.Success, protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=true", "")
	claim(protocol.NoPermission)

	b.expect(protocol.Success, protocol.UpdateAndCreateTopic, newTopicFields("%RETRY%G_orders", ""), "")
	b.expect(protocol.Success, protocol.DeleteTopicInBroker, "topic=%RETRY%G", "")
	claim(protocol.NoPermission)
	b.expect(protocol.Success, protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=true", "")
	claim(protocol.Success)
}

func TestTransactionChecksStayInAnUndeclaredNamespace(t *testing.T) {
	b := newBrokerWithNamespaces(t, func(c *Config) { c.TransactionCheckInterval, c.TransactionTimeOut = 10, 1 })
	own, other := b.clientIn("prod"), b.clientIn("test")
	other.must(protocol.HeartBeat, "", heartbeatBody("other", "H", 0, false))
	own.produce(fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", time.Now().UnixMilli(), props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id")), "half")
	half := b.records("RMQ_SYS_TRANS_HALF_TOPIC")[0]
	require.False(t, b.newCheckSender().Send(t.Context(), &half, 1), "only a producer of another namespace is connected")
	own.must(protocol.HeartBeat, "", heartbeatBody("own", "G", 0, false))
	own.callback(protocol.CheckTransactionState)
}

func TestOnlyTheClustersReplyTopicIsShared(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	b.sendAs(protocol.Success, "prod", "ORDER_REPLY_TOPIC")
	b.sendAs(protocol.NoPermission, "test", "ORDER_REPLY_TOPIC")
	b.expect(protocol.Success, protocol.UpdateNamespace, "name=test", "")
	b.sendAs(protocol.Success, "test", "ORDER_REPLY_TOPIC")
	require.Len(t, b.records("test%ORDER_REPLY_TOPIC"), 1)
}

func TestAPollOfTheNamespacesGetsOnlyAChangedTable(t *testing.T) {
	b := newTenantBroker(t, vfs.NewMem())
	poll := func(version string) []byte {
		return b.expect(protocol.Success, protocol.GetNamespaces, namespace.VersionField+"="+version, "").Body
	}
	var table namespace.VersionedTable
	require.NoError(t, fastjson.Unmarshal(poll("none"), &table))
	require.Empty(t, poll(table.Version))
	b.sendAs(protocol.Success, "prod", "orders")
	require.Contains(t, string(poll(table.Version)), "orders")
}
