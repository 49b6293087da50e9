// SPDX-License-Identifier: Apache-2.0

// Management of topics, groups and Brokers by HTTP. Each change is then checked on the Broker.

package console_test

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
)

const applied = "The change was applied"

func (s *site) topicConfig(addr, name string) *protocol.TopicConfig {
	table, err := s.admin.TopicsAt(addr)
	require.NoError(s.t, err)
	return table.TopicConfigTable[name]
}

func (s *site) groupConfig(addr, name string) *protocol.GroupConfig {
	table, err := adminclient.Decode[protocol.GroupConfigTable](s.admin.CallBroker(addr,
		adminclient.Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
	require.NoError(s.t, err)
	return table.SubscriptionGroupTable[name]
}

func (s *site) setting(addr, key string) string {
	config, err := s.admin.ConfigAt(addr, protocol.GetBrokerConfig)
	require.NoError(s.t, err)
	return config[key]
}

// twoMasters returns a site for broker-a, and broker-b.
func twoMasters(t *testing.T) (*site, *target.Server) {
	c := target.New(t, target.InProc, target.Options{})
	second, err := c.AddMaster(target.InProc, "broker-b", nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = second.Stop() }) // the test may have stopped it
	s := newSite(t, c.Names.Addr, c.Broker.Addr).serve("consoleThresholds", "messageAge=1s,restart=1s")
	s.await("", "2 of 2")
	return s, second
}

// The first master has the topic and the group; --keep creates them on the second.
func TestKeepChangesOnlyTheGivenOptions(t *testing.T) {
	t.Parallel()
	s, second := twoMasters(t)
	for _, line := range []string{
		"updateTopic -t orders -r 3 -w 3 -p 4 -u true -a +message.type=FIFO -b " + s.broker, "updateTopic -t orders --keep -w 2 -c DefaultCluster",
		"updateSubGroup -g billing -o true -r 3 --attributes +priority.factor=7 -b " + s.broker, "updateSubGroup -g billing --keep -q 2 -c DefaultCluster",
	} {
		_, code := s.mqadmin("", line)
		require.Zero(t, code, line)
	}
	for _, addr := range []string{s.broker, second.Addr} {
		topics, err := s.admin.TopicsAt(addr)
		require.NoError(t, err)
		topic := protocol.NewTopicConfig("orders", 3, 2, 4)
		topic.TopicSysFlag, topic.Attributes["message.type"] = protocol.TopicFlagUnit, "FIFO"
		require.Equal(t, topic, topics.TopicConfigTable["orders"])
		groups, err := adminclient.Decode[protocol.GroupConfigTable](s.admin.CallBroker(addr,
			adminclient.Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
		require.NoError(t, err)
		g := groups.SubscriptionGroupTable["billing"]
		require.Equal(t, []any{true, int32(3), int32(2), "7"}, []any{g.ConsumeMessageOrderly, g.RetryMaxTimes, g.RetryQueueNums, g.Attributes["priority.factor"]})
	}
}

func TestManagementOnEveryKindOfBroker(t *testing.T) {
	t.Parallel()
	kinds, err := target.Chosen()
	require.NoError(t, err)
	if slices.Contains(kinds, target.Java) {
		kinds = append(kinds, target.Java4)
	}
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			c := target.New(t, kind, target.Options{Broker: map[string]string{
				"messageDelayLevel":              "1s 30m",
				"authenticationMetadataProvider": "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
				"authorizationMetadataProvider":  "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider",
			}})
			s := newSite(t, c.Names.Addr, c.Broker.Addr).serve()
			s.await("", "1 of 1")
			s.manageTopic(kind)
			s.manageGroup(kind)
			s.manageUser(kind)

			config := "change=config&addr=" + s.broker + "&key=maxMessageSize&value="
			s.post("plan", config+"65536").says(200, "maxMessageSize: 4194304 → 65536").confirm().says(200, applied)
			require.Equal(t, "65536", s.setting(s.broker, "maxMessageSize"))
			s.post("plan", config+"many").says(400, "Invalid value: maxMessageSize=many")
			s.get("broker?q=maxmessagesize&addr="+s.broker).says(200, "maxMessageSize (.* 4194304 )?65536 Edit")
			s.get("brokers").says(200, cmp.Or(map[target.Kind]string{target.Java: `Apache RocketMQ 5\.5`, target.Java4: `Apache RocketMQ 4\.9\.7`}[kind], `rocketd \d`))

			s.call(s.admin, protocol.HeartBeat, protocol.Heartbeat{ClientID: "10.0.0.5@shop", ProducerDataSet: []protocol.ProducerData{{GroupName: "checkout"}}})
			s.await("producers", `checkout 10.0.0.5@shop \S+ \S+ [\d.]+:\d+ → broker-a`)
			s.get("producers?q=other").says(200, "No producer")

			s.await("topic-settings?name=orders", "Delete").press("Delete").says(200, "cannot be undone", "no delayed, scheduled or half").confirm().says(200, applied, "NameServer")
			require.Nil(t, s.topicConfig(s.broker, "orders"))
			_, err := s.admin.Route("orders")
			require.Equal(t, protocol.TopicNotExist, adminclient.CodeOf(err))
		})
	}
}

