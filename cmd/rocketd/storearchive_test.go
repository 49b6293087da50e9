// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
)

const noDamage = ": commit log, queues, index, checkpoint and tables were checked, no damage found.\n"

// archiveMessages runs the Broker until it has written an object, and returns that object's file.
func (in *installation) archiveMessages() string {
	keys("archiveReservedTime=1000\ncleanResourceInterval=20")(in)
	started, stop := in.start("boot success", "broker")
	require.NotNil(in.t, stop, started)
	defer stop()
	var objects []string
	require.Eventually(in.t, func() bool {
		objects, _ = filepath.Glob(in.path("store/archive/*.rka"))
		return len(objects) > 0 && pathExists(in.path("store/archive.catalog"))
	}, time.Minute, 10*time.Millisecond)
	return objects[0]
}

func (in *installation) succeeds(args ...string) string {
	out, err := in.command(args...).CombinedOutput()
	require.NoError(in.t, err, "%s", out)
	return string(out)
}

func (in *installation) fails(args ...string) string {
	out, err := in.command(args...).CombinedOutput()
	require.Error(in.t, err, "%s", out)
	return string(out)
}

// serveBucket serves the objects in dir as s3://bucket/mq/DefaultCluster/a, and returns the keys for that and a request counter.
func serveBucket(t *testing.T, dir string) (string, *atomic.Int64) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		const prefix = "mq/DefaultCluster/a/"
		if strings.HasPrefix(r.URL.Path, "/bucket/"+prefix) {
			w.Header().Set("ETag", `"1"`)
			http.ServeFile(w, r, filepath.Join(dir, path.Base(r.URL.Path)))
			return
		}
		entries, _ := os.ReadDir(dir)
		fmt.Fprint(w, "<ListBucketResult>")
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", prefix+entry.Name(), info.Size())
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}))
	t.Cleanup(server.Close)
	return "archiveUrl=s3://bucket/mq\nobjectStoreEndpoint=" + server.URL + "\nobjectStoreAccessKey=id-of-the-test\nobjectStoreSecretKey=key-of-the-test", &requests
}

func TestOfflineToolsCoverTheArchive(t *testing.T) {
	in := newInstallation(t)
	require.NotContains(t, in.succeeds("store", "dump", in.path("store")), "archive")
	root, object := in.path("store"), in.archiveMessages()
	name := filepath.Base(object)
	in.write("store/archive.upload", "left by a crash")

	require.Regexp(t, `/store/archive: archive objects verified: \d\n\S+`+noDamage+`$`, in.succeeds("store", "check", root))
	require.Regexp(t, `/store/archive/`+name+`: \d+ bytes\n`, in.succeeds("store", "dump", root))
	records := in.succeeds("store", "dump", root, name)
	require.True(t, strings.HasPrefix(records, in.succeeds("store", "dump", root, "commitlog/00000000000000000000")), records)
	require.Contains(t, records, "T/0/100, ")
	require.Equal(t, records, in.succeeds("store", "dump", root, "archive/"+name))
	require.Contains(t, in.fails("store", "dump", root, "01"+name[2:]), "does not exist")

	before := in.snapshot()
	_, problems := in.check()
	require.Empty(t, problems)
	require.Equal(t, before, in.snapshot())
	require.Contains(t, in.succeeds("store", "repair", root), noDamage)
	require.Contains(t, in.succeeds("migrate", "back"), "Apache RocketMQ will not see the messages that are only in the archive "+root+"/archive,")
	after := in.snapshot()
	for _, file := range []string{object, in.path("store/archive.catalog"), in.path("store/archive.upload")} {
		require.Equal(t, before[file], after[file], file)
	}

	javaUser(in) // the next start converts it
	in.archiveMessages()
	require.NoDirExists(t, in.path("store/config/users"))
	require.Equal(t, before[object], in.snapshot()[object])

	data, err := os.ReadFile(object)
	require.NoError(t, err)
	data[20] ^= 1
	require.NoError(t, os.WriteFile(object, data, 0o644))
	out := in.fails("store", "check", root)
	require.Contains(t, out, object+": damaged: ")
	require.Contains(t, out, root+" is damaged: 1 findings")
	in.write("store/archive/"+name+".abandoned", "")
	require.Contains(t, in.succeeds("store", "check", root), object+": note: abandoned")
	require.Contains(t, in.succeeds("store", "dump", root), " bytes, abandoned\n")
}

