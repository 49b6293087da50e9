// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

func TestDiscardsAreReportedByCause(t *testing.T) {
	for cause, want := range map[string]string{
		diagnostics.CauseExpired: "wrong messages-discarded", diagnostics.CauseClientSkip: "watch messages-discarded", "of-a-later-release": "watch messages-discarded",
		diagnostics.CauseReset: "", diagnostics.CauseStartOffset: "", diagnostics.CauseQueuesRemoved: "",
	} {
		p := newFixture()
		report := fmt.Sprintf(`{"discards":[{"topic":"T","group":"billing","cause":%q,"count":3}]}`, cause)
		p.master.Status[diagnostics.Field], p.slave.Status = report, map[string]string{diagnostics.Field: report}
		p.diagnose(0)
		require.Equal(t, want, p.diagnose(time.Second), cause)
		require.EqualValues(t, 6, p.last.DiscardsOf(p.last.Group("billing"))[0].Count, "a slave keeps what it has recorded as master")
	}
}

func TestAFormerMasterDoesNotHideTheCommandAfterALoss(t *testing.T) {
	const report = `{"discards":[{"cause":"possible-loss","remark":%q,"lastMs":%d}]}`
	p := newFixture()
	p.master.Status[diagnostics.Field] = fmt.Sprintf(report, "others need: mqadmin resetOffsetByTime -f false -s 1000", 60_000)
	p.slave.Status = map[string]string{diagnostics.Field: fmt.Sprintf(report, "this former master has messages that the new master lacks", 0)}
	p.diagnose(0)
	p.diagnose(time.Second)
	require.Len(t, p.last.Findings, 1)
	require.Contains(t, i18n.English.Text(p.last.Findings[0].Evidence), "resetOffsetByTime -f false -s 1000")
}

func TestADismissedDiscardReturnsWithTheNextOne(t *testing.T) {
	p := newFixture()
	discarded := func(ago time.Duration) {
		p.master.Status[diagnostics.Field] = fmt.Sprintf(`{"discards":[{"topic":"T","cause":"transaction-unresolved","count":1,"lastMs":%d}]}`, ago.Milliseconds())
	}
	discarded(time.Minute)
	p.diagnose(0)
	require.Equal(t, "wrong messages-discarded", p.diagnose(time.Second))
	f := p.last.Findings[0]
	require.NoError(t, Dismiss(new(p.admin()), f, "operator", 0))
	require.Empty(t, p.diagnose(time.Second))
	discarded(0)
	require.Equal(t, "wrong messages-discarded", p.diagnose(time.Second))
	require.NoError(t, Dismiss(new(p.admin()), f, "operator", time.Hour))
	require.Empty(t, p.diagnose(time.Minute), "a dismissal with a duration also covers new discards")
}

func TestMessagesThatARouteHasSkippedAreReported(t *testing.T) {
	found := routeSkips(&Snapshot{routeCounters: routeCounters(map[string]string{"refused:hz:orders": "2", "lost:hz:orders": "3", "queues:hz:orders": "4", "name": "sh"})})
	require.Len(t, found, 2)
	require.Equal(t, "2 messages were not replicated from hz", i18n.English.Text(found[1].What))
	require.Contains(t, i18n.English.Text(found[1].Evidence), "refused=skip")
	require.Equal(t, "mqadmin deleteKvConfig -s ROUTE -k refused:hz:orders", found[1].Command)
}
