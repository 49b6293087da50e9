// SPDX-License-Identifier: Apache-2.0

// lostfiles_test.go: every combination of a lost catalog, other lost files and a wrong location.

package retentiontest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store/archive"
)

// savedArchive is the value of archiveUrl, with the files in that bucket.
type savedArchive struct {
	url   string
	files *vfs.Mem
}

func (n *node) use(a savedArchive) {
	n.cfg.ArchiveURL, n.bucket = a.url, &bucket{Objects: archive.NewDirectory(a.files, "/bucket")}
}

func (a savedArchive) copyTo(url string) savedArchive { return savedArchive{url, a.files.Clone()} }

// archiveTo runs the Broker until only the archive has some more messages.
func (n *node) archiveTo(a savedArchive, messages int) {
	n.use(a)
	n.restart()
	n.createGroup("G")
	n.setTopic("T", tenHours)
	n.produce(messages)
	n.expireLog()
	n.commit(int64(len(n.bodies) - 1))
	n.pass(time.Minute)
	n.stop()
}

// withMovedArchive returns a stopped Broker, and its own and other archives by name.
func withMovedArchive(t *testing.T, prepare func(*node)) (*node, map[string]savedArchive) {
	n := newNode(t, inBucket)
	former := savedArchive{"s3://former", vfs.NewMem()}
	n.archiveTo(former, 12)
	own := former.copyTo("s3://own")
	n.archiveTo(own, 30)
	prepare(n)

	other, foreign := n.beside(vfs.NewMem()), savedArchive{"s3://foreign", vfs.NewMem()}
	other.archiveTo(foreign, 25)
	foreign020 := foreign.copyTo("s3://foreign")
	other.use(foreign020)
	other.asOf020()
	return n, map[string]savedArchive{
		"own": own, "former": former, "foreign": foreign, "foreign of 0.2.0": foreign020, "foreign at the same URL": foreign.copyTo(own.url),
		"empty": {"s3://empty", vfs.NewMem()}, "unset": {"", vfs.NewMem()},
	}
}

// cutCatalog leaves only the first entries of the catalog valid.
func (n *node) cutCatalog() {
	catalog, err := vfs.ReadFile(n.disk, catalogPath)
	require.NoError(n.t, err)
	require.NoError(n.t, n.disk.WriteFileAt(catalogPath, []byte("damage"), int64(len(catalog)/2)))
}

// requireNoSkip checks that a consumer at any offset gets that message or must retry.
func (n *node) requireNoSkip() {
	n.t.Helper()
	require.EqualValues(n.t, len(n.bodies)-1, n.committed())
	_, end, _ := n.broker.Store().QueueRange("T", 0)
	require.EqualValues(n.t, len(n.bodies), end)
	for offset, body := range n.bodies {
		if resp := n.pull(int64(offset), "maxMsgNums=1"); resp.Code != protocol.ServiceNotAvailable {
			require.Equal(n.t, []string{body}, bodiesOf(n.decode(resp.Body)), "offset %d: %s", offset, resp.Remark)
		}
	}
}

func subsets(names ...string) [][]string {
	all := [][]string{nil}
	for _, name := range names {
		for _, subset := range all {
			all = append(all, append(slices.Clone(subset), name))
		}
	}
	return all
}

func TestNoLossOfFilesMakesConsumersSkipOrRepeatMessages(t *testing.T) {
	t.Parallel()
	for kind, prepare := range map[string]func(*node){
		"owner": func(*node) {},
		"copy":  func(n *node) { require.NoError(n.t, archive.MarkAsCopy(n.disk, "/store")) },
		"0.2.0": (*node).asOf020,
	} {
		for _, lost := range subsets("archive.catalog", "archive.identity", "archive.local", "consumequeue") {
			t.Run(fmt.Sprint(kind, " without ", lost), func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					n, archives := withMovedArchive(t, prepare)
					n.cutCatalog()
					n.lose(strings.Join(lost, " "))
					if !archive.MayHaveObjects(n.disk, "/store") { // as a store that is given its first archive, or has none
						delete(archives, "empty")
						delete(archives, "unset")
					}
					damaged := n.disk
					for name, first := range archives {
						t.Log("the first start uses the archive:", name)
						n.disk = damaged.Clone()
						n.requireRecovery(first, archives["own"], slices.Contains(lost, "consumequeue"))
					}
				})
			})
		}
	}
}

// requireRecovery starts with any archive, and then takes over the right one.
func (n *node) requireRecovery(first, own savedArchive, mayFail bool) {
	own = own.copyTo(own.url)
	n.use(first.copyTo(first.url))
	if err := n.runFor(time.Second); err != nil && mayFail {
		require.ErrorContains(n.t, err, "archiveUrl")
	} else {
		require.NoError(n.t, err)
		n.restart()
		n.requireNoSkip()
		n.stop()
	}
	if n.bucket.changes.Load() == 0 { // only the right archive may change
		n.use(own)
	}
	n.forceTakeover()
	n.restart()
	n.requireNoSkip()
	require.Equal(n.t, n.bodies, bodiesOf(n.drain(0, "")))
	n.stop()
}

func TestADamagedCatalogHidesNothingInTheStoresOwnDirectory(t *testing.T) {
	t.Parallel()
	for _, lost := range subsets("archive.catalog", "archive.identity", "archive.local", "consumequeue") {
		t.Run(fmt.Sprint("without ", lost), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := newNode(t)
				n.archiveTo(savedArchive{}, 40)
				n.cutCatalog()
				n.lose(strings.Join(lost, " "))
				n.restart()
				n.requireNoSkip()
				if slices.Contains(lost, "archive.identity") {
					n.bucket.Objects = archive.NewDirectory(n.disk, "/store/archive")
					n.forceTakeover()
				}
				n.requireOwner()
			})
		})
	}
}

func TestAnInterruptedRebuildOfTheCatalogContinues(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, own := newNode(t, inBucket), savedArchive{"s3://own", vfs.NewMem()}
		n.archiveTo(own, 200) // more objects than one append has
		n.lose("archive.catalog archive.identity archive.local")
		n.forceTakeover()
		n.use(own.copyTo(own.url))
		interrupted := map[int64]*vfs.Mem{} // the first disk with each size of the catalog
		for _, disk := range crashesDuring(n.disk, func() { require.NoError(t, n.runFor(time.Second)) }) {
			if info, err := disk.Stat(catalogPath); err == nil && interrupted[info.Size] == nil {
				interrupted[info.Size] = disk
			}
		}
		require.Greater(t, len(interrupted), 1)
		for _, n.disk = range interrupted {
			n.use(own.copyTo(own.url))
			n.restart()
			require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
			n.stop()
		}
	})
}

func TestTheCommitLogProvesAnArchiveWithoutATakeover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.setTopic("Filler", tenHours)
		n.roll()
		n.pass(time.Minute)
		n.lose("consumequeue archive.catalog archive.identity")
		n.restart()
		n.requireOwner()
	})
}

func TestTheValidPartOfACatalogDoesNotProveAFormerLocation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, former := newNode(t, inBucket), savedArchive{"s3://former", vfs.NewMem()}
		n.archiveTo(former, 12)
		own, valid := former.copyTo("s3://own"), n.catalogSize()
		n.archiveTo(own, 12)
		require.NoError(t, n.disk.WriteFileAt(catalogPath, []byte("damage"), valid))
		n.lose("archive.identity archive.local")
		n.requireRecovery(former, own, false)
	})
}
