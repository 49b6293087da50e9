// SPDX-License-Identifier: Apache-2.0

// owner_test.go: other clusters and copies of the store on one bucket, takeovers, and objects that must exist.

package retentiontest

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store/archive"
	"rocketd/store/metadata"
)

const identityPath = "/store/archive.identity"

// beside returns a stopped Broker with n's names, bucket and clock, at another address.
func (n *node) beside(disk *vfs.Mem) *node {
	other := newNode(n.t, inBucket, func(c *broker.Config) { c.BrokerIP1 = "127.0.0.2" })
	other.disk, other.clock, other.bucket.Objects = disk, n.clock, n.bucket.Objects
	other.random, other.deps.Rand = rand.New(rand.NewPCG(2, 2)), rand.New(rand.NewPCG(3, 3))
	return other
}

// copied returns a stopped Broker with a copy of n's disk, and stops n.
func (n *node) copied() *node {
	n.stop()
	other := n.beside(n.disk.Clone())
	other.bodies, other.phyOffsets = append(other.bodies, n.bodies...), append(other.phyOffsets, n.phyOffsets...)
	return other
}

func (n *node) contents() *archive.Contents {
	contents, err := archive.ReadContents(n.t.Context(), n.bucket.Objects)
	require.NoError(n.t, err)
	return contents
}

func (n *node) claims() []archive.Info {
	files, err := n.bucket.Objects.List(n.t.Context(), "claim-")
	require.NoError(n.t, err)
	return slices.DeleteFunc(files, func(f archive.Info) bool { return !strings.HasPrefix(f.Name, "claim-") })
}

func (n *node) takeOver(dropMissing bool) {
	require.NoError(n.t, n.contents().RequestTakeover(n.disk, "/store", archive.TakeoverOptions{DropMissing: dropMissing}))
}

func (n *node) forceTakeover() {
	require.NoError(n.t, n.contents().RequestTakeover(n.disk, "/store", archive.TakeoverOptions{Force: true}))
}

// requireOwner checks that n archives more messages, and serves all.
func (n *node) requireOwner() {
	n.t.Helper()
	n.produce(12)
	n.expireLog()
	require.Empty(n.t, n.report().Archive.Error)
	require.Zero(n.t, n.report().Archive.Damaged)
	require.Equal(n.t, n.bodies, bodiesOf(n.drain(0, "")))
}

// requireReadOnly checks that n changes nothing in the bucket, although it has new messages and a short retention.
func (n *node) requireReadOnly() {
	n.t.Helper()
	changes := n.bucket.changes.Load()
	n.setTopic("T", "+reserve.time=2")
	n.produce(25)
	n.pass(10 * time.Minute)
	require.True(n.t, n.report().Archive.ReadOnly)
	require.Equal(n.t, changes, n.bucket.changes.Load())
}

// asOf020 removes what 0.2.0 does not write.
func (n *node) asOf020() {
	n.stop()
	require.NoError(n.t, n.disk.Remove(identityPath))
	files, err := n.bucket.Objects.List(n.t.Context(), "meta-")
	require.NoError(n.t, err)
	for _, f := range files {
		require.NoError(n.t, n.bucket.Objects.Remove(n.t.Context(), f.Name))
	}
}

func TestClusterWhoseCommitLogBeginsAfterTheObjectsDoesNotServeThem(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*node){"with a manifest": func(n *node) { n.stop() }, "of 0.2.0": (*node).asOf020} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				prepare(n)
				other := n.beside(vfs.NewMem())
				other.cfg.ArchiveURL = ""
				other.start()
				other.produce(60)
				other.expireLog()
				inBucket(&other.cfg)
				other.restart()
				other.requireReadOnly()
				require.Empty(t, other.pull(0, "").Body)
				require.Contains(t, other.report().Archive.Error, "another store")
				require.Zero(t, other.bucket.changes.Load())
				n.restart()
				n.requireOwner()
			})
		})
	}
}

