// SPDX-License-Identifier: Apache-2.0

// Namespaces that use the same names. No message crosses them, and an acknowledged owner or declaration survives a failover.

package workload

import (
	"fmt"
	"slices"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

const (
	maxOwnedTopics = 100
	maxDeclared    = 20
	firstNamespace = "first"
)

// tenants is the state of the workload. Each topic and declaration is on one replica group.
type tenants struct {
	topics   []history.Queue
	declared []entry
}

func namespaces(l *load) {
	t := &tenants{}
	l.rounds(func(c *client) {
		switch {
		case len(t.topics) == 0 || (len(t.topics) < maxOwnedTopics && c.oneIn(2)):
			t.claim(c)
		case len(t.declared) < maxDeclared && c.oneIn(3):
			e := entry{entryKind{name: "namespace", read: readDeclaration}, pick(c.random, c.env.Brokers...), fmt.Sprint("declared", len(t.declared))}
			t.declared = append(t.declared, e)
			c.do(e.op(history.Set, 1), c.master(e.broker), protocol.NewRequest(protocol.UpdateNamespace, &protocol.UpdateNamespaceHeader{Name: e.key}))
		default:
			t.intrude(c, pick(c.random, t.topics[max(len(t.topics)-5, 0):]...))
		}
	})
	l.readBack = func(c *client) {
		for _, q := range t.topics {
			t.intrude(c, q)
		}
		for _, e := range t.declared {
			e.get(c)
		}
	}
}

// claim makes firstNamespace the owner of a new topic, by a send.
func (t *tenants) claim(c *client) {
	q := history.Queue{Broker: pick(c.random, c.env.Brokers...), Topic: fmt.Sprint(c.topic, "-", c.serial.Add(1))}
	m := c.newMessageFor(q)
	m.defaultTopic, m.defaultQueues = "TBW102", 1
	if c.do(ownerOp(history.Set, q, firstNamespace), c.master(q.Broker), inNamespace(firstNamespace, c.sendRequest(m))).ok() {
		t.topics = append(t.topics, q)
	}
}

// intrude pulls an owned topic in other namespaces. A message proves that the owner or the declaration is lost.
func (t *tenants) intrude(c *client, q history.Queue) {
	pull := func(ns string) response {
		return c.call(c.master(q.Broker), inNamespace(ns, addressed(q, protocol.NewRequest(protocol.PullMessage, &protocol.PullHeader{
			ConsumerGroup: c.topic + "-" + ns, Topic: q.Topic, MaxMsgNums: 1, SysFlag: protocol.PullFlagSubscription, Subscription: "*",
		}))))
	}
	if r := pull("second"); r.ok() {
		c.observe(ownerOp(history.Get, q, ""), r)
	} else if r.Code == protocol.NoPermission {
		c.observe(ownerOp(history.Get, q, firstNamespace), r)
	}
	if at := slices.IndexFunc(t.declared, func(e entry) bool { return e.broker == q.Broker }); at >= 0 {
		if r := pull(t.declared[at].key); r.ok() {
			c.observe(t.declared[at].op(history.Get, 0), r)
			c.observe(ownerOp(history.Get, q, ""), r)
		}
	}
}

func ownerOp(kind history.Kind, q history.Queue, owner string) history.Op {
	return history.Op{Kind: kind, Subject: "the owner of " + q.Topic, Queue: history.Queue{Broker: q.Broker}, Value: owner}
}

func inNamespace(ns string, req *protocol.Command) *protocol.Command {
	req.SetField("ns", ns)
	return req
}

func readDeclaration(c *client, addr, ns string) (int32, bool) {
	var table protocol.NamespaceTable
	ok := c.call(addr, &protocol.Command{Code: protocol.GetNamespaces}).decode(&table)
	if slices.ContainsFunc(table.Namespaces, func(info protocol.NamespaceInfo) bool { return info.Name == ns && info.Declared }) {
		return 1, ok
	}
	return 0, ok
}
