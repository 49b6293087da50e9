// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// namespacedClient is a connection whose requests have a namespace, unless ns is empty.
type namespacedClient struct {
	*testConn
	ns string
}

func newBrokerWithNamespaces(t *testing.T, change func(*Config), declared ...string) *liveBroker {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), change)
	for _, ns := range declared {
		b.clientIn("").must(protocol.UpdateNamespace, "name="+ns, "")
	}
	return b
}

func (l *liveBroker) clientIn(ns string) *namespacedClient {
	return &namespacedClient{dial(l.t, l, "10911"), ns}
}

func (c *namespacedClient) try(code int32, fields, body string) *protocol.Command {
	c.t.Helper()
	return c.call(code, fields+" nsd=true ns="+c.ns, body)
}

func (c *namespacedClient) must(code int32, fields, body string) *protocol.Command {
	c.t.Helper()
	resp := c.try(code, fields, body)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (c *namespacedClient) produce(more string, bodies ...string) (last *protocol.Command) {
	c.t.Helper()
	for _, body := range bodies {
		last = c.must(protocol.SendMessage, sendFields("T", more), body)
	}
	return last
}

// callback returns the Broker's next request with this code.
func (c *namespacedClient) callback(code int32) *protocol.Command {
	for {
		if len(c.pushed) == 0 {
			c.pushed = append(c.pushed, c.ReadFrame())
		}
		req := c.pushed[0]
		if c.pushed = c.pushed[1:]; req.Code == code && !req.IsResponse() {
			return req
		}
	}
}

// ownMessages verifies the records in a body as a client can, and that none names a namespace.
func ownMessages(t *testing.T, cmd *protocol.Command) []*message.Message {
	t.Helper()
	all := messagesIn(t, cmd)
	for _, m := range all {
		require.NoError(t, m.VerifyBody())
		require.NotContains(t, m.Topic+m.Properties, "prod%")
	}
	return all
}

func fieldText(cmd *protocol.Command, key string) string {
	value, _ := cmd.Field(key)
	return value
}

func TestNamespacesWithEqualNamesSeeOnlyTheirOwnMessages(t *testing.T) {
	b := newBrokerWithNamespaces(t, func(c *Config) { c.EnabledAppendPropCRC = true }, "prod", "test")
	for _, ns := range []string{"prod", "test", ""} {
		b.clientIn(ns).produce("properties="+props("KEYS=k"), "of "+ns)
	}
	for _, ns := range []string{"prod", "test", ""} {
		c := b.clientIn(ns)
		pulled := ownMessages(t, c.must(protocol.PullMessage, pullFields("T", 0, ""), ""))
		require.Len(t, pulled, 1)
		require.Equal(t, []string{"T", "of " + ns}, []string{pulled[0].Topic, string(pulled[0].Body)})
		testkit.Eventually(t, func() bool {
			return c.try(protocol.QueryMessage, "topic=T key=k maxNum=9 beginTimestamp=0 endTimestamp=9223372036854775807", "").Code == protocol.Success
		}, "the index has the message")
		for code, fields := range map[int32]string{
			protocol.QueryMessage:    "topic=T key=k maxNum=9 beginTimestamp=0 endTimestamp=9223372036854775807",
			protocol.ViewMessageByID: fmt.Sprint("topic=T offset=", pulled[0].PhyOffset),
			protocol.PeekMessage:     "topic=T consumerGroup=G queueId=0 maxMsgNums=9",
		} {
			resp := c.must(code, fields, "")
			require.Equal(t, []string{"of " + ns}, bodiesOf(t, resp.Body))
			require.Equal(t, "T", ownMessages(t, resp)[0].Topic)
			require.NoError(t, message.CheckRecordCRC(resp.Body))
		}
	}
	require.Len(t, b.records("prod%T"), 1)
}

func TestAParkedPullGetsTheClientsNames(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	producer, consumer := b.clientIn("prod"), b.clientIn("prod")
	producer.produce("", "first")
	consumer.send(protocol.PullMessage, pullFields("T", 1, "sysFlag=6 ns=prod"), "")
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "the pull waits")
	producer.produce("", "second")
	require.Equal(t, "T", ownMessages(t, consumer.readResponse())[0].Topic)
}