func TestStartedBackupIsReadOnlyUntilItTakesOver(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.copied()
		n.restart()
		drill.restart()
		drill.requireReadOnly()
		n.requireOwner()
		require.Zero(t, drill.bucket.changes.Load())
		drill.setTopic("T", tenHours)
		require.Equal(t, drill.bodies[:30], bodiesOf(drill.drain(0, ""))[:30])

		require.Empty(t, n.claims())

		drill.takeOver(false)
		drill.pass(2 * time.Minute)
		n.pass(2 * time.Minute)
		require.Empty(t, drill.report().Archive.Error)
		require.Positive(t, drill.report().Archive.Abandoned)
		n.requireReadOnly()
		require.Empty(t, n.claims())
	})
}

func TestCopyThatStartsBeforeTheOriginalIsReadOnly(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.copied()
		require.NoError(t, vfs.WriteFileAtomic(drill.disk, "/store/lock", []byte("lock")), "cp creates new inodes")
		drill.restart()
		drill.requireReadOnly()
		require.Zero(t, drill.bucket.changes.Load())
		n.restart()
		n.requireOwner()
	})
}

func TestStoreThatHasLostItsCommitLogAbandonsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.stop()
		identity, err := vfs.ReadFile(n.disk, identityPath)
		require.NoError(t, err)
		n.disk = vfs.NewMem()
		require.NoError(t, n.disk.MkdirAll("/store"))
		require.NoError(t, vfs.WriteFile(n.disk, identityPath, identity))
		n.restart()
		n.requireReadOnly()
		require.Empty(t, n.contents().Unserved())
	})
}

func TestRunningMasterTakesTheArchiveBackFromItsSnapshot(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.beside(n.disk.Clone())
		drill.cfg.BrokerIP1 = n.cfg.BrokerIP1 // as in an isolated network
		drill.restart()
		require.Positive(t, drill.bucket.changes.Load(), "the snapshot cannot be told from a restart")
		require.Empty(t, n.contents().Unserved())
		for range 2 {
			n.pass(time.Minute)
		}
		drill.requireReadOnly()
		n.requireOwner()
		require.Zero(t, n.report().Archive.Abandoned)
		require.Empty(t, n.contents().Unserved())
	})
}

func TestOutdatedSnapshotIsReadOnlyAtAnyAddress(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		elsewhere, sameAddr := n.beside(n.disk.Clone()), n.beside(n.disk.Clone())
		sameAddr.cfg.BrokerIP1 = n.cfg.BrokerIP1
		n.produce(25)
		n.pass(0)
		n.stop()
		for _, drill := range []*node{elsewhere, sameAddr} {
			for range 2 {
				drill.restart()
				drill.requireReadOnly()
			}
			require.Zero(t, drill.bucket.changes.Load())
			drill.stop()
		}
		n.restart()
		n.requireOwner()
	})
}

func TestCurrentSnapshotAtAnotherAddressWritesNoManifestBesideTheOwner(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.beside(n.disk.Clone())
		drill.restart()
		require.Len(t, n.claims(), 1)
		n.pass(time.Minute)
		drill.requireReadOnly()
		require.Zero(t, drill.bucket.changes.Load())
		n.requireOwner()
		require.Empty(t, n.claims())
	})
}

func TestNothingIsDeletedWhileTwoMastersOfOneStoreRun(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.copied()
		drill.cfg.BrokerIP1 = n.cfg.BrokerIP1
		drill.restart()
		n.restart()
		require.True(t, n.report().Archive.ReadOnly, "the copy has started first")
		drill.setTopic("T", "+reserve.time=3")
		for range 9 {
			n.pass(15 * time.Minute)
		}
		require.Equal(t, n.bodies, n.archived())
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
		require.Contains(t, drill.report().Archive.Error, "another master of this store is running")

		n.stop()
		for range 2 {
			drill.pass(time.Hour)
		}
		require.Empty(t, drill.objects())
		require.Empty(t, drill.report().Archive.Error)
	})
}

func TestStoreAtANewAddressUploadsButDeletesOnlyAfterATakeover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t).copied()
		for range 2 {
			n.restart()
			n.requireOwner()
		}
		objects := n.objects()
		for range 3 {
			n.pass(24 * time.Hour)
		}
		require.Equal(t, objects, n.objects())
		require.Contains(t, n.report().Archive.Error, "has moved from 127.0.0.1:10911")
		n.takeOver(false)
		for range 2 {
			n.pass(2 * time.Minute)
		}
		require.Empty(t, n.objects())
		require.Empty(t, n.report().Archive.Error)
	})
}

