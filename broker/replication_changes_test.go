// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/dedup"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

// largePair is a master and a slave with tables that are large enough for journals and incremental replication.
type largePair struct {
	*virtualPair
	wholeTables, offsetTables atomic.Int32 // requests to the master
	ignoreChangedSince        atomic.Bool  // the master acts like an earlier release
}

func newLargePair(t *testing.T) *largePair {
	p := &largePair{virtualPair: &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem()}}}
	p.serveNames("names:9876")
	p.runLargeMaster(p.masterDisk)
	var topics []*protocol.TopicConfig
	var groups []*protocol.GroupConfig
	for i := range 1000 {
		topics = append(topics, protocol.NewTopicConfig(fmt.Sprint("T", i), 1, 1, 6))
		groups = append(groups, protocol.NewGroupConfig(fmt.Sprint("G", i)))
	}
	require.NoError(t, p.master.topics.PutAll(topics))
	require.NoError(t, p.master.groups.PutAll(groups))
	p.runSlave()
	p.mustCall(protocol.SendMessage, sendFields("T", ""), "m")
	p.awaitSameTables()
	p.commit("G0", 1)
	return p
}

func (p *largePair) runLargeMaster(disk *vfs.Mem) {
	count := func(_ context.Context, c *remoting.Call) error {
		req := c.Request()
		if p.ignoreChangedSince.Load() {
			req.Fields = slices.DeleteFunc(req.Fields, func(f protocol.Field) bool { return f.Key == "changedSince" })
		}
		switch _, incremental := req.Field("changedSince"); {
		case req.Code == protocol.GetAllConsumerOffset:
			p.offsetTables.Add(1)
		case !incremental && (req.Code == protocol.GetAllTopicConfig || req.Code == protocol.GetAllSubscriptionGroupConfig):
			p.wholeTables.Add(1)
		}
		return nil
	}
	deps := Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.network.Dial, Intercept: count}
	p.master = startBroker(p.t, &p.network, deps, func(c *Config) { c.NamesrvAddr = "names:9876" })
}

func tablesOf(b *liveBroker) []any {
	topics, _ := b.topics.All()
	groups, _ := b.groups.All()
	return []any{topics, groups, fmt.Sprint(b.topics.Removed(), b.groups.ForbiddenTable())}
}

func (p *largePair) awaitSameTables() {
	p.t.Helper()
	testkit.Eventually(p.t, func() bool { return reflect.DeepEqual(tablesOf(p.master), tablesOf(p.slave)) }, "the slave has the master's tables")
}

func (p *largePair) createTopic(name, fields string) {
	p.t.Helper()
	p.mustCall(protocol.UpdateAndCreateTopic, "defaultTopic=TBW102 readQueueNums=2 writeQueueNums=2 perm=6 topicFilterType=SINGLE_TAG order=false topic="+name+fields, "")
}

func TestASlaveFetchesOnlyTheChangesOfLargeTables(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLargePair(t)
		p.wholeTables.Store(0)
		p.createTopic("New", "")
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"New"}`)
		p.awaitSameTables()
		p.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
		p.mustCall(protocol.DeleteSubscriptionGroup, "groupName=G1", "")
		require.NoError(t, p.master.groups.Forbid("G2", "T2", protocol.PermRead, true))
		p.awaitSameTables()
		require.Contains(t, p.slave.topics.Removed(), "T")

		require.NoError(t, p.slave.groups.Put(protocol.NewGroupConfig("OnlyOnTheSlave")))
		require.NoError(t, p.slave.topics.Delete("T3"))
		p.awaitSameTables()
		require.Zero(t, p.wholeTables.Load())

		p.ignoreChangedSince.Store(true)
		p.createTopic("FromAnEarlierRelease", "")
		p.awaitSameTables()
		require.Positive(t, p.wholeTables.Load())
	})
}

func TestChangesAreServedOnlyForAVersionOfThisRun(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLargePair(t)
		poll := p.mustCall(protocol.ExchangeBrokerHAInfo, "", `{"change":-1}`).Body
		_, version, _ := strings.Cut(string(poll), fmt.Sprintf(`"%d":"`, protocol.GetAllTopicConfig))
		version, _, _ = strings.Cut(version, `"`)
		p.createTopic("New", "")
		changes := p.mustCall(protocol.GetAllTopicConfig, "changedSince="+version, "").Body
		require.Contains(t, string(changes), `"New"`)
		require.Less(t, len(changes), 1000)
		for _, other := range []string{"1" + version, "x", version[:strings.Index(version, "-")] + "-x"} {
			require.Contains(t, string(p.mustCall(protocol.GetAllTopicConfig, "changedSince="+other, "").Body), `"T999"`)
		}
	})
}

func TestCreationsDoNotReplicateOrSaveAllOffsets(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLargePair(t)
		for i := range 5000 {
			p.master.offsets.Commit(fmt.Sprint("other", i), "T", 0, 0)
		}
		p.commit("G1", 1)
		p.offsetTables.Store(0)
		var saves atomic.Int32
		p.masterDisk.SetFault(func(op vfs.Op) error {
			if op.Kind == "rename" && strings.HasSuffix(op.To, "consumerOffset.json") {
				saves.Add(1)
			}
			return nil
		})
		for i := range 10 {
			p.master.offsets.Commit(fmt.Sprint("other", i), "T", 0, 1)
			p.createTopic(fmt.Sprint("New", i), "")
			testkit.Eventually(t, func() bool { _, ok := p.slave.topics.Get(fmt.Sprint("New", i)); return ok }, "the slave has the topic")
		}
		require.LessOrEqual(t, p.offsetTables.Load(), int32(2))
		require.LessOrEqual(t, saves.Load(), int32(1))
		p.commit("G2", 1)
	})
}

func TestJournalsSurviveACrashAndEndWithACleanStop(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLargePair(t)
		p.createTopic("Long", " attributes=+"+dedup.WindowAttribute+"=9")
		require.EqualValues(t, 9, p.master.dedup.LongestWindow())
		p.createTopic("Longer", " attributes=+"+dedup.WindowAttribute+"=20")
		require.EqualValues(t, 20, p.master.dedup.LongestWindow())
		p.mustCall(protocol.DeleteTopicInBroker, "topic=Longer", "")
		require.EqualValues(t, 9, p.master.dedup.LongestWindow())
		p.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
		require.NoError(t, p.master.groups.Forbid("G2", "T2", protocol.PermRead, true))
		want, crashed := tablesOf(p.master), p.masterDisk.Clone()
		require.NoError(t, p.master.stop())
		for _, name := range []string{"topics.json.journal", "subscriptionGroup.json.journal"} {
			afterCrash, _ := vfs.Exists(crashed, "/store/config/"+name)
			afterStop, _ := vfs.Exists(p.masterDisk, "/store/config/"+name)
			require.Equal(t, []bool{true, false}, []bool{afterCrash, afterStop}, name)
		}
		p.runLargeMaster(crashed)
		require.Equal(t, want, tablesOf(p.master))
		p.createTopic("AfterTheRestart", "")
		p.awaitSameTables()
	})
}