func TestNamesInABatchAreTranslated(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	c := b.clientIn("prod")
	batch := message.AppendBatchItem(message.AppendBatchItem(nil, 0, []byte("a"), props("note=prod%x")), 0, []byte("b"), props("RETRY_TOPIC=other k=v"))
	c.must(protocol.SendBatchMessage, "a=P b=T c=TBW102 d=4 e=0 f=0 g=1 h=0 m=true", string(batch))
	require.Contains(t, b.records("prod%T")[1].Properties, props("RETRY_TOPIC=prod%other k=v"))
	pulled := messagesIn(t, c.must(protocol.PullMessage, pullFields("T", 0, ""), ""))
	require.Contains(t, pulled[0].Properties, props("note=prod%x"), "a user's text stays")
	require.Contains(t, pulled[1].Properties, props("RETRY_TOPIC=other k=v"))
}

func TestRetriesAndDeadLettersStayInTheirNamespace(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod", "test")
	c, other := b.clientIn("prod"), b.clientIn("test")
	c.produce("", "failed")
	at := b.records("prod%T")[0].PhyOffset
	back := fmt.Sprint("group=G originTopic=T delayLevel=-1 offset=", at)
	require.Equal(t, protocol.NoPermission, other.try(protocol.ConsumerSendMsgBack, back, "").Code)
	require.Equal(t, protocol.NoPermission, other.try(protocol.ViewMessageByID, fmt.Sprint("offset=", at), "").Code)
	c.must(protocol.ConsumerSendMsgBack, back, "")
	require.Len(t, b.records("%DLQ%prod%G"), 1)
	dead := ownMessages(t, c.must(protocol.PullMessage, pullFields("%DLQ%G", 0, ""), ""))[0]
	require.Equal(t, "%DLQ%G", dead.Topic)
	require.Contains(t, dead.Properties, props("RETRY_TOPIC=T"))
}

func TestAPoppedRetryIsAcknowledgedUnderTheClientsNames(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	c, admin := b.clientIn("prod"), b.clientIn("")
	c.produce("", "first")
	admin.must(protocol.UpdateAndCreateTopic, newTopicFields("%RETRY%prod%G_prod%T", "readQueueNums=1 writeQueueNums=1"), "")
	_, err := b.store.Put(&message.Message{Topic: "%RETRY%prod%G_prod%T", Body: []byte("again"), BornHost: b.storeHost, StoreHost: b.storeHost})
	require.NoError(t, err)
	var resp *protocol.Command
	testkit.Eventually(t, func() bool {
		const pop = "consumerGroup=G topic=T queueId=-1 maxMsgNums=9 invisibleTime=60000 initMode=0 bornTime="
		resp = c.try(protocol.PopMessage, fmt.Sprint(pop, time.Now().UnixMilli()), "")
		return strings.Contains(string(resp.Body), "again")
	}, "the retry is popped")
	ownMessages(t, resp)
	receipt := fmt.Sprintf("0 %s 60000 %s 1 broker-a 0 0", fieldText(resp, "popTime"), fieldText(resp, "reviveQid"))
	ack := &protocol.Command{Code: protocol.AckMessage, Fields: []protocol.Field{
		{Key: "consumerGroup", Value: "G"}, {Key: "topic", Value: "%RETRY%G_T"}, {Key: "queueId", Value: "0"}, {Key: "offset", Value: "0"},
		{Key: "extraInfo", Value: receipt}, {Key: "ns", Value: "prod"},
	}}
	c.WriteFrame(ack)
	resp = c.readResponse()
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}

func TestTransactionChecksReachOnlyTheNamespacesProducers(t *testing.T) {
	b := newBrokerWithNamespaces(t, func(c *Config) { c.TransactionCheckInterval, c.TransactionTimeOut = 10, 1 }, "prod", "test")
	c, other := b.clientIn("prod"), b.clientIn("test")
	other.must(protocol.HeartBeat, "", heartbeatBody("other", "G", 0, false))
	c.must(protocol.HeartBeat, "", heartbeatBody("own", "G", 0, false))
	c.produce(fmt.Sprintf("sysFlag=4 bornTimestamp=%d properties=%s", time.Now().UnixMilli(), props("TRAN_MSG=true PGROUP=P UNIQ_KEY=id")), "half")
	check := c.callback(protocol.CheckTransactionState)
	half := ownMessages(t, check)[0]
	require.Equal(t, "T", half.Topic)
	require.Contains(t, half.Properties, props("PGROUP=P"))
	commit := fmt.Sprintf("producerGroup=P commitOrRollback=8 fromTransactionCheck=true msgId=id topic=%s tranStateTableOffset=%s commitLogOffset=%s",
		fieldText(check, "topic"), fieldText(check, "tranStateTableOffset"), fieldText(check, "commitLogOffset"))
	require.Equal(t, protocol.NoPermission, other.try(protocol.EndTransaction, commit, "").Code)
	c.must(protocol.EndTransaction, commit, "")
	require.Len(t, b.records("prod%T"), 1)
	require.Len(t, b.clients.Producers.Channels("prod%P"), 1)
	for _, req := range other.pushed {
		require.NotEqual(t, protocol.CheckTransactionState, req.Code)
	}
}

