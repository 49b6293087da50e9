// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
	"rocketd/store"
)

var storeTools = []string{"check", "dump", "repair"}

// withBackup returns an installation whose file names its store, and a copy of that store outside the home directory.
func withBackup(t *testing.T) (in *installation, backup string) {
	in, backup = newInstallation(t), t.TempDir()
	in.write("store/config/topics.json", "{}")
	keys("storePathRootDir=" + in.path("store"))(in)
	require.NoError(t, os.CopyFS(backup, os.DirFS(in.path("store"))))
	return in, backup
}

func (in *installation) runStore(tool, dir string) error {
	return runStore(tool, dir, "-c", in.path("broker.conf"))
}

func (in *installation) openStore() *store.Store {
	cfg, err := storeConfig(in.path("store"), in.path("broker.conf"))
	require.NoError(in.t, err)
	s, err := store.Open(cfg, store.Deps{})
	require.NoError(in.t, err)
	return s
}

func replaceByLink(t testing.TB, link func(target, name string) error, target, name string) {
	require.NoError(t, os.RemoveAll(name))
	require.NoError(t, link(target, name))
}

func TestStoreToolsUseTheCommitLogOfTheCopy(t *testing.T) {
	in, backup := withBackup(t)
	keys("storePathCommitLog=" + in.path("store/commitlog"))(in)
	s := in.openStore()
	_, err := s.Put(&message.Message{Topic: "T", Body: []byte("after the backup")})
	require.NoError(t, err)
	before := in.snapshot()
	for _, tool := range storeTools {
		require.NoError(t, in.runStore(tool, backup), tool)
	}
	require.NoError(t, os.RemoveAll(filepath.Join(backup, "commitlog")))
	require.ErrorContains(t, in.runStore("check", backup), "is damaged")
	require.Equal(t, before, in.snapshot())
	require.NoError(t, s.Close())
}

func TestEveryPathKeyIsMappedIntoTheCopyOrRejected(t *testing.T) {
	for _, key := range []string{"storePathCommitLog", "readOnlyCommitLogStorePaths", "enableDLegerCommitLog=true\ndLegerSelfId=n0\nstorePathDLedgerCommitLog"} {
		in := &installation{t: t, home: t.TempDir()}
		in.write("store/lock", "")
		require.NoError(t, os.Symlink("store", in.path("alias")))
		keys("storePathRootDir=" + in.path("store") + "\n" + key + "=" + in.path("store/a") + ", " + in.path("alias/b"))(in)
		cfg, err := storeConfig(in.path("backup"), in.path("broker.conf"))
		require.NoError(t, err)
		require.Equal(t, in.path("backup/a")+","+in.path("backup/b"), cfg.StorePathCommitLog+cfg.ReadOnlyCommitLogStorePaths+cfg.StorePathDLedgerCommitLog)

		keys(key + "=" + in.path("store2"))(in)
		for _, tool := range storeTools {
			require.ErrorContains(t, in.runStore(tool, in.path("backup")), in.path("store2")+" is outside", key)
		}
		_, err = storeConfig(in.path("alias"), in.path("broker.conf"))
		require.NoError(t, err, "the configured store may have paths outside itself")
	}
}

func TestStoreToolsRejectLinksOutOfACopy(t *testing.T) {
	in, backup := withBackup(t)
	before := in.snapshot()
	for _, name := range []string{"commitlog", "consumequeue/T/0", "index", "checkpoint"} {
		link, moved := filepath.Join(backup, name), filepath.Join(backup, "moved")
		require.NoError(t, os.Rename(link, moved))
		require.NoError(t, os.Symlink(in.path("store/"+name), link))
		for _, tool := range storeTools {
			require.ErrorContains(t, in.runStore(tool, backup), link+" is a symbolic link")
			require.ErrorContains(t, runStore(tool, backup), link+" is a symbolic link")
		}
		replaceByLink(t, os.Symlink, moved, link)
		require.NoError(t, in.runStore("dump", backup), "a link within the copy")
		replaceByLink(t, os.Rename, moved, link)
	}
	replaceByLink(t, os.Link, in.path("store/checkpoint"), filepath.Join(backup, "checkpoint"))
	require.ErrorContains(t, in.runStore("repair", backup), "has another hard link")
	require.Equal(t, before, in.snapshot())
}

// The operator has changed storePathRootDir for the copy, but not storePathCommitLog.
func TestALiveCommitLogIsLockedWhereverItLies(t *testing.T) {
	in, backup := withBackup(t)
	require.NoError(t, os.Rename(in.path("store/commitlog"), in.path("disk2")))
	keys("storePathCommitLog=" + in.path("disk2"))(in)
	s := in.openStore()
	keys("storePathRootDir=" + backup)(in)
	inUse := in.path("disk2") + " is in use"
	for _, tool := range storeTools {
		require.ErrorContains(t, in.runStore(tool, backup), inUse)
	}
	out, problems := in.check()
	require.Len(t, problems, 1, out)
	require.Contains(t, problems[0], inUse)
	out, _ = in.start("boot success", "broker")
	require.Contains(t, out, inUse)
	require.NoError(t, s.Close())
	require.NoError(t, in.runStore("check", backup))
}

// Java locks only its store directory, which is also the only lock that covers rocketd's metadata.
func TestStoreToolsStayOutOfARunningBrokersDirectory(t *testing.T) {
	in, backup := withBackup(t)
	out, stop := in.start("boot success", "broker")
	require.NotNil(t, stop, out)
	defer stop()
	keys("storePathRootDir=" + backup)(in)
	replaceByLink(t, os.Symlink, in.path("store/config"), filepath.Join(backup, "config"))
	require.ErrorContains(t, in.runStore("repair", backup), "which is in use")
}
