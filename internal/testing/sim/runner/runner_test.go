// SPDX-License-Identifier: Apache-2.0

package runner

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/history"
)

// self is a worker without the patched runtime.
var self = []string{os.Args[0], "-test.run=^TestBrokerSurvivesCrashes$"}

func sim(t *testing.T, worker []string, wantStatus int, args string) string {
	t.Helper()
	var out strings.Builder
	status := Main(worker, append([]string{"-dir", t.TempDir(), "-memory=0", "-timeout=2m"}, strings.Fields(args)...), &out)
	require.Equal(t, wantStatus, status, out.String())
	return out.String()
}

func TestBrokerSurvivesCrashes(t *testing.T) {
	if os.Getenv(WorkerEnv) != "" {
		Work(func(_ uint64, f func()) { synctest.Test(t, func(*testing.T) { f() }) })
	}
	dir := t.TempDir()
	out := sim(t, self, 0, "-seed 1 -mode single -groups 1 -workloads plain -faults kill -max-faults 3 -shrink 0 -histories "+dir)
	saved, err := history.Load(filepath.Join(dir, "seed-1.history"))
	require.NoError(t, err)
	_, counts := check.Verify(saved)
	require.Positive(t, counts.Sends)
	require.Contains(t, out, fmt.Sprintf("had to succeed: %d of %d ", counts.Checks["send"], counts.Sends))
	require.Contains(t, out, "Faults: kill=3\n")
	require.Contains(t, out, " deliver=")
}

func TestServerThatExitsIsAViolation(t *testing.T) {
	require.Contains(t, sim(t, self, 1, "-seed 1 -mode single -workloads plain -set storePathCommitLog=/store/lock/log -shrink 0"), "Violation exit (1): seed-1")
}

func TestFailurePrintsItsCommandAndAShrunkPlan(t *testing.T) {
	dir, worker := t.TempDir(), []string{"sh", "-c", `if grep -q '"pause"'; then echo 'panic: paused' >&2; exit 2; fi; echo {}`}
	out := sim(t, worker, 1, "-seed 7 -faults kill,pause -dir "+dir)
	require.Contains(t, out, replayCommand+"-seed 7 -faults=kill,pause\n")
	require.Contains(t, out, "panic: paused")
	require.Equal(t, 1, strings.Count(out, `{"kind":`), out)
	sim(t, worker, 1, "-shrink 0 -plan "+filepath.Join(dir, "seed-7-shrunk.json"))
}

func TestDifferentHashesAreAViolation(t *testing.T) {
	worker := []string{"sh", "-c", `echo "{\"Hash\":$$}"`}
	sim(t, worker, 0, "-seed 1")
	require.Contains(t, sim(t, worker, 1, "-seed 1 -twice"), "Violation not-replayed")
}

func TestWorkerThatHangsIsAViolation(t *testing.T) {
	require.Contains(t, sim(t, []string{"sh", "-c", "ulimit -c 0; exec sleep 60"}, 1, "-seed 1 -timeout 50ms"), "Violation over-limit")
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	for _, args := range []string{"-mode typo", "-workers 0", "-plan missing.json", "-ci", "7", "-n -1", "-replicas 7", "-set typo=1"} {
		sim(t, nil, 2, args)
	}
}

func TestCIRunsAllRegressionPlansAndTheFirstSeeds(t *testing.T) {
	t.Chdir("../../../..")
	jobs := func(args ...string) (names []string) {
		o, err := parseOptions(args, io.Discard)
		require.NoError(t, err)
		require.NoError(t, o.eachJob(func(j job) bool {
			names = append(names, j.name)
			return true
		}))
		return names
	}
	plans, all := jobs("-regressions"), jobs("-ci")
	require.Len(t, all, len(plans)+100)
	require.Equal(t, plans, all[:len(plans)])
	require.Equal(t, all[:len(plans)+25], jobs("-ci", "-n", "25"))
}

func TestCIFailsIfChecksHardlyApply(t *testing.T) {
	r := &runner{ci: true, runs: 25, summary: newSummary()}
	require.True(t, r.isRepresentative())
	require.NotEmpty(t, r.summary.counts.Rare())
	r.runs = 5
	require.False(t, r.isRepresentative())
}

func TestLongSweepFailsIfFewSendsHadToSucceed(t *testing.T) {
	worker := func(required int) []string {
		return []string{"echo", fmt.Sprintf(`{"Counts":{"Sends":9,"Checks":{"send":%d}}}`, required)}
	}
	require.Contains(t, sim(t, worker(2), 1, "-n 100"), "less than a third of the sends")
	sim(t, worker(3), 0, "-n 100")
	sim(t, worker(2), 0, "-n 5")
	sim(t, worker(2), 0, "-n 100 -mode single")
}
