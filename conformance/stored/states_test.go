// SPDX-License-Identifier: Apache-2.0

// The archives in states/ hold what only a sequence of events leaves, such as retention, a restore or a fault.

package stored

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// checks are tests by name. Each gets its own copy of an archive.
type checks map[string]func(w *testbed)

// states is keyed by the archives' file names. write ends all servers.
var states = map[string]struct {
	setup
	write func(w *writer, p peer)
	checks
}{
	"archive": {archiving, (*writer).writeArchive, checks{
		"with catalog": (*testbed).requireArchive, "without catalog": (*testbed).requireArchiveWithoutCatalog, "missing object": (*testbed).requireMissingObject,
	}},
	"journals":      {journaling, (*writer).writeJournals, checks{"deletions and pops": (*testbed).requireJournals}},
	"lmq-offsets":   {journalingLMQ, (*writer).writeLMQOffsets, checks{"journal": (*testbed).requireLMQJournal, "copy": (*testbed).requireLMQCopy}},
	"restored":      {setups["alone"], (*writer).writeRestored, checks{"tables": (*testbed).requireRestored}},
	"failed-fsync":  {setups["alone"], (*writer).writeFailedSync, checks{"recovery": (*testbed).requireFailedSync}},
	"late-slave":    {setups["pair"], (*writer).writeLateSlave, checks{"promotion": (*testbed).requireQueueEnd, "recovery": (*testbed).requireSlaveKnown}},
	"acting-master": {acting, (*writer).writeActingMaster, checks{"promotion": (*testbed).requireActingMaster}},
	"voters":        {changedVoters, (*writer).writeChangedVoters, checks{"election": (*testbed).requireVoters, "replica id": (*testbed).requireReplicaID}},
	"rocksdb":       {onRocksDB, (*writer).writeConversions, checks{"conversion": (*testbed).requireConversions}},

	// Since 0.3.0:
	"bucket":          {archivingPair, (*writer).writeBucket, checks{"owner": (*testbed).requireBucketInPlace, "restore": (*testbed).requireRestoreFromBucket}},
	"bucket-restored": {archivingPair, (*writer).writeBucketRestored, checks{"takeover": (*testbed).requireBucket}},
	"replica-archives": {archivingPair, (*writer).writeReplicaArchives, checks{
		"master": (*testbed).requireMasterArchive, "promotion": (*testbed).requireSlaveArchive,
	}},
	"restore-markers": {setups["pair"], (*writer).writeRestoreMarkers, checks{
		"complete": (*testbed).requireCompleteRestore, "interrupted": (*testbed).requireInterruptedRestore,
	}},
	"elected-restore": {setups["elected"], (*writer).writeElectedRestore, checks{"election": (*testbed).requireBothEpochs}},
	"stale-slave":     {noRecentMessages, (*writer).writeStaleSlave, checks{"promotion": (*testbed).requireStaleSlave}},
	"unfinished":      {setups["alone"], (*writer).writeUnfinished, checks{"reset and commit": (*testbed).requireUnfinished}},
	"dismissals":      {setups["pair"], (*writer).writeDismissals, checks{"doctor": (*testbed).requireDismissals}},
}

func TestStatesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for name, state := range states {
		for what, check := range state.checks {
			t.Run(name+" "+what, func(t *testing.T) {
				t.Parallel()
				eachArchive(t, "testdata/*/states/"+name+".tar.gz", func(t *testing.T, _, dir string, written time.Time) {
					check(newTestbed(t, state.setup, dir, written.Add(time.Second)))
				})
			})
		}
	}
}

// alone returns the setup of a single Broker with additional keys.
func alone(keys map[string]string) setup {
	return setup{brokers: 1, extra: map[int]map[string]string{1: keys}}
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	return files
}

// remove deletes what matches a pattern, which must exist.
func remove(t *testing.T, dir, pattern string) {
	t.Helper()
	files := glob(t, dir, pattern)
	require.NotEmpty(t, files, pattern)
	for _, file := range files {
		require.NoError(t, os.RemoveAll(file))
	}
}

func (p peer) createTopic(topic, attributes string) {
	p.call(protocol.UpdateAndCreateTopic, nil, append(topicFields(topic), "attributes", attributes)...)
}

func (p peer) createGroup(group string) {
	p.call(protocol.UpdateAndCreateSubscriptionGroup, fmt.Appendf(nil, `{"groupName":%q}`, group))
}

// report returns what a Broker reports to mqadmin doctor.
func (p peer) report() (report diagnostics.BrokerReport) {
	var info struct {
		Table map[string]string `json:"table"`
	}
	require.NoError(p.t, fastjson.Unmarshal(p.call(protocol.GetBrokerRuntimeInfo, nil, diagnostics.Field, "true").Body, &info))
	require.NoError(p.t, fastjson.Unmarshal([]byte(info.Table[diagnostics.Field]), &report))
	return report
}

// awaitBodies advances the clock until a topic has as many messages as wanted, and compares them in any order.
func (w *testbed) awaitBodies(p peer, topic string, want ...string) {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool {
		w.clock.Advance(5 * time.Second)
		return p.end(topic, 0) >= int64(len(want))
	}, "the messages of "+topic)
	require.ElementsMatch(w.t, want, p.bodies(topic))
}
