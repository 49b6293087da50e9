// SPDX-License-Identifier: Apache-2.0

// faults_test.go: runs the fault catalogue and prints its table (go test -v).

package faults_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	rlog.SetLogLevel("fatal")
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f != nil && f.Value.String() == f.DefValue {
		_ = f.Value.Set("100") // the cases mostly wait
	}
	os.Exit(m.Run())
}

// fault is one entry of the catalogue.
type fault struct {
	name   string
	source string // a public report; empty for the troubleshooting page and the manual
	// want is the start of the finding's ID, in which TOPIC and GROUP stand for those of the scene.
	want, level string
	says        string // a part of the finding's text
	serverSide  bool
	skip        bool // the message is the cause, so the finding may advise to skip it
	// inject starts with the shared cluster, and may replace it with its own.
	inject func(s *scene)
}

const critical, warning = "critical", "warning"

func newScene(t *testing.T, c *cluster) *scene {
	return &scene{cluster: c, t: t, topic: uniqueName("topic"), group: uniqueName("group")}
}

// awaitFinding runs the doctor until it reports a finding.
func (s *scene) awaitFinding(id, level string) (finding, diagnosis) {
	return s.awaitFindingThatSays(id, level, "")
}

// awaitFindingThatSays also waits for a text, because the cause of a finding becomes known step by step.
func (s *scene) awaitFindingThatSays(id, level, text string) (finding, diagnosis) {
	id = strings.NewReplacer("TOPIC", s.topic, "GROUP", s.group).Replace(id)
	for began := time.Now(); ; {
		d := s.diagnose(s.t)
		if i := slices.IndexFunc(d.Findings, func(f finding) bool {
			return strings.HasPrefix(f.ID, id) && f.Severity == level && strings.Contains(f.Summary+" "+f.Evidence+" "+f.Advice, text)
		}); i >= 0 {
			return d.Findings[i], d
		}
		if time.Since(began) > waitTimeout {
			own := slices.DeleteFunc(slices.Clone(d.Findings), func(f finding) bool {
				return strings.HasSuffix(f.Subject, "x") && f.Subject != s.topic && f.Subject != s.group
			})
			for _, command := range []string{"consumerProgress", "consumerConnection"} {
				out, errs, _ := s.mqadmin(command, "-g", s.group)
				s.t.Logf("%s:\n%s%s", command, out, errs)
			}
			s.t.Fatalf("no finding %s at level %s with %q; the doctor reports %+v and has not checked %q", id, level, text, own, d.Unchecked)
		}
	}
}

func TestEachFaultIsDiagnosed(t *testing.T) {
	t.Parallel()
	shared, _ := standalone(t, shortThresholds, "transactionCheckInterval=1000", "transactionTimeOut=500",
		"sendLimits=topic:limitedx=2", "consumeLimits=group:throttled=1")
	catalogue := slices.Concat(serverFaults, rejectionFaults, producerFaults, consumerFaults, stallFaults)
	require.GreaterOrEqual(t, len(catalogue), 25)
	rows := make([]string, len(catalogue))
	t.Cleanup(func() {
		t.Log("\n| fault | finding | seconds | source |\n|---|---|---|---|\n" + strings.Join(rows, ""))
	})
	for i, f := range catalogue {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, shared)
			f.inject(s)
			injected := time.Now()
			found, d := s.awaitFindingThatSays(f.want, f.level, f.says)
			label := map[string]string{critical: "Critical", warning: "Warning"}[f.level]
			rows[i] = fmt.Sprintf("| %s | %s `%s` | %.0f | %s |\n", f.name, label, found.Type, time.Since(injected).Seconds(), f.source)
			if found.Type == "queue-stalled" {
				require.Equal(t, f.skip, strings.Contains(found.Advice, "skip"), found.Advice)
			}
			require.Equal(t, f.serverSide, found.ServerSide)
			if f.level == critical {
				require.Equal(t, 1, d.exitCode)
			}
			for _, other := range d.Findings {
				if f.serverSide && other.Subject == s.group {
					require.NotContains(t, other.Advice, "skip", "the cause is on the server")
				}
			}
			s.requireAgreement(found, f.says)
		})
	}
}
