// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// migrate returns a `rocketd migrate` command for the Broker in home. It builds rocketd if necessary.
func migrate(t *testing.T, command, home string) *exec.Cmd {
	in, err := target.Checkout(home)
	require.NoError(t, err)
	launcher := in.Command("mqbroker", "-h")
	require.NoError(t, launcher.Run())
	cmd := exec.Command(filepath.Join(in.Root, "build", "rocketd"), "migrate", command, "-c", filepath.Join(home, "broker.conf"))
	cmd.Env = launcher.Env
	return cmd
}

// The check passes while the Java Broker writes and rolls its files, and rocketd then starts with all messages.
func TestMigrateCheckWhileJavaWrites(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Binary)
	home := t.TempDir()
	java := start(t, target.Java, home)
	sent := 0
	send := func() {
		java.send("Plain", int32(sent%4), 0, pairs("KEYS", fmt.Sprint("k", sent)), fmt.Sprintf("%1000d", sent))
		java.send("Timed", 0, 0, pairs("TIMER_DELIVER_MS", fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()), "UNIQ_KEY", fmt.Sprint("T", sent)), "timed")
		sent++
	}
	for range 100 {
		send()
	}
	for range 5 {
		var out []byte
		check, done := migrate(t, "check", home), make(chan error, 1)
		go func() {
			var err error
			out, err = check.CombinedOutput()
			done <- err
		}()
		for len(done) == 0 {
			send()
		}
		require.NoError(t, <-done, "%s", out)
		require.Contains(t, string(out), "(in use by a running Broker)")
		require.NotContains(t, string(out), "possible-loss")
		require.NotContains(t, string(out), "java4-")
	}
	want := java.records("Plain")
	require.Len(t, want, sent)
	java.stop()

	out, err := migrate(t, "check", home).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "(not in use)")
	rocketd := start(t, target.Binary, home)
	require.Equal(t, want, rocketd.records("Plain"))
	rocketd.discard()
}

// With default file sizes, the check passes until the running Java Broker has data that only Java can read, and then
// lists all of it.
func TestMigrateCheckListsWhatOnlyJavaReads(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Binary)
	home := t.TempDir()
	java := startWith(t, target.Java, home, map[string]string{
		"authenticationMetadataProvider": "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
	})
	java.send("Plain", 0, 0, pairs("KEYS", "k"), "plain")
	out, err := migrate(t, "check", home).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Logf("%s", out)

	java.raw(protocol.UpdateAndCreateTopic, "topic", "Whole", "defaultTopic", message.DefaultTopic, "readQueueNums", "1", "writeQueueNums", "1",
		"perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false", "attributes", "+queue.type=BatchCQ")
	java.send("Whole", 0, 0, pairs("UNIQ_KEY", "W1"), "whole")
	user := rawRequest(protocol.AuthCreateUser, "username", "someone")
	user.Body = []byte(`{"username":"someone","password":"secret","userType":"Normal","userStatus":"enable"}`)
	java.mustCall(user)
	java.eventually("the BatchCQ file", func() bool {
		files, _ := filepath.Glob(filepath.Join(java.StoreDir(), "batchconsumequeue", "*", "*", "*"))
		return len(files) > 0
	})
	out, err = migrate(t, "check", home).CombinedOutput()
	require.Error(t, err, "%s", out)
	t.Logf("%s", out)
	require.Contains(t, string(out), "users: 1")
	require.Contains(t, string(out), filepath.Join(java.StoreDir(), "batchconsumequeue")+" holds ")
	java.discard()
}
