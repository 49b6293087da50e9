// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// The doctor and the console show a group in controller mode, and the doctor's command ends its recovery.
func TestDoctorAndConsoleShowTheController(t *testing.T) {
	t.Parallel()
	cluster, controllers := target.New(t, target.Binary, target.Options{}), start(t, target.Binary, 3, nil)
	in, err := target.Checkout(cluster.Home)
	require.NoError(t, err)
	mqadmin := func(args ...string) string {
		cmd := in.Command("mqadmin", append(args, "-n", cluster.Names.Addr)...)
		cmd.Env = append(cmd.Env, "LC_ALL=C")
		out, _ := cmd.CombinedOutput() // the callers check the output
		return string(out)
	}
	// awaitDoctor waits for the patterns and for exactly these kinds of findings. The test machine's disk may be full.
	awaitDoctor := func(kinds string, patterns ...string) (out string) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			out = mqadmin("doctor")
			var found []string
			for _, id := range regexp.MustCompile(`(?m)^ +ID: ([a-z-]+)`).FindAllStringSubmatch(out, -1) {
				if id[1] != "disk-full" {
					found = append(found, id[1])
				}
			}
			require.Equal(t, kinds, strings.Join(found, " "), out)
			for _, pattern := range patterns {
				require.Regexp(t, pattern, out)
			}
		}, target.WaitTimeout, 100*time.Millisecond)
		return out
	}
	var brokers []*target.Server
	for i := range 2 {
		b, err := cluster.AddControlled(target.Binary, fmt.Sprint("b", i), "broker-b", controllers.Addr(), nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, b.Kill()) })
		brokers = append(brokers, b)
	}
	const healthy = `broker-b: master \S+ \(ID \d\), epoch \d+; in sync: \S+ \(ID 1\), \S+ \(ID 2\); not in sync: none`
	awaitDoctor("", healthy, `(?s): follower.*: follower`, `: leader`)

	page := strings.TrimSuffix(cluster.MetricsURL(), "/metrics") + "/console/brokers"
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		resp, err := http.Get(page)
		require.NoError(t, err)
		defer resp.Body.Close()
		html, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Regexp(t, `(?s)Replica groups.*broker-b.*`+brokers[1].Addr+` \(ID \d\).*Controllers.*`+controllers.Members[2].Addr, string(html))
	}, target.WaitTimeout, 200*time.Millisecond)

	require.NoError(t, controllers.Members[0].Kill())
	awaitDoctor("controller-down", healthy, controllers.Members[0].Addr+": no response")
	require.NoError(t, controllers.Close())
	awaitDoctor("controller-no-leader", "No controller responds")

	for i, m := range controllers.Members {
		require.NoError(t, os.RemoveAll(controllers.StoreDir(i)))
		require.NoError(t, m.Start())
	}
	elect := regexp.MustCompile(`\$ mqadmin (electMaster .*)`)
	out := awaitDoctor("controller-recovering", elect.String(), `broker-b: in recovery.*not in sync: \S+ \(ID 1\), \S+ \(ID 2\)`)
	require.Contains(t, mqadmin(strings.Fields(elect.FindStringSubmatch(out)[1])...), "#BrokerMasterAddr")
	awaitDoctor("", healthy)
}
