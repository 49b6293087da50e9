// SPDX-License-Identifier: Apache-2.0

// dismiss_test.go: dismissing findings, decommissioning Brokers, and the doctor's text output.

package faults_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/remoting"
)

func TestDismissalIsAuditedSurvivesRestartsAndCanBeUndone(t *testing.T) {
	t.Parallel()
	s := newScene(t, newCluster(t, defaultThresholds))
	first, second := s.addNameServer(), s.addNameServer()
	s.addBroker("broker-a")
	s.create("-p 4", "")
	id := "topic-read-only/" + s.topic
	s.awaitFinding(id, critical)

	_, errs, code := s.mqadmin("doctor", "--dismiss", "topic-read-only/typo")
	require.Equal(t, 1, code)
	require.Contains(t, errs, "no current finding")
	s.run("doctor --dismiss " + id)
	require.Regexp(t, `"part":"audit".*PUT_KV_CONFIG.*`+id, first.log.String())
	for _, ns := range []*server{first, second} {
		ns.stop()
		s.start(ns)
	}
	d := s.diagnose(t)
	require.Empty(t, d.Findings)
	require.Zero(t, d.exitCode)
	require.Equal(t, []struct{ FindingID, By string }{{id, "operator"}}, d.Dismissed)

	second.stop() // it keeps its copy of the dismissal, which must not come back
	s.run("doctor --undismiss " + id)
	s.start(second)
	_, d = s.awaitFinding(id, critical)
	require.Empty(t, d.Dismissed)

	s.run("doctor --duration 1s --dismiss " + id)
	s.awaitFinding(id, critical)
}

func TestDismissalNeedsThePermissionToChangeNameServers(t *testing.T) {
	t.Parallel()
	s := newScene(t, newCluster(t, defaultThresholds))
	s.addNameServer("namesrvAuthenticationEnabled=true", aclKeys[2], aclKeys[3])
	_, _, code := s.mqadmin("doctor", "--dismiss", "no-brokers/NameServer")
	require.Equal(t, 1, code)
	require.Len(t, s.diagnose(t).Findings, 1)
	s.keys = remoting.Credentials{AccessKey: "admin", SecretKey: "secret-of-admin"}
	s.run("doctor --dismiss no-brokers/NameServer")
	require.Empty(t, s.diagnose(t).Findings)
}

func TestDecommissionedBrokerIsIgnoredUntilItReturns(t *testing.T) {
	t.Parallel()
	s := newScene(t, nil)
	s.alone(shortThresholds)
	slave := s.addBroker("broker-a", slaveKeys...)
	slave.stop()
	missing, d := s.awaitFinding("broker-unavailable/broker-a/", warning)
	require.Len(t, d.Findings, 2, "and slave-missing")
	s.run("doctor --thresholds " + shortThresholds + " --dismiss " + missing.ID)
	require.True(t, strings.HasPrefix(s.run("doctor"), "Nothing is wrong\nChecked:\n"))

	s.start(slave)
	s.awaitRegistered(t, s.names[0], slave.addr)
	slave.stop()
	s.awaitFinding(missing.ID, warning)
}

func TestDoctorGroupsEqualFindingsAndRejectsBadThresholds(t *testing.T) {
	t.Parallel()
	s := newScene(t, nil)
	s.alone(defaultThresholds)
	for _, topic := range []string{"first", "second", "third"} {
		s.run("updateTopic -b MASTER -p 4 -t " + topic)
	}
	out, _, _ := s.mqadmin("doctor")
	require.Regexp(t, `(?s)^CRITICAL  first: sends fail.*ID: topic-read-only/first\n +\+ second: .*\+ third: .*Checked:`, out)
	require.Equal(t, 1, strings.Count(out, "CRITICAL"))
	out, _, _ = s.mqadmin("doctor", "second")
	require.NotContains(t, out, "first")

	out, errs, code := s.mqadmin("doctor", "--thresholds", "lag=5m")
	require.NotZero(t, code)
	require.Contains(t, out+errs, `unknown threshold "lag"`)
}
