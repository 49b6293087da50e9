// SPDX-License-Identifier: Apache-2.0

// lostcatalog_test.go: a store that has lost the catalog of its archive, or a part of it.

package retentiontest

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/store/archive"
)

func TestAStoreWithoutCatalogDoesNotAcceptAWrongArchive(t *testing.T) {
	t.Parallel()
	for _, files := range []string{"archive.catalog", "archive.catalog archive.local", "~archive.catalog archive.local", "archive.catalog archive.identity"} {
		for mistake, configure := range map[string]func(t *testing.T, n *node){
			"unset": func(_ *testing.T, n *node) { n.cfg.ArchiveURL = "" },
			"empty": func(t *testing.T, n *node) { n.bucket = newNode(t).bucket },
			"foreign": func(t *testing.T, n *node) {
				other := withArchived(t)
				other.stop()
				n.bucket = other.bucket
			},
			"foreign and expired": func(t *testing.T, n *node) {
				other := withArchived(t)
				other.clock.jump(11 * time.Hour)
				other.pass(2 * time.Hour)
				require.Empty(t, other.objects())
				other.stop()
				n.bucket = other.bucket
			},
		} {
			t.Run(mistake+" without "+files, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					n := withArchived(t)
					n.commit(12)
					n.lose(files)
					own, cfg := n.bucket, n.cfg
					configure(t, n)
					for range 2 {
						n.restart()
						n.pass(time.Minute)
						n.requireUnavailable(12)
						require.NotEmpty(t, n.report().Archive.Error)
					}
					n.lose("consumequeue")
					n.bucket, n.cfg = own, cfg
					if files == "archive.catalog archive.identity" {
						n.forceTakeover()
					}
					n.restart()
					require.EqualValues(t, 12, n.committed())
					n.requireOwner()
				})
			})
		}
	}
}

func TestAStoreWithoutCatalogGivesUpItsArchiveOnRequest(t *testing.T) {
	t.Parallel()
	for _, files := range []string{"archive.catalog", "archive.catalog archive.local", "archive.catalog consumequeue"} {
		t.Run(files, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				n.lose(files)
				n.bucket, n.bodies = newNode(t).bucket, nil
				n.forceTakeover()
				_ = n.runBriefly() // it fails without the queues
				require.Zero(t, n.bucket.changes.Load())
				n.takeOver(true)
				n.restart()
				n.restart()
				n.requireOwner()
			})
		})
	}
}

func TestAStoreWithoutCatalogDoesNotAcceptItsFormerLocation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, files := newNode(t, inBucket), vfs.NewMem()
		n.bucket.Objects = archive.NewDirectory(files, "/bucket")
		n.restart()
		n.setTopic("T", tenHours)
		n.requireOwner()
		n.stop()
		former, formerURL := &bucket{Objects: archive.NewDirectory(files.Clone(), "/bucket")}, n.cfg.ArchiveURL
		n.cfg.ArchiveURL += "-moved"
		n.restart()
		n.requireOwner()

		n.lose("archive.catalog")
		n.bucket, n.cfg.ArchiveURL = former, formerURL
		n.restart()
		n.pass(time.Minute)
		n.requireUnavailable(20)
	})
}

func (n *node) catalogSize() int64 {
	info, err := n.disk.Stat(catalogPath)
	require.NoError(n.t, err)
	return info.Size
}

func TestAFailedAppendOf020NeedsNoTakeover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.asOf020()
		n.lose("archive.local")
		valid := n.catalogSize()
		require.NoError(t, n.disk.WriteFileAt(catalogPath, make([]byte, 20), valid))
		n.restart()
		require.Equal(t, valid, n.catalogSize())
		n.requireOwner()
	})
}

func TestACopyWithoutCatalogDoesNotAdoptTheOwnersLaterObjects(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		drill := n.copied()
		require.NoError(t, archive.MarkAsCopy(drill.disk, "/store"))
		n.restart()
		n.requireOwner()
		n.stop()
		drill.restart()
		for drill.logStart() < n.phyOffsets[len(n.phyOffsets)-1] {
			drill.roll()
			drill.expireLog()
		}
		drill.lose("archive.catalog")
		drill.takeOver(false)
		drill.restart()
		drill.requireUnavailable(12)
		require.Contains(t, drill.report().Archive.Error, "restore a copy again")
		require.Zero(t, drill.bucket.changes.Load())
	})
}

