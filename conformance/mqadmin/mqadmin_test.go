// SPDX-License-Identifier: Apache-2.0

// Package mqadmin runs the Java mqadmin against rocketd and against Apache RocketMQ, and compares the outputs line by
// line. It also compares the output of `rocketd admin` with that of the Java mqadmin.
package mqadmin

import (
	"crypto/rand"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/report"
	"rocketd/conformance/target"
	"rocketd/tools/mqadmin"
)

var shared target.Pool

// The commands print the state of the whole cluster, so they cannot use the shared Java peer: package wire leaves
// unreachable Brokers, light queues and a changed configuration there.
func TestMain(m *testing.M) {
	os.Unsetenv(target.PeerVariable)
	os.Exit(shared.Run(m))
}

func TestSameAsJava(t *testing.T) {
	target.Require(t, target.Java)
	chosen, err := target.Chosen()
	require.NoError(t, err)
	// Java is the reference, so it runs even if TARGET does not list it.
	kinds := append([]target.Kind{target.Java}, slices.DeleteFunc(chosen, func(k target.Kind) bool { return k == target.Java })...)
	random := make([]byte, 4)
	_, _ = rand.Read(random)
	tool := newDriver(t)
	runs := make([]*run, len(kinds))
	for i, kind := range kinds {
		runs[i] = newRun(t, shared.Get(t, kind), tool, "Mq"+hex.EncodeToString(random))
		runs[i].all(t)
	}
	for _, r := range runs[1:] {
		t.Run(string(r.cluster.Kind), func(t *testing.T) { compareServers(t, runs[0], r) })
	}
	t.Run("tool", func(t *testing.T) { compareTools(t, runs) })
	t.Run("help", func(t *testing.T) { compareHelp(t, tool) })
}

// compareHelp compares the help text of each command that rocketd admin supports.
func compareHelp(t *testing.T, java *driver) {
	for _, name := range mqadmin.Names() {
		ours := runTool("help", name)
		if strings.Contains(ours.err, "not served yet.") {
			continue
		}
		theirs, err := java.run(time.Minute, "help", name)
		require.NoError(t, err)
		require.Equal(t, theirs.out, ours.out, name)
	}
}

// compareServers compares what the Java mqadmin printed for the two servers.
func compareServers(t *testing.T, java, ours *run) {
	rows := rows{}
	for i, s := range script {
		theirs, own := java.servers[i], ours.servers[i]
		if s.common {
			theirs, own = commonLines(theirs, own)
		}
		rows.of(s).judge(t, s, s.lacking(), theirs, own)
	}
	for _, name := range mqadmin.Names() {
		if why := notCompared[name]; why != "" {
			report.Add(t, report.Entry{Table: report.Commands, Row: name, Column: string(ours.cluster.Kind), Verdict: report.NotCompared, Note: why})
			continue
		}
		report.Add(t, rows.entry(t, name, string(ours.cluster.Kind)))
	}
}

// compareTools compares what the two tools printed for the same server, for every server.
func compareTools(t *testing.T, runs []*run) {
	rows := rows{}
	for _, r := range runs {
		for i, s := range script {
			if s.tool {
				s.rocketd, s.ledger = "", s.toolDiffers // the other two describe differences between servers
				rows.of(s).judge(t, s, r.unservedOption(i), r.tools[i].java, r.tools[i].ours)
			}
		}
	}
	for _, name := range mqadmin.Names() {
		e := report.Entry{Table: report.Commands, Row: name, Column: "rocketd admin", Verdict: report.NotSupported, Ledger: toolLedger}
		if _, served := rows[name]; served {
			e = rows.entry(t, name, "rocketd admin")
		} else if notCompared[name] == onControllers {
			e.Verdict, e.Ledger, e.Note = report.NotCompared, "", onControllers
		} else if out := runTool(name); !strings.Contains(out.err, "The sub command "+name+" is not served yet.") {
			t.Errorf("%s is supported, but no line of the script compares it:\n%s%s", name, out.out, out.err)
		}
		report.Add(t, e)
	}
}

// Every mqadmin command is either in the script or listed with a reason in notCompared.
func TestEveryCommand(t *testing.T) {
	compared := map[string]bool{}
	for _, s := range script {
		compared[s.command()] = true
	}
	for _, name := range mqadmin.Names() {
		if compared[name] == (notCompared[name] != "") {
			t.Errorf("%s must be in the script or in notCompared, and not in both", name)
		}
		delete(compared, name)
	}
	require.Empty(t, compared, "unknown commands in the script")
}
