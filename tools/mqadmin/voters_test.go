// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/namesrv/controller"
	"rocketd/remoting/remotingtest"
)

func TestVotersReplacesAController(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Raft's connections end after their timeouts
		var network remotingtest.Network
		start := func(i int, peers string) {
			cfg := controller.DefaultConfig()
			cfg.BindAddress, cfg.ControllerStorePath = fmt.Sprint("10.0.0.", i), filepath.Join(dir, fmt.Sprint(i))
			cfg.DLedgerPeers, cfg.DLedgerSelfID = peers, fmt.Sprint("n", i)
			s, err := controller.New(cfg, controller.Deps{Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: network.Listen, Dial: network.Dial})
			require.NoError(t, err)
			serve(t, func(ctx context.Context) { assert.NoError(t, s.Run(ctx)) })
		}
		run := func(args ...string) (string, string, int) {
			return runTool(t, network.Dial, append([]string{"--strict", "voters", "-a", "10.0.0.1:9878"}, args...)...)
		}
		const peers = "n1-10.0.0.1:9878;n2-10.0.0.2:9878;"
		for i := 1; i <= 3; i++ {
			start(i, peers+"n3-10.0.0.3:9878")
		}
		for _, _, code := run(); code != 0; _, _, code = run() {
			time.Sleep(time.Second)
		}

		_, errs, code := run("--remove", "n1")
		require.Contains(t, errs, "add the replacement first")
		require.Equal(t, 1, code)
		_, errs, _ = run("--add", "n4-10.0.0.4:9878", "--remove", "n11")
		require.Contains(t, errs, `"n11" is not a member`)
		listed, _, _ := run()
		require.NotContains(t, listed, "n4", "a mistyped --remove adds nothing")

		replace := []string{"--add", "n4-10.0.0.4:9878", "--remove", "n1"}
		_, errs, code = run(append(replace, "--wait", "3")...)
		require.Contains(t, errs, "n4-10.0.0.4:9878 was added, but it is still a non-voter: ")
		require.Equal(t, 1, code)

		start(4, peers+"n4-10.0.0.4:9878")
		out, errs, code := run(replace...)
		require.Zero(t, code, errs)
		require.Regexp(t, `^Added n4-10.0.0.4:9878\. .*\nRemoved n1\. .*\n#ID +#Address +#Role +#InSync +#Status\n(n[234] +10.0.0.[234]:9878 +(leader|voter) +- +ok\n){3}$`, out)

		// n5 never starts, so it stands for a member that is down.
		_, errs, code = runTool(t, network.Dial, "voters", "-a", "10.0.0.2:9878", "--wait", "3", "--add", "n5-10.0.0.5:9878")
		require.Contains(t, errs, "still a non-voter")
		require.Equal(t, 1, code, "a failure counts without --strict")
		_, errs, _ = runTool(t, network.Dial, "voters", "-a", "10.0.0.2:9878", "--wait", "3", "--add", "n6-10.0.0.6:9878", "--remove", "n5")
		require.Contains(t, errs, "n5 was down, and was removed first")
	})
}
