// SPDX-License-Identifier: Apache-2.0

package crash

import (
	"flag"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
)

var (
	rounds = flag.Int("crash.rounds", 14, "number of kills per flush mode")
	seed   = flag.Int64("seed", 1, "random seed for the damages and the timing of the kills")
	report = flag.String("crash.report", "", "Markdown file to write the result into")
)

// small makes the commit log, consume queues and index roll often, so that kills also happen during a roll.
var small = map[string]string{
	"mappedFileSizeCommitLog": "1048576", "mappedFileSizeConsumeQueue": "20000", "maxHashSlotNum": "1000", "maxIndexNum": "4000",
}

func TestCrashKill(t *testing.T) {
	for _, mode := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		t.Run(mode, func(t *testing.T) { killRounds(t, mode) })
	}
}

func killRounds(t *testing.T, mode string) {
	began := time.Now()
	options := target.Options{Broker: map[string]string{"flushDiskType": mode}}
	maps.Copy(options.Broker, small)
	c := target.New(t, target.Binary, options)
	require.NoError(t, c.CreateTopic(topic, queues))
	rng := rand.New(rand.NewSource(*seed))
	// SYNC_FLUSH reverses this order, so that a short run covers all damages between the two modes
	order := rng.Perm(len(damages))
	if mode == "SYNC_FLUSH" {
		slices.Reverse(order)
	}
	h := newHistory()
	slowest := time.Duration(0)
	for round := range *rounds {
		what := damages[order[round%len(order)]]
		for n := range int32(2) { // rewrites topics.json and its backup, undoing earlier damage
			require.NoError(t, c.CreateTopic("Other", 1+n))
		}
		l := startLoad(h, c.Broker.Addr, round)
		enough := h.count() + 200 + rng.Intn(600)
		testkit.Eventually(t, func() bool { return h.count() >= enough }, "acknowledged messages")
		require.NoError(t, c.Broker.Kill())
		l.end()
		require.NoError(t, what.do(store{c.StoreDir(), rng}), what.name)
		from := time.Now()
		require.NoError(t, c.Broker.Start(), "round %d, seed %d: after %s", round, *seed, what.name)
		slowest = max(slowest, time.Since(from))
		require.NoError(t, c.WaitRoute(topic), "round %d, seed %d: after %s", round, *seed, what.name)
		require.NoError(t, h.verify(c), "round %d, seed %d: after %s", round, *seed, what.name)
	}
	// A clean restart must also keep everything.
	require.NoError(t, c.Broker.Stop())
	require.NoError(t, c.Broker.Start())
	require.NoError(t, c.WaitRoute(topic))
	require.NoError(t, h.verify(c))
	result := fmt.Sprintf("%d kills, %d acknowledged messages, none lost, none twice, slowest start %d ms", *rounds, h.count(), slowest.Milliseconds())
	t.Log(result)
	if *report != "" {
		require.NoError(t, testkit.WriteRow(*report, "kill -9, "+mode, result, fmt.Sprintf("%.0f s", time.Since(began).Seconds())))
	}
}

// If both topics.json and its backup are corrupt, the Broker fails to start with an error that names the file. The
// failed start changes nothing: once the files are restored, all messages are there.
func TestCrashWithCorruptTopicsFileAndBackup(t *testing.T) {
	c := target.New(t, target.Binary, target.Options{Broker: small})
	require.NoError(t, c.CreateTopic(topic, queues))
	h := newHistory()
	l := startLoad(h, c.Broker.Addr, 0)
	testkit.Eventually(t, func() bool { return h.count() >= 100 }, "acknowledged messages")
	require.NoError(t, c.Broker.Kill())
	l.end()
	name := filepath.Join(c.StoreDir(), "config", "topics.json")
	was := map[string][]byte{}
	for _, copyName := range []string{name, name + ".bak"} {
		text, err := os.ReadFile(copyName)
		require.NoError(t, err)
		was[copyName] = text
		require.NoError(t, os.WriteFile(copyName, []byte(`{"topicConfigTable":{"a`), 0o644))
	}
	err := c.Broker.Start()
	require.ErrorContains(t, err, name)
	for copyName, text := range was {
		require.NoError(t, os.WriteFile(copyName, text, 0o644))
	}
	require.NoError(t, c.Broker.Start())
	require.NoError(t, c.WaitRoute(topic))
	require.NoError(t, h.verify(c))
}
