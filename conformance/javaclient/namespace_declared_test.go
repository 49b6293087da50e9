// SPDX-License-Identifier: Apache-2.0

package javaclient

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// team is the Java clients of one declared namespace. All teams use the same names.
type team struct {
	*client
	ns   string
	set  fields // the properties of each client
	args []any  // the last arguments of each constructor

	bodies               []string
	checks               *inbox
	pushed, ordered, pop *consumer
	lite                 *object
}

func (j *client) declare(ns string) {
	j.t.Helper()
	resp, err := j.c.Request(protocol.NewRequest(protocol.UpdateNamespace, &protocol.UpdateNamespaceHeader{Name: ns, Force: true}))
	require.NoError(j.t, err)
	require.Equal(j.t, protocol.Success, resp.Code, resp.Remark)
}

func (m *team) with(more fields) fields {
	all := fields{"namespaceV2": m.ns}
	maps.Copy(all, m.set)
	maps.Copy(all, more)
	return all
}

// next returns a message whose body names the namespace.
func (m *team) next() message {
	next := newMessage("orders", len(m.bodies))
	next.Body = fmt.Appendf(next.Body, " in %s", m.ns)
	m.bodies = append(m.bodies, string(next.Body))
	return next
}

func (m *team) start() {
	m.declare(m.ns)
	require.NoError(m.t, m.c.CreateTopic(m.ns+"%orders", 2))
	m.setMode(m.ns+"%orders", m.ns+"%popping", protocol.PopMode)
	consume := func(group string, listener, set fields) *consumer {
		return m.startConsumer(group, "orders", options{listener: listener, set: m.with(set), args: m.args})
	}
	m.pushed = consume("failing", fields{"fail": 99}, fields{"maxReconsumeTimes": 1})
	m.ordered = consume("ordered", fields{"orderly": true}, nil)
	m.pop = consume("popping", fields{"fail": 1}, fields{"clientRebalance": false})
	lite := fields{"consumerGroup": "lite", "pollTimeoutMillis": 200, "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET"}
	m.lite = m.newClient(litePullClass, m.with(lite), m.args...)
	m.lite.call(nil, "subscribe", "orders", "*")
	m.lite.start()

	p := m.startProducer(m.with(fields{"producerGroup": "shop"}), m.args...)
	p.fetchRoute("orders")
	delayed := m.next()
	delayed.DelayTimeLevel = 1
	first := p.send("sync", []message{m.next(), delayed})[0]
	p.send("batch", []message{m.next(), m.next()})
	var viewed received
	p.call(&viewed, "viewMessage", "orders", first.OffsetMsgID)
	require.Equal(m.t, "orders", viewed.Topic)

	decider := m.newClient(transactionClass, m.with(fields{"sendMsgTimeout": 30_000}), append([]any{"payments"}, m.args...)...)
	m.checks = decider.openInbox()
	require.NoError(m.t, m.do(fields{"do": "decide", "on": decider.name}, nil))
	half := m.next()
	half.Properties["first"], half.Properties["onCheck"] = undecided, committed
	decider.start().fetchRoute("orders")
	decider.send("transaction", []message{half})
}

// requireOwn requires that messages are exactly the expected ones, and that they do not name the namespace.
func (m *team) requireOwn(want []string, messages []received) {
	m.t.Helper()
	var bodies []string
	for _, got := range messages {
		require.Equal(m.t, "orders", got.Topic)
		require.NotContains(m.t, fmt.Sprint(got.Properties), m.ns+"%")
		bodies = append(bodies, string(got.Body))
	}
	slices.Sort(bodies)
	require.ElementsMatch(m.t, want, slices.Compact(bodies))
}

func (m *team) check() {
	count := len(m.bodies)
	m.requireOwn(m.bodies, m.lite.poll(count))
	m.requireOwn(m.bodies[count-1:], m.checks.all())
	for c, deliveries := range map[*consumer]int{m.pushed: 2, m.ordered: 1, m.pop: 2} {
		eventually(m.t, "every message and its retry", func() bool { return len(c.all()) >= deliveries*count })
		m.requireOwn(m.bodies, c.all())
	}
	m.mustHoldOnce(m.ns+"%orders", count)
	require.NoError(m.t, m.c.WaitRoute("%DLQ%"+m.ns+"%failing"))
	m.mustHoldOnce("%DLQ%"+m.ns+"%failing", count)
}

func useTwoNamespaces(j *client, set fields, args ...any) {
	teams := []*team{{client: j, ns: "prod", set: set, args: args}, {client: j, ns: "test", set: set, args: args}}
	for _, m := range teams {
		m.start()
	}
	for _, m := range teams {
		m.check()
	}
}

func TestDeclaredNamespaces(t *testing.T) {
	eachAlone(t, releases[1:], quickChecks, func(_ *testing.T, j *client) { useTwoNamespaces(j, nil) })
}

func TestDeclaredNamespacesWithAcl(t *testing.T) {
	o := target.WithUsers()
	maps.Copy(o.Broker, quickChecks.Broker)
	eachAlone(t, releases[1:], o, func(_ *testing.T, j *client) {
		keys := j.newObject("org.apache.rocketmq.acl.common.SessionCredentials", fields{}, target.Client.AccessKey, target.Client.SecretKey)
		useTwoNamespaces(j, withTLS, j.newObject("org.apache.rocketmq.acl.common.AclClientRPCHook", fields{}, keys.ref()).ref())
	})
}

// The offsets of a running consumer belong to the plain queue, and must not make it skip the first messages of the new one.
func TestNamespaceIsDeclaredWhileItsClientsRun(t *testing.T) {
	eachAlone(t, releases[1:], target.Options{}, func(t *testing.T, j *client) {
		const before, after = 5, 10
		space, topic := fields{"namespaceV2": "prod"}, j.newTopic(1)
		p, got := j.startProducer(space), j.startConsumer("billing", topic, options{set: space})
		p.send("sync", newMessages(topic, 0, before))
		eventually(t, "the messages of the plain topic", func() bool { return got.distinct() == before })
		require.NoError(t, j.c.CreateTopic("prod%"+topic, 1))
		j.declare("prod")
		p.send("sync", newMessages(topic, before, after))
		eventually(t, "the messages of the namespace's topic", func() bool { return got.distinct() == before+after })
		j.mustHoldOnce("prod%"+topic, after)
	})
}
