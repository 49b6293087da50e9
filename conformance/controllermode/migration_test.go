// SPDX-License-Identifier: Apache-2.0

package controllermode

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// A Java group moves to rocketd Broker by Broker under load, then its controller does, and then all of it moves back.
func TestMigrationAndRollback(t *testing.T) {
	requireFull(t)
	g := newGroup(t, target.Java)
	a := g.add("a", target.Java, nil)
	g.awaitRoles(a)
	b := g.add("b", target.Java, nil)
	g.createTopic(a, topic, 1)
	load := g.startLoad()
	expect := func(master *replica, slaves ...*replica) {
		t.Helper()
		g.awaitRoles(master, slaves...)
		g.awaitLoad(load)
	}
	replace := func(r *replica, kind target.Kind) {
		t.Helper()
		require.NoError(t, r.Stop())
		g.start(r, kind)
	}
	expect(a, b)

	// The slave moves first. Failovers work in both directions while the group is mixed.
	replace(b, target.Binary)
	expect(a, b)
	fromJava := metadata{g, "FromJava"}
	fromJava.write(a, b)
	g.elect(b)
	expect(b, a)
	fromJava.require(b)
	require.NoError(t, b.Kill())
	expect(a)
	g.start(b, target.Binary)
	expect(a, b)
	require.NoError(t, a.Kill())
	expect(b)
	g.start(a, target.Binary)
	expect(b, a)

	// The controller moves while the master serves, and then handles a failover.
	controller := g.controllers.Members[0]
	require.NoError(t, controller.Stop())
	g.awaitLoad(load)
	g.controllers.Kind = target.Binary
	require.NoError(t, controller.Start())
	expect(b, a)
	require.NoError(t, b.Kill())
	expect(a)

	// The Brokers move back: one from a killed store, the other from a stopped one.
	g.start(b, target.Java)
	expect(a, b)
	fromRocketd := metadata{g, "FromRocketd"}
	fromRocketd.write(a, b)
	g.elect(b)
	expect(b, a)
	fromRocketd.require(b)
	replace(a, target.Java)
	expect(b, a)

	// The store of b goes rocketd, Java, rocketd, and its lineage.json is outdated by then.
	g.withoutLoad(func() { // between two Java 5.5.1 Brokers, an election loses acknowledged messages
		g.elect(a)
		g.awaitRoles(a, b)
	})
	g.awaitLoad(load)
	identity, err := os.ReadFile(g.storeFile(b, "brokerIdentity"))
	require.NoError(t, err)
	require.NoError(t, b.Kill())
	g.start(b, target.Binary)
	expect(a, b)
	kept, err := os.ReadFile(g.storeFile(b, "brokerIdentity"))
	require.NoError(t, err)
	require.Equal(t, string(identity), string(kept))

	// Java's controller cannot read rocketd's state, so the group stops and registers anew, the master first.
	acked := load.End()
	g.awaitSameLog(a, b)
	require.NoError(t, errors.Join(b.Stop(), a.Stop(), controller.Stop(), os.RemoveAll(g.controllers.StoreDir(0))))
	for _, name := range []string{"brokerIdentity", "epochFileCheckpoint", "epochFileCheckpoint.bak"} {
		require.NoError(t, errors.Join(os.RemoveAll(g.storeFile(a, name)), os.RemoveAll(g.storeFile(b, name))))
	}
	g.controllers.Kind = target.Java
	require.NoError(t, controller.Start())
	g.start(a, target.Java)
	g.awaitRoles(a)
	g.start(b, target.Java)
	g.awaitRoles(a, b)
	g.requireAcknowledged(a, acked)
	g.elect(b)
	g.awaitRoles(b, a)
	g.requireAcknowledged(b, acked)
	fromJava.require(b)
	fromRocketd.require(b)
}