func TestARecallHandleHasTheClientsTopic(t *testing.T) {
	b := newBrokerWithNamespaces(t, func(c *Config) { c.RecallMessageEnable = true }, "prod")
	c := b.clientIn("prod")
	text := fieldText(c.produce("properties="+props("TIMER_DELAY_SEC=100 UNIQ_KEY=id"), "later"), "recallHandle")
	handle, err := protocol.ParseRecallHandle(text)
	require.NoError(t, err)
	require.Equal(t, "T", handle.Topic)
	c.must(protocol.RecallMessage, "producerGroup=P topic=T recallHandle="+text, "")
}

func TestGroupsOfNamespacesLockAndRebalanceSeparately(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod", "test")
	const queue = `{"brokerName":"broker-a","queueId":0,"topic":"T"}`
	for _, ns := range []string{"prod", "test"} {
		c := b.clientIn(ns)
		c.produce("", "x")
		c.must(protocol.HeartBeat, "", heartbeatBody(ns, "G", 7, false, "T", "%RETRY%G"))
		require.Equal(t, "G", fieldText(c.callback(protocol.NotifyConsumerIDsChanged), "consumerGroup"))
		require.Equal(t, "false", fieldText(c.must(protocol.HeartBeat, "", heartbeatBody(ns, "G", 7, true)), protocol.ExtSubscriptionChange))
		require.JSONEq(t, `{"consumerIdList":["`+ns+`"]}`, string(c.must(protocol.GetConsumerListByGroup, "consumerGroup=G", "").Body))
		locked := c.must(protocol.LockBatchMQ, "", `{"consumerGroup":"G","clientId":"`+ns+`","mqSet":[`+queue+`]}`)
		require.JSONEq(t, `{"lockOKMQSet":[`+queue+`]}`, string(locked.Body))
		require.NotContains(t, string(c.must(protocol.GetConsumerConnectionList, "consumerGroup=G", "").Body), ns+"%")
	}
}

func TestAConsumerLeavesItsFormerGroupAfterADeclarationOrDeletion(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil)
	plain, moving := b.clientIn(""), b.clientIn("test")
	members := func(group string) string {
		moving.must(protocol.HeartBeat, "", heartbeatBody("moving", "G", 0, false, "T"))
		return string(plain.must(protocol.GetConsumerListByGroup, "consumerGroup="+group, "").Body)
	}
	plain.must(protocol.HeartBeat, "", heartbeatBody("plain", "G", 0, false, "T"))
	plain.must(protocol.HeartBeat, "", heartbeatBody("plain", "test%G", 0, false, "test%T"))
	require.Contains(t, members("G"), "moving")

	plain.must(protocol.UpdateNamespace, "name=test force=true", "")
	require.JSONEq(t, `{"consumerIdList":["plain"]}`, members("G"))
	require.Contains(t, members("test%G"), "moving")

	plain.must(protocol.DeleteNamespace, "name=test force=true", "")
	require.JSONEq(t, `{"consumerIdList":["plain"]}`, members("test%G"))
}

