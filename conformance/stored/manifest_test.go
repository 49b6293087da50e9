// SPDX-License-Identifier: Apache-2.0

// The states of archives with a manifest: outside the store, after a restore, and in the stores of a master and its slave.

package stored

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/model/diagnostics"
)

// keptForever is a century, because the program rocketd judges the archives by the real clock.
const keptForever = "+reserve.time=876000"

var (
	uploadOften   = map[string]string{"archiveUploadIntervalSeconds": "1", "cleanResourceInterval": "200"}
	archivingPair = setup{brokers: 2, extra: map[int]map[string]string{1: uploadOften, 2: uploadOften}}
)

// useBucket gives Broker 1 an archive beside its store.
func (s *setup) useBucket(dir string) {
	s.set(1, map[string]string{"archiveUrl": filepath.Join(dir, "bucket")})
}

// rocketd runs a command of an installation's program that has no launcher.
func rocketd(t *testing.T, in target.Installation, args ...string) {
	t.Helper()
	in.Home = t.TempDir()
	cmd := in.Command("mqbroker", "-h")
	_ = cmd.Run() // builds the program
	cmd = in.Command("mqbroker")
	cmd.Path = filepath.Join(in.Root, "build", "rocketd")
	cmd.Args = append([]string{cmd.Path}, args...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// archiveKept leaves 20 messages that only the archive has, and a group with an offset in them.
func (w *writer) archiveKept(p peer) {
	p.createTopic("Kept", keptForever)
	p.sendAll("Kept", numbered(0, 20))
	p.commitPatient("Kept")
	w.expireCommitLog(p)
}

func (w *writer) writeBucket(p peer) {
	w.useBucket(w.dir)
	w.start(0)
	w.start(1)
	w.archiveKept(p)
	w.end((*target.Process).Stop)
}

// writeBucketRestored replaces the store with one from the archive, which no Broker has started yet.
func (w *writer) writeBucketRestored(p peer) {
	w.writeBucket(p)
	remove(w.t, w.dir, "1")
	rocketd(w.t, w.Installation, "archive", "restore", "--take-over", "-c", w.configure(w.t, w.dir, 1))
}

// undoMove replaces the directory in which the release ran with today's, in the files of Broker 1 that record it. Otherwise
// the Broker would rightly take its store for a copy.
func (w *testbed) undoMove() {
	var identity struct{ Home string }
	text, err := os.ReadFile(filepath.Join(w.store(w.dir, 1), "archive.identity"))
	require.NoError(w.t, err)
	require.NoError(w.t, json.Unmarshal(text, &identity))
	_, store, found := strings.Cut(identity.Home, " ")
	require.True(w.t, found, "%s", text)
	for _, name := range []string{"archive.identity", "archive.local"} {
		file := filepath.Join(w.store(w.dir, 1), name)
		text, err := os.ReadFile(file)
		require.NoError(w.t, err)
		require.NoError(w.t, os.WriteFile(file, bytes.ReplaceAll(text, []byte(filepath.Dir(store)), []byte(w.dir)), 0o644))
	}
}

// requireOwner checks that a master serves the archived messages, and archives new ones without a takeover.
func (w *testbed) requireOwner(id int, archive string) {
	p := w.at(id)
	w.awaitArchive(id, "the listing", func(a *diagnostics.Archive) bool { return a.Known && !a.ReadOnly })
	require.NotContains(w.t, string(w.commitLog(id)), "message 19")
	require.Equal(w.t, numbered(0, 20), p.bodies("Kept"))
	p.requirePatient("Kept")

	objects := func() int { return len(glob(w.t, w.dir, archive+"/*.rka")) }
	before := objects()
	p.sendAll("Kept", numbered(20, 25))
	p.sendAll("Large", fileOfBodies)
	w.awaitArchive(id, "a new object", func(*diagnostics.Archive) bool { return objects() > before })
	report := p.report().Archive
	require.Zero(w.t, report.Damaged+report.Abandoned+report.Foreign, "%+v", report)
	require.Equal(w.t, numbered(0, 25), p.bodies("Kept"))
}

func (w *testbed) requireBucket() {
	w.useBucket(w.dir)
	w.start(1)
	w.requireOwner(1, "bucket/DefaultCluster/broker-a")
}

func (w *testbed) requireBucketInPlace() {
	w.undoMove()
	w.requireBucket()
}

// requireRestoreFromBucket checks that today's program finds the topics, groups and offsets through the release's manifest.
func (w *testbed) requireRestoreFromBucket() {
	w.useBucket(w.dir)
	remove(w.t, w.dir, "1")
	in, err := target.Checkout("")
	require.NoError(w.t, err)
	rocketd(w.t, in, "archive", "restore", "--take-over", "-c", w.configure(w.t, w.dir, 1))
	w.requireBucket()
}

// writeReplicaArchives leaves a master and a slave that each have the objects in their store.
func (w *writer) writeReplicaArchives(p peer) {
	for id := range 3 {
		w.start(id)
	}
	w.archiveKept(p)
	w.awaitSaved(2, "config/consumerOffset.json", "Kept@patient")
	w.expireFiles(2, peer{w.t, p.client, serverAddr(2)})
	w.stop(2)
	w.end((*target.Process).Stop)
}

func (w *testbed) requireMasterArchive() {
	w.start(2)
	w.start(1)
	w.requireOwner(1, "1/archive")
}

func (w *testbed) requireSlaveArchive() {
	w.promote(2)
	w.requireOwner(2, "2/archive")
}
