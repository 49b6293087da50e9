// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/tools/mqadmin"
)

// withProxy runs test against dedicated clusters of the binary, which alone has a Proxy.
func withProxy(t *testing.T, o target.Options, test func(t *testing.T, j *client)) {
	run(t, releases, []target.Kind{target.Binary}, func(t *testing.T, kind target.Kind) *target.Cluster { return target.New(t, kind, o) }, test)
}

// Clients that know only mqproxy use a topic on two Brokers.
func TestThroughTheProxy(t *testing.T) {
	withProxy(t, quickChecks, func(t *testing.T, j *client) {
		other, err := j.c.AddMaster(target.Binary, "broker-b", quickChecks.Broker)
		require.NoError(t, err)
		t.Cleanup(func() { _ = other.Kill() })
		j.c.StartRemotingProxy(t, target.Binary, map[string]any{"enableTopicMessageTypeCheck": false})
		topic := j.unique("topic")
		require.NoError(t, j.c.ShareTopic(topic, "", 1))
		require.NoError(t, (&target.Cluster{Names: j.c.Names, Broker: other}).ShareTopic(topic, "", 2))

		const count = 8
		p, checks := j.startDecider(j.unique("producers"))
		messages := newMessages(topic, 0, count+2)
		for i := range messages {
			messages[i].Properties["first"], messages[i].Properties["onCheck"] = committed, committed
			if i >= count/2 {
				messages[i].Properties["first"] = undecided
			}
			if i >= count {
				messages[i].Properties["onCheck"] = rolledBack
			}
		}
		brokers := map[string]bool{}
		for _, r := range p.send("transaction", messages) {
			brokers[r.MessageQueue.BrokerName] = true
		}
		require.Len(t, brokers, 2)
		eventually(t, "the transaction checks", func() bool { return checks.distinct() >= count/2+2 })

		retried := j.startConsumer(j.unique("group"), topic, options{listener: fields{"fail": 1}})
		ordered := j.startConsumer(j.unique("group"), topic, options{listener: fields{"orderly": true}})
		require.Len(t, j.startLitePull(j.unique("group"), topic).poll(count), count)
		eventually(t, "every message and its retry", func() bool { return accepted(retried.all()) == count })
		eventually(t, "every message under a queue lock", func() bool { return ordered.distinct() == count })

		group := j.unique("group")
		a, b := j.startConsumer(group, topic, options{}), j.startConsumer(group, topic, options{})
		sent := sendUntil(j.startProducer(nil), topic, count+2, func() bool { return a.distinct() > 0 && b.distinct() > 0 })
		eventually(t, "every message at one of the two", func() bool { return distinctAcross(a.inbox, b.inbox) == sent-2 })

		if j.version != "4.9.8" { // which has no logical queues
			useStaticTopic(t, j)
		}
	})
}

// useStaticTopic sends to and consumes from a static topic on two Brokers.
func useStaticTopic(t *testing.T, j *client) {
	const count = 8
	topic := j.unique("static")
	var out strings.Builder
	status := mqadmin.Main([]string{"updateStaticTopic", "--strict", "-n", j.c.Names.Addr, "-c", "DefaultCluster", "-t", topic, "-qn", "4"}, &out, &out, os.Getenv)
	require.Zero(t, status, out.String())
	eventually(t, "both mappings in the route", func() bool {
		route, err := j.c.Route(topic)
		return err == nil && len(route.Mappings) == 2
	})
	queues := map[int32]bool{}
	for _, r := range j.startProducer(nil).send("sync", newMessages(topic, 0, count)) {
		queues[r.MessageQueue.QueueID] = true
	}
	require.Len(t, queues, 4)
	ordered := j.startConsumer(j.unique("group"), topic, options{listener: fields{"orderly": true}})
	eventually(t, "every message of the logical queues", func() bool { return ordered.distinct() == count })
}

func TestAclAndTlsThroughTheProxy(t *testing.T) {
	o := target.WithUsers()
	o.Proxy = map[string]any{}
	withProxy(t, o, func(t *testing.T, j *client) {
		j.c.UseLocalProxy()
		hook := func(secret string) fields {
			keys := j.newObject("org.apache.rocketmq.acl.common.SessionCredentials", fields{}, target.Client.AccessKey, secret)
			return j.newObject("org.apache.rocketmq.acl.common.AclClientRPCHook", fields{}, keys.ref()).ref()
		}
		topic, group, keys := j.newTopic(1), j.unique("group"), hook(target.Client.SecretKey)
		producer := j.startProducer(withTLS, keys)
		first := producer.send("sync", newMessages(topic, 0, 1))[0]
		got := j.startConsumer(group, topic, options{set: withTLS, args: []any{keys}, listener: fields{"fail": 1}})
		eventually(t, "the message and its retry", func() bool { return len(got.all()) >= 2 })
		got.commit(group, first.MessageQueue, 1)

		require.NoError(t, j.c.CreateTopic(target.Forbidden, 1))
		require.Error(t, producer.try(nil, "fetchPublishMessageQueues", target.Forbidden))
		require.Error(t, j.startProducer(withTLS, hook("guessed")).try(nil, "fetchPublishMessageQueues", topic))
	})
}
