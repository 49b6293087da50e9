// SPDX-License-Identifier: Apache-2.0

package console

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/monitoring/webhook"
	"rocketd/tools/adminclient"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// alertingCluster has two masters. The group billing is on broker-a and has no consumer.
type alertingCluster struct {
	admintest.Cluster
	billing  admintest.Group
	clock    *clockwork.FakeClock
	alerter  *alerter
	snapshot *doctor.Snapshot
	sent     []webhook.Alert
	full     bool
}

func newAlertingCluster(language i18n.Language) *alertingCluster {
	c := &alertingCluster{clock: clockwork.NewFakeClock(), billing: admintest.Group{Oldest: time.Hour}}
	c.Brokers = map[string]*admintest.Broker{"a:1": {Name: "broker-a", Groups: map[string]*admintest.Group{"billing": &c.billing}}, "b:1": {Name: "broker-b"}}
	c.alerter = newAlerter(func(a webhook.Alert) bool {
		if !c.full {
			c.sent = append(c.sent, a)
		}
		return !c.full
	}, language, zerolog.Nop())
	return c
}

// run polls for a while, and returns the alerts of that time.
func (c *alertingCluster) run(t *testing.T, d time.Duration) (alerts []string) {
	c.sent = nil
	for range d / alertingInterval {
		c.clock.Advance(alertingInterval)
		c.snapshot = doctor.Look(adminclient.Admin{
			Ctx: t.Context(), Client: &c.Cluster, Names: []string{admintest.Names}, Clock: c.clock, Timeout: time.Minute,
		}, c.snapshot)
		// broker-b has no topics on purpose
		c.snapshot.Findings = slices.DeleteFunc(c.snapshot.Findings, func(f doctor.Finding) bool { return f.Kind == "topics-differ" })
		c.alerter.observe(c.snapshot)
	}
	for _, a := range c.sent {
		alerts = append(alerts, fmt.Sprint(a.Status, " ", a.Severity, " ", a.ID))
	}
	return alerts
}

const billingFires, billingResolves = "firing critical no-consumers/billing", "resolved critical no-consumers/billing"

func TestAFindingAlertsOnceWhenItBeginsAndOnceWhenItEnds(t *testing.T) {
	c := newAlertingCluster(i18n.Chinese)
	require.Empty(t, c.run(t, time.Minute))
	c.billing.End = 5
	require.Equal(t, []string{billingFires}, c.run(t, time.Hour))
	require.Contains(t, c.sent[0].Text, "[严重] billing: 堆积 5 条")
	c.billing.End = 0
	require.Empty(t, c.run(t, resolveAfter))
	require.Equal(t, []string{billingResolves}, c.run(t, time.Hour))
	require.Contains(t, c.sent[0].Text, "[已恢复] billing")
	require.Equal(t, time.Hour, c.sent[0].EndsAt.Sub(c.sent[0].StartsAt))
	require.Empty(t, c.alerter.alerts)
}

func TestShortAndFlappingFindingsCauseFewAlerts(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	flap := func(on, off time.Duration) (alerts []string) {
		for range 10 {
			c.billing.End = 5
			alerts = append(alerts, c.run(t, on)...)
			c.billing.End = 0
			alerts = append(alerts, c.run(t, off)...)
		}
		return alerts
	}
	require.Empty(t, flap(fireAfter, time.Minute))
	require.Equal(t, []string{billingFires}, flap(time.Minute, time.Minute))
	require.Equal(t, []string{billingResolves, billingFires}, flap(time.Minute, 10*time.Minute))
	require.Equal(t, []string{billingResolves}, c.run(t, flapWindow))
}

func TestAFindingThatBecomesCriticalAlertsAgain(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	c.billing.End, c.billing.Oldest = 5, time.Second
	require.Equal(t, []string{"firing warning no-consumers/billing"}, c.run(t, time.Minute))
	c.billing.Oldest = time.Hour
	require.Equal(t, []string{billingFires}, c.run(t, time.Minute))
	c.billing.Oldest = time.Second
	require.Empty(t, c.run(t, time.Hour))
}

func TestAnUnreachableServerResolvesNothing(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	c.billing.End = 5
	c.run(t, time.Minute)
	c.Brokers["a:1"].Down = true
	require.Equal(t, []string{"firing critical broker-unavailable/broker-a/a:1"}, c.run(t, time.Hour))
	c.Brokers["a:1"].Down, c.Brokers["b:1"].Down, c.billing.End = false, true, 0
	require.ElementsMatch(t, []string{"resolved critical broker-unavailable/broker-a/a:1", "firing critical broker-unavailable/broker-b/b:1"},
		c.run(t, time.Hour), "billing may have lag on broker-b")
	c.Brokers["b:1"].Down = false
	require.Equal(t, []string{"resolved critical broker-unavailable/broker-b/b:1", billingResolves}, c.run(t, time.Hour))
}

func TestDifferingUsersAreNotResolvedWhileTheOtherMasterIsDown(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	c.alerter.alerts["users-differ/broker-b"] = &alert{
		ID: "users-differ/broker-b", Type: "users-differ", Severity: "warning", Subject: "broker-b"}
	c.Brokers["a:1"].Down = true
	require.Equal(t, []string{"firing critical broker-unavailable/broker-a/a:1"}, c.run(t, time.Hour))
	c.Brokers["a:1"].Down = false
	require.Contains(t, c.run(t, time.Hour), "resolved warning users-differ/broker-b")
}

func TestDismissedFindingsAreSilent(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	dismiss := func() {
		c.KV = map[string]string{"no-consumers/billing": fmt.Sprintf(`{"atMs":%d,"level":"wrong"}`, c.clock.Now().UnixMilli())}
	}
	dismiss()
	c.billing.End = 5
	require.Empty(t, c.run(t, time.Hour))
	c.KV = nil
	require.Equal(t, []string{billingFires}, c.run(t, time.Hour))
	dismiss()
	require.Empty(t, c.run(t, time.Hour))
	c.billing.End = 0
	require.Empty(t, c.run(t, time.Hour))
}

func TestAlertsWaitWhileTheQueueIsFull(t *testing.T) {
	c := newAlertingCluster(i18n.English)
	for _, step := range []struct {
		lag  int64
		want string
	}{{5, billingFires}, {0, billingResolves}} {
		c.billing.End, c.full = step.lag, true
		c.run(t, time.Hour)
		c.full = false
		require.Equal(t, []string{step.want}, c.run(t, time.Minute))
	}
}