func (s *site) manageTopic(kind target.Kind) {
	const form = "change=topic&name=orders&broker=broker-a&"
	plan := s.post("plan", form+"create=true&writeQueues=2&readQueues=2").says(200, "Create topic orders", "Write queues: 2")
	require.Nil(s.t, s.topicConfig(s.broker, "orders"))
	plan.confirm().says(200, applied)
	s.post("plan", form+"create=true").says(409, "already exists on broker-a")
	s.post("plan", form+"writeQueues=2").says(409, "nothing to change")
	s.await("topic?name=orders", "Message type NORMAL")

	const send = "change=send&topic=orders&body=hello&"
	s.post("plan", send+"tag=t&properties="+url.QueryEscape("region = eu\r\n\r\nsum=1=1")).says(200, "region eu").confirm().says(200, "SEND_OK")
	properties := message.ParseProperties(s.stored("orders")[0].Properties)
	require.Equal(s.t, []string{"eu", "1=1", "t"}, []string{properties["region"], properties["sum"], properties["TAGS"]})
	s.post("plan", send+"delay=1&keys=later").confirm().says(200, "SEND_OK")
	s.await("tail?topic=orders", "hello .* later .* hello")

	if kind != target.Java4 {
		s.post("plan", form+"attributes=reserve.time%3D5").confirm().says(200, applied)
		s.post("plan", form+"shownAttributes=reserve.time%3D5").confirm().says(200, applied, "reserve.time: 5 → –")
	}
	done := s.post("plan", form+"type=FIFO&writeQueues=3&readQueues=3&perm=4").says(200, "NORMAL → FIFO", "Producers cannot send").confirm()
	cfg := s.topicConfig(s.broker, "orders")
	require.Equal(s.t, []int32{3, 3, 4}, []int32{cfg.WriteQueueNums, cfg.ReadQueueNums, cfg.Perm})
	if kind == target.Java4 {
		done.says(200, "The change failed", "did not apply Message type")
		return
	}
	done.says(200, applied)
	require.Equal(s.t, "FIFO", cfg.Attributes["message.type"])
	s.await("topic?name=orders", "Message type FIFO")
}

func (s *site) manageGroup(kind target.Kind) {
	const form = "change=group&name=billing&broker=broker-a&"
	plan := s.post("plan", form+"create=true&retries=3&broadcast=false").says(200, "Max retries: 3")
	require.Nil(s.t, s.groupConfig(s.broker, "billing"))
	plan.confirm().says(200, applied)
	done := s.post("plan", form+"ordered=true&enabled=false").says(200, "Ordered: no → yes").confirm()
	cfg := s.groupConfig(s.broker, "billing")
	require.Equal(s.t, []any{int32(3), false, false}, []any{cfg.RetryMaxTimes, cfg.ConsumeBroadcastEnable, cfg.ConsumeEnable})
	if kind == target.Java4 {
		done.says(200, "The change failed", "did not apply Ordered")
	} else {
		done.says(200, applied)
		require.True(s.t, cfg.ConsumeMessageOrderly)
		s.post("plan", form+"attributes=priority.factor%3D5").confirm().says(200, applied)
		s.post("plan", form+"shownAttributes=priority.factor%3D5").confirm().says(200, applied, "priority.factor: 5 → –")
	}
	s.commit("billing", "orders", 0, 1)
	s.deadLetter("billing", s.stored("orders")[0].MsgID)
	s.await("group?name=billing", `Dead letters \(1\)`).follow("Settings").press("Delete").says(200, "Dead letters 1").confirm().says(200, applied)
	require.Nil(s.t, s.groupConfig(s.broker, "billing"))
	require.Nil(s.t, s.topicConfig(s.broker, "%DLQ%billing"))
	require.Nil(s.t, s.topicConfig(s.broker, "%RETRY%billing"))
}

