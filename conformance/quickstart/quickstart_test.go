// SPDX-License-Identifier: Apache-2.0

package quickstart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/newcomer"
	"rocketd/conformance/target"
	"rocketd/internal/base/version"
)

const progress = "please_rename_unique_group_name_4"

// TestQuickstart starts with nothing built, so both launchers try to build the same binary at once.
func TestQuickstart(t *testing.T) {
	u := newUser(t)
	require.NoError(t, os.RemoveAll(filepath.Join(clone, "build")))
	namesrv, broker := u.StartBoth()

	bootLine := "The Name Server boot success. serializeType=JSON, address 0.0.0.0:9876"
	mustPrint(t, namesrv, bootLine)
	u.MustLog("namesrv.log", bootLine)
	host, err := os.Hostname()
	require.NoError(t, err)
	bootLine = fmt.Sprintf("The broker[%s, 127.0.0.1:10911] boot success. serializeType=JSON and name server is %s", host, newcomer.Names)
	mustPrint(t, broker, bootLine)
	u.MustLog("broker.log", bootLine)

	commit, err := exec.Command("git", "-C", clone, "rev-parse", "--short=12", "HEAD").Output()
	require.NoError(t, err)
	u.MustLog("broker.log", "starting rocketd "+version.Number+", commit "+string(commit))

	u.Produce()
	u.Consume()
	require.Equal(t, 1000, u.Stored())

	u.Shutdown("broker", broker)
	require.NoFileExists(t, filepath.Join(u.Home, "store", "abort"), "a clean shutdown leaves no abort file")
	u.Shutdown("namesrv", namesrv)

	namesrv, broker = u.StartBoth()
	u.Produce()
	require.Equal(t, 2000, u.Stored(), "messages survive a restart")
	u.Consume()
	require.Contains(t, u.MustRun(nil, "mqadmin", "consumerProgress", "-g", progress), "Consume Diff Total: 0\n", "offsets survive a restart")

	require.NoError(t, broker.Kill())
	broker = u.Start("mqbroker", "-n", newcomer.Names)
	u.Produce()
	require.Equal(t, 3000, u.Stored(), "acknowledged messages survive kill -9")
	u.Shutdown("broker", broker)
	u.Shutdown("namesrv", namesrv)
}

// TestJavaQuickstart runs the published Java classes with both header serialization types.
func TestJavaQuickstart(t *testing.T) {
	target.Require(t, target.Java)
	u := newUser(t)
	u.StartBoth()
	for i, form := range []string{"JSON", "ROCKETMQ"} {
		java := []string{"TOOLS_RUNTIME=java", "ROCKETMQ_SERIALIZE_TYPE=" + form}
		u.Produce(java...)
		u.Consume(java...)
		require.Equal(t, 1000*(i+1), u.Stored(), form)
	}
}

func TestStandalone(t *testing.T) {
	u := newUser(t)
	for round, which := range []string{"broker", "namesrv"} {
		both := u.Start("standalone")
		mustPrint(t, both, "The Name Server boot success. serializeType=JSON, address 0.0.0.0:9876")
		require.Eventually(t, func() bool {
			out, err := both.Output()
			return err == nil && strings.Contains(out, "127.0.0.1:10911] boot success. serializeType=JSON and name server is 127.0.0.1:9876")
		}, newcomer.WaitTimeout, testPoll)
		u.Produce()
		u.Consume()
		require.Equal(t, 1000*(round+1), u.Stored())
		u.Shutdown(which, both, "This is a standalone process: both the NameServer and the Broker are stopping.")
		status, out := u.Run(nil, "mqshutdown", "namesrv")
		require.Equal(t, "No mqnamesrv running.\n", out)
		require.Equal(t, 1, status)
		require.NoFileExists(t, filepath.Join(u.Home, "store", "abort"))
	}
}

// A user's class in lib/ takes precedence over Apache RocketMQ's class of the same name. JAVA_OPT is split into words
// as by a shell, but not evaluated.
func TestJarsOfTheUser(t *testing.T) {
	target.Require(t, target.Java)
	u := newUser(t)
	source := u.Write("src/Producer.java", `package org.apache.rocketmq.example.quickstart;
public class Producer { public static void main(String[] args) { System.out.println(System.getProperty("a") + ": " + String.join(",", args)); } }
`)
	lib := filepath.Join(clone, "lib")
	require.NoError(t, os.MkdirAll(lib, 0o755))
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(lib)) })
	for _, line := range [][]string{{"javac", "-d", u.Home, source}, {"jar", "cf", filepath.Join(lib, "own.jar"), "-C", u.Home, "org"}} {
		out, err := exec.Command(line[0], line[1:]...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	env := []string{"TOOLS_RUNTIME=java", `JAVA_OPT=-Xmx64m -Da='x  $(id) *'`}
	require.Equal(t, "x  $(id) *: a b,c\n", u.MustRun(env, "tools.sh", newcomer.Producer, "a b", "c"))
}
