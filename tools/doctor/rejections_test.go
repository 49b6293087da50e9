// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/tools/i18n"
)

func TestRejectionLevelsWithDefaultThresholds(t *testing.T) {
	s := &Snapshot{limits: diagnostics.DefaultThresholds()}
	for _, c := range []struct {
		name, kind, cause    string
		seconds, spanSeconds int64
		want                 Level
	}{
		{"a port scan", diagnostics.RejectedConnection, diagnostics.CauseMalformed, 60, 100, OK},
		{"HTTP health checks", diagnostics.RejectedConnection, diagnostics.CauseHTTP, 600, 600, Warning},
		{"TLS health checks without a certificate", diagnostics.RejectedConnection, diagnostics.CauseCertificate, 60, 600, Warning},
		{"one mqadmin without TLS", diagnostics.RejectedConnection, diagnostics.CauseTLSRequired, 2, 1, OK},
		{"a producer without TLS", diagnostics.RejectedConnection, diagnostics.CauseTLSRequired, 12, 12, Critical},
		{"mistyped commands", diagnostics.RejectedRequest, diagnostics.CauseInvalid, 5, 40, OK},
		{"a failover", diagnostics.RejectedCommit, diagnostics.CauseUnavailable, 20, 20, OK},
		{"a slave in a failover", diagnostics.RejectedConnection, diagnostics.CausePeer, 20, 20, OK},
		{"a diverged slave", diagnostics.RejectedConnection, diagnostics.CausePeer, 61, 61, Warning},
		{"a duplicate master", diagnostics.RejectedRegistration, diagnostics.CauseDuplicate, 12, 55, Critical},
		{"heartbeats", diagnostics.RejectedHeartbeat, diagnostics.CauseACL, 3, 60, Warning},
		{"a client that cannot start", diagnostics.RejectedStartup, diagnostics.CausePermission, 1, 0, Warning},
		{"a cause without a rule", diagnostics.RejectedTransaction, "new", 3, 10, Warning},
	} {
		r := diagnostics.Rejection{Kind: c.kind, Cause: c.cause, Seconds: c.seconds, FirstMs: 1000 * c.spanSeconds}
		require.Equal(t, c.want, s.levelOf(rejection{Rejection: r}), c.name)
	}
}

func TestReasonWithoutARuleIsShown(t *testing.T) {
	s := &Snapshot{limits: diagnostics.DefaultThresholds(), Controllers: []*Controller{{Members: []*ControllerMember{{Addr: "c:1", rejections: &[]diagnostics.Rejection{
		{Kind: diagnostics.RejectedRequest, Request: "NEW", Cause: diagnostics.CauseOther, Remark: "the server's text", Seconds: 20, FirstMs: 100_000},
		{Kind: diagnostics.RejectedConnection, Cause: diagnostics.CauseHTTP, Count: 1, Seconds: 1},
	}}}}}}
	found := rejectionsFound(s)
	require.Len(t, found, 1)
	require.Equal(t, "NEW requests are rejected: the server reports the server's text", i18n.English.Text(found[0].What))
	require.Contains(t, i18n.English.Text(s.describeRejections()[0]), "controller c:1 connection http (1)")
}

func TestUnreachableAddressIsReportedUnlessClientsReachIt(t *testing.T) {
	s := &Snapshot{}
	b := &Broker{Name: "a", report: &diagnostics.BrokerReport{Name: "a"}, reach: reachability{err: errors.New("refused")}}
	require.Contains(t, i18n.English.Text(addressUnreachable(s, b).Remedy), "brokerIP1")
	b.Status = map[string]string{"putTps": "1.0 1.0 1.0"}
	require.Nil(t, addressUnreachable(s, b))
	b.report.Name = "b"
	require.Equal(t, Critical, addressUnreachable(s, b).Level)
}

func TestRejectionNamesItsSettingAndServer(t *testing.T) {
	for remark, setting := range map[string]string{
		"The broker does not support consumer to filter message by SQL92": "enablePropertyFilter=false",
		"the consumer group[G] can not consume by broadcast way":          "consumeBroadcastEnable=false",
		"the broker[h] sending transaction message is forbidden":          "rejectTransactionMessage=true",
		"the broker[h] sending message is forbidden":                      "brokerPermission",
	} {
		r := diagnostics.Rejection{Cause: diagnostics.CausePermission, Failure: failure.OfRemark(remark), Remark: remark}
		cause, _, _ := rejection{Rejection: r}.explain()
		require.Contains(t, i18n.English.Text(cause), setting)
	}
	busy := diagnostics.Rejection{Cause: diagnostics.CauseBusy, Proxy: "p:1"}
	all := sortedDistinct([]rejection{{busy, &Broker{}, "a"}, {busy, &Broker{}, "b"}})
	require.Len(t, all, 1)
	cause, _, _ := all[0].explain()
	require.Equal(t, "Proxy p:1 cannot serve the request", i18n.English.Text(cause))
}

func TestARequestForAnotherBrokerIsExplainedAsAnOutdatedRoute(t *testing.T) {
	const remark = "the request is for broker replicas-b, but this is broker-a: the client's topic route is outdated"
	r := diagnostics.Rejection{Cause: diagnostics.CauseOther, Failure: failure.OtherBroker, Remark: remark}
	cause, _, _ := rejection{Rejection: r}.explain()
	require.Contains(t, i18n.English.Text(cause), "topic route is outdated")
}

func TestTheStatedCauseOverridesTheRemark(t *testing.T) {
	r := diagnostics.Rejection{Cause: diagnostics.CausePermission, Failure: failure.ConsumeDisabled, Remark: "the broker[h] pulling message is forbidden"}
	cause, _, _ := rejection{Rejection: r}.explain()
	require.Equal(t, "the setting consumeEnable=false forbids it", i18n.English.Text(cause))
}
