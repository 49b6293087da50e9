// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testkit"
)

// A member of a replica group converts its store without waiting for an election.
func TestEveryKindOfStartConverts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*installation)
		args   []string
	}{
		"slave":           {keys("brokerRole=SLAVE\nbrokerId=1"), []string{"broker"}},
		"controller mode": {controllerMode, []string{"broker"}},
		"DLedger":         {all(remove("store"), dledgerGroup(3)), []string{"broker"}},
		"standalone":      {all(), []string{"standalone", "-n", testkit.FreeAddr(t)}},
		"local Proxy":     {all(), []string{"broker", "--enable-proxy", "-n", testkit.FreeAddr(t)}},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInstallation(t)
			all(c.change, javaUser)(in)
			in.write("conf/rmq-proxy.json", fmt.Sprintf(`{"grpcServerPort":%d,"remotingListenPort":%d}`, portOf(testkit.FreeAddr(t)), portOf(testkit.FreeAddr(t))))
			cmd := in.command(c.args...)
			require.NoError(t, cmd.Start())
			defer cmd.Wait()
			defer cmd.Process.Kill()
			require.Eventually(t, func() bool { return pathExists(in.path("store/config/accounts.json")) }, time.Minute, 10*time.Millisecond)
			require.NoDirExists(t, in.path("store/config/users"))
		})
	}
}

func TestMigrateBackAndForth(t *testing.T) {
	in := newInstallation(t)
	plain, err := os.ReadFile(in.path("broker.conf"))
	require.NoError(t, err)
	javaUser(in)
	for range 2 {
		keys("storeType=defaultRocksDB\nconfigManagerVersion=v2")(in)
		started, stop := in.start("boot success", "broker")
		require.NotNil(t, stop, started)
		stop()
		out, err := in.command("migrate", "back").CombinedOutput()
		require.Error(t, err)
		require.True(t, strings.HasSuffix(string(out), "run the command again: storeType, configManagerVersion\n"), "%s", out)

		require.NoError(t, os.WriteFile(in.path("broker.conf"), plain, 0o644))
		out, err = in.command("migrate", "back").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "  - users: 1\n")
	}
}

func TestMigrateBackRunsOnlyAsTheOwner(t *testing.T) {
	in := newInstallation(t)
	if mark := in.path("store/rocketd.mark"); os.Chown(mark, os.Geteuid()+1, -1) != nil { // only root may do that
		require.NoError(t, os.Remove(mark))
		require.NoError(t, os.Symlink("/", mark))
	}
	out, err := in.command("migrate", "back").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "run the command as that user")
}