func (s *site) manageUser(kind target.Kind) {
	if kind == target.Java4 {
		s.get("users").says(502, "No master of DefaultCluster returned its users")
		return
	}
	const user = "change=user&name=app&type=Normal&"
	s.post("plan", user+"create=true&status=enable&password=password-1").confirm().says(200, applied)
	s.post("plan", "change=acl&name=app&decision=Deny&resources=Topic:a,Topic:b&action=Pub").confirm().says(200, applied)
	s.post("plan", "change=deleteAcl&name=app&resource=Topic:a").confirm().says(200, applied)
	s.post("plan", user+"status=disable").confirm().says(200, applied)
	out, _ := s.mqadmin("", "getAcl -s User:app -b "+s.broker)
	require.Regexp(s.t, `#Decision\s+User:app +Custom +Topic:b +\[Pub\] .*Deny\s*$`, out)
	s.get("users").says(200, "app Normal disabled 1").follow("app").press("Delete").confirm().says(200, applied)
	s.get("users").says(200, "No users")
}

func TestEditsKeepOtherSettingsAndAreAudited(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.mustAdmin("updateTopic -t orders -u true -a +reserve.time=720")
	s.mustAdmin(`updateSubGroup -g billing -w 5 --attributes +priority.factor=7 -p {"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000]}}`)
	topic, group := s.topicConfig(s.broker, "orders"), s.groupConfig(s.broker, "billing")
	stale := s.post("plan", "change=topic&name=orders&broker=broker-a&perm=2")
	s.post("plan", "change=topic&name=orders&broker=broker-a&writeQueues=4&readQueues=4").says(200, "only queues 0 to 3").confirm().says(200, applied)
	stale.confirm().says(409, "nothing was changed")
	topic.WriteQueueNums, topic.ReadQueueNums = 4, 4
	require.Equal(t, topic, s.topicConfig(s.broker, "orders"))
	require.Regexp(t, `"user":"\(this machine\)".*"what":"Update topic orders".*broker-a: Write queues: 8 → 4, Read queues: 8 → 4 \[applied\]","message":"done"`, s.log.String())

	s.post("plan", "change=group&name=billing&broker=broker-a&retries=2").confirm().says(200, applied)
	group.RetryMaxTimes = 2
	require.Equal(t, group, s.groupConfig(s.broker, "billing"))
	command := textOf(s.post("plan", "change=group&name=billing&broker=broker-a&retries=9").element("pre", ""))
	s.mqadmin("", strings.ReplaceAll(strings.TrimPrefix(command, "mqadmin"), "'", ""))
	group.RetryMaxTimes = 9
	require.Equal(t, group, s.groupConfig(s.broker, "billing"), "the equivalent command keeps them too")
}

