// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

var writeDLedger = flag.String("write-dledger", "", "java or java4: that server writes new archives to testdata/apache/dledger before the test")

const dledgerArchives = "testdata/apache/dledger"

// rocketd takes over the stores of a DLedger group that Apache RocketMQ left. In the killed ones, the former leader has
// entries that the group never acknowledged. In the stopped ones, it has truncated them.
func TestDLedgerStoresOfApacheRocketMQ(t *testing.T) {
	t.Parallel()
	if *writeDLedger != "" {
		t.Run("write", func(t *testing.T) { writeDLedgerArchives(t, target.Kind(*writeDLedger)) })
	}
	archives, err := filepath.Glob(dledgerArchives + "/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), ".tar.gz"), func(t *testing.T) {
			t.Parallel()
			dir, _ := unpack(t, archive)
			acked := readJSON[target.Acknowledged](t, dir, "acknowledged.json")
			g := target.NewDLedgerGroup(t, dir, 3, nil)
			g.Start(target.Binary)
			master := g.Master()
			g.Fill(master, acked) // also creates the topic again, which Java's failover may have lost
			g.RequireServed(master, acked)
			g.AwaitReplicated(master)
			backups, err := filepath.Glob(filepath.Join(dir, "*", "store", "election", "cut-*"))
			require.NoError(t, err)
			require.Equal(t, strings.Contains(archive, "killed"), len(backups) == 1, "truncated: %v", backups)
		})
	}
}

func writeDLedgerArchives(t *testing.T, kind target.Kind) {
	dir, acked := t.TempDir(), target.Acknowledged{}
	g := target.NewDLedgerGroup(t, dir, 3, nil)
	pack := func(end string) {
		text, err := json.Marshal(acked)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "acknowledged.json"), text, 0o644))
		require.NoError(t, os.MkdirAll(dledgerArchives, 0o755))
		version := map[target.Kind]string{target.Java: target.PeerRelease, target.Java4: "4.9.7"}[kind]
		out, err := exec.Command("tar", "--sparse", "--hole-detection=raw", "--owner=0", "--group=0", "-czf", filepath.Join(dledgerArchives, version+"-"+end+".tar.gz"),
			"-C", dir, "acknowledged.json", "n0/store", "n1/store", "n2/store").CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	g.Start(kind)
	first := g.Master()
	g.Fill(first, acked)
	g.AwaitReplicated(first)
	others := slices.Delete([]int{0, 1, 2}, first, first+1)
	g.Kill(others...)
	_, err := g.Send(first, target.DLedgerTopic, slices.Repeat([]string{strings.Repeat("unacknowledged ", 30)}, 20)...)
	require.Error(t, err)
	g.Kill(first)
	g.Start(kind, others...)
	g.Master()
	g.Kill()
	pack("killed")

	g.Start(kind, others...)
	second := g.Master()
	g.Start(kind, first)
	g.AwaitReplicated(second)
	g.Stop()
	pack("stopped")
}