func TestAdminRequestsReachAClientUnderItsOwnNames(t *testing.T) {
	b := newBrokerWithNamespaces(t, func(c *Config) { c.UseServerSideResetOffset = false }, "prod")
	c, admin := b.clientIn("prod"), b.clientIn("")
	id := fieldText(c.produce("", "x"), "msgId")
	c.must(protocol.HeartBeat, "", heartbeatBody("own", "G", 0, false, "T"))
	relay := func(code int32, fields, body string) (req, resp *protocol.Command) {
		admin.send(code, "consumerGroup=prod%G clientId=own "+fields, "")
		req = c.callback(code)
		require.Equal(t, "G", fieldText(req, "consumerGroup"))
		c.WriteFrame(&protocol.Command{Flag: protocol.FlagResponse, Opaque: req.Opaque, Body: []byte(body)})
		return req, admin.readResponse()
	}
	_, info := relay(protocol.GetConsumerRunningInfo, "", `{"mqTable":{{"queueId":0,"topic":"T"}:{}},"jstack":"\"topic\":\"T\""}`)
	require.Equal(t, `{"mqTable":{{"queueId":0,"topic":"prod%T"}:{}},"jstack":"\"topic\":\"T\""}`, string(info.Body))
	direct, _ := relay(protocol.ConsumeMessageDirectly, "topic=prod%T msgId="+id, "{}")
	require.Equal(t, "T", ownMessages(t, direct)[0].Topic)

	for queueID := range 4 {
		c.must(protocol.UpdateConsumerOffset, fmt.Sprint("consumerGroup=G topic=T commitOffset=0 queueId=", queueID), "")
	}
	admin.must(protocol.InvokeBrokerToResetOffset, "group=prod%G topic=prod%T timestamp=0 isForce=true", "")
	reset := c.callback(protocol.ResetConsumerClientOffset)
	require.Equal(t, []string{"G", "T"}, []string{fieldText(reset, "group"), fieldText(reset, "topic")})
	require.Contains(t, string(reset.Body), `"topic":"T"`)
}

func TestAClientWithBothKindsOfNamespaceKeepsItsPrefix(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	c := b.clientIn("prod")
	c.produce("topic=prod%T", "x")
	c.must(protocol.HeartBeat, "", heartbeatBody("own", "prod%G", 0, false, "prod%T"))
	require.Equal(t, "prod%G", fieldText(c.callback(protocol.NotifyConsumerIDsChanged), "consumerGroup"))
	require.Equal(t, "prod%T", messagesIn(t, c.must(protocol.PullMessage, pullFields("prod%T", 0, "consumerGroup=prod%G"), ""))[0].Topic)
}

func TestANameThatIsTooLongForItsNamespaceIsRejected(t *testing.T) {
	c := newBrokerWithNamespaces(t, nil, "prod").clientIn("prod")
	c.produce("topic="+strings.Repeat("t", 122), "fits")
	resp := c.try(protocol.SendMessage, sendFields(strings.Repeat("t", 123), ""), "x")
	require.Equal(t, protocol.InvalidParameter, resp.Code)
	require.Contains(t, resp.Remark, "in the namespace prod, its name may have at most 122 characters")

	long := strings.Repeat("g", 120) // only the stored name of its retry topic needs the record format V2
	c.must(protocol.HeartBeat, "", heartbeatBody("own", long, 0, false, "T"))
	c.produce("topic=%RETRY%"+long+" maxReconsumeTimes=16", "retry")
	resp = c.must(protocol.PullMessage, pullFields("%RETRY%"+long, 0, "consumerGroup="+long), "")
	require.Equal(t, message.MagicV1, message.RecordMagic(resp.Body))
	require.Equal(t, "%RETRY%"+long, ownMessages(t, resp)[0].Topic)
}

func TestPermissionsReferToStoredNames(t *testing.T) {
	b := newSecuredBroker(t, nil)
	b.byRoot(protocol.UpdateNamespace, "name=prod", "")
	b.byRoot(protocol.UpdateNamespace, "name=test", "")
	o := b.owner("T")
	require.Equal(t, protocol.NoPermission, o.signs(protocol.SendMessage, sendFields("T", "ns=prod"), "x").Code)
	b.byRoot(protocol.AuthCreateAcl, "subject=User:T", `{"policies":[{"entries":[{"resource":"Topic:prod%*","actions":["All"],"decision":"Allow"},`+
		`{"resource":"Group:prod%*","actions":["All"],"decision":"Allow"}]}]}`)
	for code, request := range map[int32][2]string{
		protocol.SendMessage: {sendFields("T", ""), "x"}, protocol.HeartBeat: {"", heartbeatBody("own", "G", 0, false, "T")},
	} {
		resp := o.signs(code, request[0]+" ns=prod", request[1])
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.Equal(t, protocol.NoPermission, o.signs(code, request[0]+" ns=test", request[1]).Code)
	}
	require.Equal(t, "T", ownMessages(t, o.signs(protocol.PullMessage, pullFields("T", 0, "ns=prod"), ""))[0].Topic)
}