func TestOfflineToolsFollowArchiveURL(t *testing.T) {
	in := newInstallation(t)
	root, name, dir := in.path("store"), filepath.Base(in.archiveMessages()), in.path("cold/DefaultCluster/a")
	require.NoError(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	require.NoError(t, os.Rename(in.path("store/archive"), dir))
	require.Contains(t, in.succeeds("store", "check", root), "if archiveUrl is set, pass the Broker's configuration with -c")
	require.Contains(t, in.succeeds("migrate", "back"), "only in this store's archive")

	keys("archiveUrl=" + in.path("mistyped"))(in)
	require.Contains(t, in.succeeds("store", "check", root), "check archiveUrl")
	keys("archiveUrl=" + in.path("cold"))(in)
	require.NotContains(t, in.succeeds("store", "check", root), "check archiveUrl")
	require.Regexp(t, `/cold/DefaultCluster/a: archive objects verified: \d`, in.succeeds("store", "check", root))
	records := in.succeeds("store", "dump", root, name)

	bucketKeys, requests := serveBucket(t, dir)
	keys(bucketKeys)(in)
	const location = "s3://bucket/mq/DefaultCluster/a"
	require.Contains(t, in.succeeds("store", "check", root), location+": note: the archive was not checked")
	require.Contains(t, in.succeeds("migrate", "back"), "only in the archive "+location)
	_, problems := in.check()
	require.Empty(t, problems)
	require.Zero(t, requests.Load())
	require.Regexp(t, location+`: archive objects verified: \d`, in.succeeds("store", "check", root, "--s3"))
	require.Contains(t, in.succeeds("store", "dump", root), location+"/"+name+": ")
	require.Equal(t, records, in.succeeds("store", "dump", root, name))
	require.NoError(t, os.Truncate(filepath.Join(dir, name), 100))
	require.Contains(t, in.fails("store", "check", root, "--s3"), location+"/"+name+": damaged: ")

	keys("archiveUrl=cold")(in)
	require.Contains(t, in.fails("store", "check", root), "archiveUrl must be an absolute path")
}

func TestObjectStoreCredentialsAreNeverShown(t *testing.T) {
	in := newInstallation(t)
	bucketKeys, _ := serveBucket(t, t.TempDir())
	keys(bucketKeys)(in)
	started, stop := in.start("boot success", "broker")
	require.NotNil(t, stop, started)
	defer stop()
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), nil)
	defer client.Close()
	resp, err := client.Call(t.Context(), fmt.Sprint("127.0.0.1:", in.port), adminclient.Request(protocol.GetBrokerConfig, protocol.Empty{}))
	require.NoError(t, err)
	for _, config := range []string{string(resp.Body), in.succeeds("broker", "-p")} {
		require.Contains(t, config, "bucket/mq\n")
		require.NotContains(t, started+config, "of-the-test")
	}
}

func TestRestoreCommands(t *testing.T) {
	in := newInstallation(t)
	require.Contains(t, in.fails("archive", "restore"), "has no archive")
	root, backup := in.path("store"), in.path("backup")
	in.archiveMessages()
	require.Contains(t, in.fails("archive", "restore"), "is not empty")
	require.Contains(t, in.succeeds("archive", "export", "T", "--from", "2000-01-01"), `"queueOffset":100,`)
	require.Contains(t, in.fails("archive", "export", "T", "--to", "2000-01-01"), "has no message of the topic T")
	require.Contains(t, in.fails("archive", "export", "T", "--to", "yesterday"), "use the form")
	const abandoned = "store/archive/00000000009000000000-0000000000001-00000000-r1-00000000.rka"
	in.write(abandoned, "")
	in.write(abandoned+".abandoned", "")
	require.Contains(t, in.succeeds("archive", "export", "T"), "Not searched: ")
	require.NoError(t, os.Remove(in.path(abandoned)))

	require.NoError(t, os.MkdirAll(in.path("store/election"), 0o755))
	require.NoError(t, os.Rename(root, backup))
	require.Contains(t, in.succeeds("store", "restore", backup), "Restored "+root)
	require.NoDirExists(t, in.path("store/election"))
	require.Contains(t, in.succeeds("store", "check", root), noDamage)
	require.Contains(t, in.fails("store", "restore", backup), "is not empty")
	require.Contains(t, in.succeeds("archive", "takeover"), "will take over")
	require.FileExists(t, in.path("store/archive.takeover"))
}

func TestAnInterruptedRestoreOfABackupIsRejected(t *testing.T) {
	const incomplete = "the restore is incomplete"
	in := newInstallation(t)
	root, backup, unreadable := in.path("store"), in.path("backup"), in.path("backup/zz-copied-last")
	in.archiveMessages()
	require.NoError(t, os.Rename(root, backup))
	require.NoError(t, os.Symlink("missing", unreadable))
	require.Contains(t, in.fails("store", "restore", backup), incomplete)
	require.NoError(t, os.Remove(unreadable))
	for _, args := range [][]string{
		{"store", "check", root}, {"store", "repair", root}, {"store", "restore", backup}, {"archive", "takeover"}, {"migrate", "back"}, {"broker"},
	} {
		require.Contains(t, in.fails(args...), incomplete, args)
	}

	require.NoError(t, os.RemoveAll(root))
	in.succeeds("store", "restore", backup)
	require.Contains(t, in.succeeds("store", "check", root), noDamage)
}

func TestArchiveExportAndRestorePrintProgressOnStderr(t *testing.T) {
	in := newInstallation(t)
	in.archiveMessages()
	requireProgress := func(pattern string, args ...string) {
		var stderr strings.Builder
		cmd := in.command(args...)
		cmd.Stderr = &stderr
		stdout, err := cmd.Output()
		require.NoError(t, err, stderr.String())
		require.Regexp(t, pattern, stderr.String())
		require.NotRegexp(t, pattern, string(stdout))
	}
	requireProgress(`searched \d+ of [1-9]\d* objects, exported \d+ messages\n`, "archive", "export", "T")

	require.NoError(t, os.Rename(in.path("store"), in.path("lost")))
	require.NoError(t, os.Mkdir(in.path("store"), 0o755))
	require.NoError(t, os.Rename(in.path("lost/archive"), in.path("store/archive")))
	requireProgress(`read the index of 1 of [1-9]\d* objects\n`, "archive", "restore")
}
