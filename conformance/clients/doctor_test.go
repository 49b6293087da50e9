// SPDX-License-Identifier: Apache-2.0

// doctor_test.go: finds the false alarms of mqadmin doctor about the cells that have passed.

package clients

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// settleTime lets the last offsets of a suite be committed, and its last joins and departures reach the Broker.
const settleTime = 30 * time.Second

// trueResults has, for a type of finding or observation, the scenarios that really cause it.
var trueResults = map[string]string{
	"dead-letters":         "dead-letter",
	"setting-ignored":      "dead-letter", // the clients have their own retry limit
	"transaction-outcomes": "txn-late",
	"messages-skipped":     "broadcast", // some clients start after the first probes
	"topic-unread":         "acl1?-rejected",
	"sends-failing":        "acl1?-rejected|" + disruptedScenarios,
	"requests-rejected":    "acl1?-rejected|reply.*|" + disruptedScenarios, // a reply can precede the requester's first heartbeat
	"messages-redelivered": disruptedScenarios,
	"duplicates-sent":      "bodies.*|lz4|zstd|" + disruptedScenarios, // a send that times out is repeated
	"consumers-failing":    "dead-letter",
	"deliveries-failed":    "dead-letter|" + disruptedScenarios,
	"acks-late":            disruptedScenarios,
}

const disruptedScenarios = "(restart|elect|rolling|relay).*"

// isTrue accepts a result about a server if any scenario of the suite causes it.
func (s *suiteRun) isTrue(f doctor.Finding, p position) bool {
	scenarios := []*scenario{p.scenario}
	if f.Group == nil && !strings.Contains(f.Subject, p.String()) {
		scenarios = s.servers.scenarios
	}
	causes := regexp.MustCompile("^(" + trueResults[f.Kind] + ")$")
	return f.Kind == "disk-full" || slices.ContainsFunc(scenarios, func(other *scenario) bool { return causes.MatchString(other.id) })
}

// recordFalseAlarms runs once, when all cells of the suite have ended and their clients are still connected. Earlier, its
// queries could delay a client that another cell uses.
func (s *suiteRun) recordFalseAlarms(cells []position, results map[position]*result) {
	a := adminclient.Admin{
		Ctx: s.run.t.Context(), Client: s.servers.admin, Names: []string{s.servers.names.addr(0)},
		Clock: clockwork.NewRealClock(), Timeout: requestTimeout, Warn: func(error) {}, Fail: func(error) {},
	}
	pending := slices.DeleteFunc(slices.Clone(cells), func(p position) bool { return !results[p].passed() })
	allPassed := len(pending) == len(cells)
	cluster := doctor.Look(a, nil)
	poll(settleTime, func() bool {
		time.Sleep(time.Second) // as between the command's two checks
		cluster = doctor.Look(a, cluster)
		for _, b := range cluster.Brokers {
			if b.Err != nil {
				s.run.t.Logf("doctor failed to query %s: %v", b.Addr, b.Err)
			}
		}
		pending = slices.DeleteFunc(pending, func(p position) bool {
			name := "group-" + p.String()
			if cluster.Group(name) == nil {
				name = "topic-" + p.String()
			}
			found, known := cluster.About(name)
			if !known { // a diagnosis that lacks the cell proves nothing
				results[p].falseAlarms = []doctor.Finding{{Kind: "unknown-name", Subject: name, What: i18n.T("no Broker knows this name")}}
				return false
			}
			results[p].falseAlarms = slices.DeleteFunc(append(found, cluster.Review(a, name).Observed...), func(f doctor.Finding) bool {
				mayBeOthers := !allPassed && f.Group == nil && f.Topic == "" // a failed cell can cause a finding about a server
				return mayBeOthers || s.isTrue(f, p)
			})
			return len(results[p].falseAlarms) == 0
		})
		return len(pending) == 0
	})
	for _, p := range pending { // at once, because a run may be interrupted
		for _, line := range doctor.Sentences(results[p].falseAlarms) {
			s.run.t.Logf("%s: doctor: %s", p, i18n.English.Text(line))
		}
	}
}

func (m *matrix) reportFalseAlarms(t *testing.T) {
	for _, p := range m.cells(passed) {
		for _, line := range doctor.Sentences(m.rocketd[p].falseAlarms) {
			t.Errorf("%s passes, but doctor reports: %s", p, i18n.English.Text(line))
		}
	}
}