func TestASlaveRelaysTheSignedRequestsOfANamespace(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			m.configure = func(cfg *Config) {
				cfg.AuthenticationEnabled, cfg.AuthorizationEnabled = true, true
				cfg.InitAuthenticationUser = `{"username":"root","password":"secret-root"}`
				cfg.InnerClientCredentials = `{"accessKey":"root","secretKey":"secret-root"}`
				cfg.InnerLinkPlainAddresses = "127.0.0.1" // the source of all in-memory connections
			}
			g.start(m)
		}
		g.awaitAllInSync()
		keys := remoting.Credentials{AccessKey: "root", SecretKey: "secret-root"}
		require.Equal(t, protocol.Success, g.staleClient(g.members[0], keys).call(protocol.UpdateNamespace, "name=prod", "").Code)
		c := g.staleClient(g.members[1], keys)
		for _, resp := range []*protocol.Command{c.send("T ns=prod", "<relayed>"), c.call(protocol.HeartBeat, "ns=prod", heartbeatBody("own", "G", 0, false, "T"))} {
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		resp := c.call(protocol.PullMessage, pullFields("T", 0, "sysFlag=2 ns=prod"), "")
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.Equal(t, "T", ownMessages(t, resp)[0].Topic)
		require.Contains(t, string(g.members[0].commitLog(t)), "prod%T")
	})
}

// consumeFrom pulls like a client until it gets messages, and commits its offset before each pull.
func (c *namespacedClient) consumeFrom(offset int64) []string {
	c.t.Helper()
	for range 3 {
		c.try(protocol.UpdateConsumerOffset, fmt.Sprint("consumerGroup=G topic=T queueId=0 commitOffset=", offset), "")
		resp := c.try(protocol.PullMessage, pullFields("T", offset, fmt.Sprint("sysFlag=5 commitOffset=", offset)), "")
		if resp.Code != protocol.PullOffsetMoved {
			return bodiesOf(c.t, resp.Body)
		}
		_, err := fmt.Sscan(fieldText(resp, "nextBeginOffset"), &offset)
		require.NoError(c.t, err)
	}
	require.Fail(c.t, "the consumer is moved again and again")
	return nil
}

func TestADeclarationMakesNoConsumerSkipMessages(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		b := newBrokerWithNamespaces(t, nil)
		c := b.clientIn("prod")
		c.produce("", "old 0", "old 1")
		require.Len(t, c.consumeFrom(0), 2)
		require.Empty(t, c.consumeFrom(2))
		b.clientIn("").must(protocol.UpdateNamespace, "name=prod force=true", "")
		c.produce("", "new 0", "new 1", "new 2")
		if reconnects {
			c = b.clientIn("prod")
		} else {
			require.Len(t, b.clientIn("prod").consumeFrom(0), 3) // another member gets the messages, and fails
		}
		require.Equal(t, []string{"new 0", "new 1", "new 2"}, c.consumeFrom(2), "reconnects: %v", reconnects)
		require.Empty(t, c.consumeFrom(3))
	}
}

func TestADeletionMakesNoConnectedConsumerSkipMessages(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	c := b.clientIn("prod")
	c.produce("", "old 0", "old 1")
	require.Len(t, c.consumeFrom(0), 2)
	b.clientIn("").must(protocol.DeleteNamespace, "name=prod force=true", "")
	c.produce("", "new 0", "new 1", "new 2")
	require.Equal(t, []string{"new 0", "new 1", "new 2"}, c.consumeFrom(2))
}

func TestAReplyReachesTheProducerOfANamespace(t *testing.T) {
	b := newBrokerWithNamespaces(t, nil, "prod")
	requester, responder := b.clientIn("prod"), b.clientIn("prod")
	requester.must(protocol.HeartBeat, "", heartbeatBody("requester", "G", 0, false))
	responder.send(protocol.SendReplyMessage, sendFields("DefaultCluster_REPLY_TOPIC", "ns=prod properties="+props("REPLY_TO_CLIENT=requester")), "reply")
	reply := requester.callback(protocol.PushReplyMessageToClient)
	require.Equal(t, []string{"P", "DefaultCluster_REPLY_TOPIC", "reply"},
		[]string{fieldText(reply, "producerGroup"), fieldText(reply, "topic"), string(reply.Body)})
	requester.WriteFrame(&protocol.Command{Flag: protocol.FlagResponse, Opaque: reply.Opaque})
	require.Equal(t, protocol.Success, responder.readResponse().Code)
}