func TestInvalidChangesAreRejected(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.backlog(1)
	const topic, send = "change=topic&broker=broker-a&", "change=send&topic=orders&body=x&"
	config := "change=config&addr=" + s.broker
	for form, want := range map[string]string{
		topic + "create=true&name=a/b": "Invalid name", topic + "name=TBW102&perm=4": "reserved", topic + "name=broker-a&perm=4": "reserved",
		topic + "name=orders&readQueues=0": "from 1 to 4,096", topic + "name=orders&type=X": "form is invalid", topic + "name=other": "does not exist",
		"change=topic&name=orders": "at least one Broker", "change=topic&name=orders&broker=x": "no Broker x",
		"change=deleteTopic&name=TBW102&cluster=DefaultCluster": "reserved", "change=deleteTopic&name=orders": "form is invalid",
		"change=group&create=true&broker=broker-a&name=TOOLS_CONSUMER": "reserved", "change=deleteGroup&name=x": "does not exist",
		config + "&key=mappedFileSizeCommitLog&value=1": "needs a restart", config + "&key=namesrvAddr&value=x": "needs a restart",
		config + "&key=initAuthenticationUser&value=x": "secret", config + "&key=typo&value=1": "unknown key",
		config + "&key=maxMessageSize&value=1%0Aa=b": "one line", "change=config&addr=x&key=maxMessageSize": "no Broker x",
		send + "properties=REAL_TOPIC%3Dx": "system property", send + "properties=a": "name=value", send + "properties=a%3Db%02DELAY%011": "control characters",
		send + "delay=-1": "whole number", send + "delay=1&messageGroup=g": "cannot have both",
		"change=user&create=true&name=a&password=short&type=Normal&status=enable": "at least 8", "change=deleteUser&name=x&create=true": "does not exist",
	} {
		got := s.post("plan", form)
		require.Contains(t, got.text, want, form)
		require.GreaterOrEqual(t, got.status, 400, form)
	}
	s.get("broker?q=mappedFileSizeCommitLog&addr="+s.broker).says(200, "needs a restart")
	reader := s.newBrowser().serve("consoleType", "READ")
	for _, path := range []string{"topics", "topic?name=orders", "topic-settings?name=orders", "groups", "group-settings?name=billing", "users"} {
		require.NotRegexp(t, "Create |Edit|Delete…|Send a", reader.get(path).says(200).text, path)
	}
	require.NotContains(t, reader.get("broker?addr="+s.broker).says(200).text, "Edit…")
}

func TestAChangeThatMissesABrokerIsNotASuccess(t *testing.T) {
	t.Parallel()
	s, second := twoMasters(t)
	const both = "&broker=broker-a&broker=broker-b"
	s.post("plan", "change=topic&create=true&name=orders&type=FIFO&broker=broker-b").confirm().says(200, applied)
	require.Nil(t, s.topicConfig(s.broker, "orders"))
	s.post("plan", "change=topic&name=orders"+both).confirm().says(200, applied)
	require.Equal(t, s.topicConfig(second.Addr, "orders"), s.topicConfig(s.broker, "orders"), "a new Broker copies the others")
	s.post("plan", "change=config&scope=masters&key=maxMessageSize&value=9999&addr="+s.broker).confirm().says(200, applied)
	require.Equal(t, "9999", s.setting(second.Addr, "maxMessageSize"))

	s.await("topic?name=orders", "on 2 Brokers")
	plans := []response{
		s.post("plan", "change=group&create=true&name=billing"+both), s.post("plan", "change=deleteTopic&name=orders&cluster=DefaultCluster"),
		s.post("plan", "change=user&create=true&name=app&password=password-1&type=Normal&status=enable"),
	}
	require.NoError(t, second.Stop())
	for _, plan := range plans {
		again := plan.confirm().says(409, "will be incomplete, because it cannot be applied on broker-b")
		require.NotContains(t, again.confirm().says(200, `The change is incomplete: it failed on broker-b\.`, "broker-a .* applied").text, applied)
	}
	require.NotNil(t, s.groupConfig(s.broker, "billing"))
	require.Equal(t, 3, strings.Count(s.log.String(), `"message":"failed"`))
	s.get("changes").follow("Delete topic").says(200, "delete the route of orders skipped")
	s.post("plan", "change=group&name=billing&retries=1"+both).says(200, "will be incomplete, because it cannot be applied on broker-b").confirm().says(200, "incomplete")
}

func TestADelayedTestMessageArrivesLater(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.mustAdmin("updateTopic -t reminders -a +message.type=DELAY")
	s.await("send?topic=reminders", "DELAY")
	s.post("plan", "change=send&topic=reminders&body=x").says(400, "needs a delay")
	s.post("plan", "change=send&topic=reminders&body=x&delay=600").confirm().says(200, "SEND_OK")
	s.advance(9 * time.Minute)
	require.Empty(t, s.stored("reminders"))
	s.advance(2 * time.Minute)
	s.until(func() string { return "the delivery" }, func() bool { return len(s.stored("reminders")) == 1 })
}

func TestARejectedChangeIsReported(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.await("", "1 of 1")
	s.servers.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.UpdateAndCreateTopic), Times: 1, Refuse: 1})
	s.post("plan", "change=topic&create=true&name=orders&broker=broker-a").confirm().says(200, "The change failed on broker-a")
	require.Nil(t, s.topicConfig(s.broker, "orders"))
}