func TestMistypedLocationDoesNotBelongToAStoreWithObjects(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, unused := withArchived(t), newNode(t)
		belongs := func(contents *archive.Contents, to *node) bool {
			related, err := contents.BelongsTo(to.disk, "/store")
			require.NoError(t, err)
			return related
		}
		require.True(t, belongs(n.contents(), n))
		require.False(t, belongs(unused.contents(), n))
		require.True(t, belongs(unused.contents(), unused))
		n.lose("archive.catalog")
		require.False(t, belongs(unused.contents(), n))
	})
}

func TestArchiveOf020GetsAManifestWithoutAnUpload(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.asOf020()
		drill := n.copied()
		n.restart()
		n.requireOwner()
		n.asOf020()
		drill.restart()
		drill.requireReadOnly()
		objects := n.objects()
		n.restart()
		require.Equal(t, objects, n.objects())
		require.NotZero(t, n.contents().TimeMs)
		n.requireOwner()
	})
}

func TestBackupOf020StaysReadOnlyWhenItsCommitLogOutgrowsTheOwners(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.asOf020()
		drill := n.copied()
		n.restart()
		n.send("Filler", 0, "", "after the backup")
		n.pass(0)
		n.restart() // the new manifest has the longer commit log
		n.stop()
		for range 2 {
			drill.restart()
			drill.requireReadOnly()
		}
		require.Zero(t, drill.bucket.changes.Load())
		n.restart()
		n.requireOwner()
	})
}

func TestMissingObjectIsAnErrorWithoutTheCatalogUntilItIsDropped(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		gap, lost := n.number(n.pull(0, ""), "nextBeginOffset"), n.objects()[1].Name
		n.stop()
		require.NoError(t, n.bucket.Objects.Remove(t.Context(), lost))
		for range 2 {
			require.NoError(t, n.disk.Remove(catalogPath))
			n.restart()
			n.requireUnavailable(gap)
			require.Equal(t, lost, n.report().Archive.DamagedObject)
			require.Equal(t, []string{lost}, n.contents().Missing())
			n.stop()
		}
		n.takeOver(true)
		n.restart()
		require.Equal(t, n.archived(), bodiesOf(n.drain(0, "")))
		require.Empty(t, n.contents().Missing())
	})
}

type coldObject struct {
	archive.Objects
	name string
}

func (c coldObject) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	if name == c.name {
		return archive.ErrCold
	}
	return c.Objects.ReadAt(ctx, name, p, offset)
}

func TestColdObjectStopsNeitherUploadsNorRetention(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.stop()
		n.bucket.Objects = coldObject{n.bucket.Objects, n.objects()[0].Name}
		require.NoError(t, n.disk.Remove(catalogPath))
		n.restart()
		n.produce(30)
		n.expireLog()
		require.Empty(t, n.report().Archive.Error)
		require.Equal(t, n.bodies[20:], bodiesOf(n.drain(20, "")))
		n.requireUnavailable(0)
	})
}

func TestDeletedTopicStaysDeletedWhenARollbackPrunesItsTombstone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.must(protocol.DeleteTopicInBroker, "topic=T", "")
		n.setTopic("T", "")
		n.produce(40)
		n.expireLog()
		for _, lost := range []string{"/store/nothing", identityPath} {
			n.stop()
			topics := metadata.NewTopics(&jsontable.File{Path: "/store/config/topics.json", FS: n.disk, Clock: n.clock})
			require.NoError(t, topics.Load())
			require.NoError(t, topics.FollowRemoved(nil))
			require.NoError(t, vfs.RemoveAll(n.disk, lost))
			n.restart()
			require.NotEmpty(t, n.objects())
			require.EqualValues(t, 40, n.minOffset())
		}
	})
}

func TestOldManifestsAreDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.restart()
		n.requireOwner()
		files, err := n.bucket.Objects.List(t.Context(), "meta-")
		require.NoError(t, err)
		manifests := 0
		for _, f := range files {
			manifests += strings.Count(f.Name, ".manifest.")
		}
		require.Equal(t, 2, manifests)
		require.LessOrEqual(t, len(files), 12)
		changes := n.bucket.changes.Load()
		n.pass(5 * time.Minute)
		require.Equal(t, changes, n.bucket.changes.Load(), "an idle Broker writes nothing")
	})
}