func TestObjectsThatTheManifestLacksAreNotSkipped(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"", "archive.catalog", "archive.catalog consumequeue"} {
		t.Run("without "+lost, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := newNode(t)
				n.archiveTo(savedArchive{}, 12)
				n.restart()
				n.disk.SetFault(func(op vfs.Op) error {
					isState := lost == "" && strings.HasPrefix(op.Name, "/store/archive.")
					if op.Changes() && (isState || strings.Contains(op.Name, "meta-")) {
						return syscall.ENOSPC
					}
					return nil
				})
				n.produce(20)
				n.commit(31)
				n.roll()
				n.pass(2 * time.Hour)
				n.pass(2 * time.Minute)
				n.lose(lost)
				n.disk.SetFault(nil)
				if err := n.runFor(time.Second); err == nil {
					n.restart()
					n.requireNoSkip()
				}
				if lost != "" {
					n.bucket.Objects = archive.NewDirectory(n.disk, "/store/archive")
					n.forceTakeover()
				}
				n.restart()
				n.requireOwner()
			})
		})
	}
}

func TestADamagedCatalogDoesNotShowThatATopicHasNoObjects(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newNode(t, inBucket)
		n.cfg.ArchiveUnconsumedTime = 100
		n.start()
		n.createGroup("G")
		n.setTopic("T", "")
		n.setTopic("Reserved", tenHours)
		n.send("Reserved", 0, "", "before the damage")
		n.expireLog()
		valid := n.catalogSize()
		n.produce(30)
		n.commit(0)
		n.expireLog()
		n.stop()
		require.NoError(t, n.disk.WriteFileAt(catalogPath, []byte("damage"), valid))
		n.cfg.ArchiveURL, n.cfg.ArchiveUnconsumedTime = "", 0
		n.restart()
		n.requireUnavailable(5)
	})
}

func TestAStoreWithoutCatalogRejectsAnOutdatedArchiveOfItsEpoch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, own := newNode(t, inBucket), savedArchive{"s3://own", vfs.NewMem()}
		n.cfg.FileReservedTime = 0
		n.archiveTo(own, 12)
		n.restart()
		outdated := own.copyTo(own.url)
		n.produce(12)
		n.commit(23)
		end := n.roll()
		n.pass(time.Minute)
		require.GreaterOrEqual(t, n.logStart(), end)
		n.lose("archive.catalog")
		n.requireRecovery(outdated, own, false)
	})
}

func TestAFullDiskThatLastsUntilARestartHidesNoObjects(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"owner", "copy", "0.2.0"} {
		t.Run(kind, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				if kind == "0.2.0" {
					n.asOf020()
				}
				n.disk.SetFault(func(op vfs.Op) error {
					if op.Kind == "write" && strings.HasPrefix(op.Name, "/store/archive.") {
						return syscall.ENOSPC
					}
					return nil
				})
				n.restart()
				n.produce(20)
				n.commit(49)
				n.expireLog()
				n.stop()
				n.disk.SetFault(nil)
				if kind == "copy" {
					require.NoError(t, archive.MarkAsCopy(n.disk, "/store"))
					n.takeOver(false)
				}
				n.restart()
				n.requireNoSkip()
				if kind != "owner" {
					n.forceTakeover()
				}
				n.requireOwner()
			})
		})
	}
}

const noRecordWarning = "the store has no record of an archive"

// countNoRecordWarnings starts the Broker, and lets it list its archive several times.
func (n *node) countNoRecordWarnings() int {
	logs := new(testkit.LogBuffer)
	n.deps.Log = zerolog.New(logs)
	n.restart()
	n.pass(10 * time.Minute)
	n.stop()
	return strings.Count(logs.String(), noRecordWarning)
}

func TestAStoreWithoutARecordOfItsArchiveWarnsOnce(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"archive.identity archive.local", "archive.catalog archive.identity archive.local"} {
		t.Run(lost, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n, archives := withMovedArchive(t, func(*node) {})
				require.Zero(t, n.countNoRecordWarnings(), "an intact store")
				require.NoError(t, n.disk.MkdirAll("/store/archive"))
				n.cutCatalog()
				n.lose(lost)
				damaged := n.disk
				for name, first := range archives {
					n.disk = damaged.Clone()
					n.use(first)
					require.Equal(t, 1, n.countNoRecordWarnings(), name)
				}
			})
		})
	}
}

func TestAStoreThatNeverHadAnArchiveDoesNotWarn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newNode(t)
		n.restart()
		n.expireLog()
		require.Zero(t, n.countNoRecordWarnings())
	})
}

func TestAStoreThatStartsANewArchiveByMistakeWarnsAndCanReturn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n, logs := withArchived(t), new(testkit.LogBuffer)
		n.lose("archive.catalog archive.identity archive.local")
		own, cfg := n.bucket, n.cfg
		n.deps.Log = zerolog.New(logs)
		n.use(savedArchive{"s3://mistyped", vfs.NewMem()})
		n.restart()
		require.Contains(t, logs.String(), noRecordWarning)
		n.produce(12)
		n.pass(time.Minute)
		require.NotEmpty(t, n.objects())
		n.stop()
		n.bucket, n.cfg = own, cfg
		n.forceTakeover()
		n.restart()
		n.requireOwner()
	})
}
