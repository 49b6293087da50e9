// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/i18n"
)

// fixture is a fake cluster with a healthy master, a slave and a consumer group, and its latest snapshot.
type fixture struct {
	admintest.Cluster
	master, slave *admintest.Broker
	group         *admintest.Group
	clock         *clockwork.FakeClock
	last          *Snapshot
	responses     map[int32]*protocol.Command // replace the fake cluster's, by request code
}

func (p *fixture) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if resp := p.responses[req.Code]; resp != nil {
		return new(*resp), nil
	}
	if req.Code == protocol.PutKVConfig {
		key, _ := req.Field("key")
		value, _ := req.Field("value")
		p.KV = map[string]string{key: value}
		return &protocol.Command{}, nil
	}
	if key, _ := req.Field("key"); req.Code == protocol.DeleteKVConfig {
		delete(p.KV, key)
		return &protocol.Command{}, nil
	}
	return p.Cluster.Call(ctx, addr, req)
}

func (p *fixture) admin() adminclient.Admin {
	return adminclient.Admin{Ctx: context.Background(), Client: p, Names: []string{admintest.Names}, Clock: p.clock, Timeout: time.Second}
}

func newFixture() *fixture {
	p := &fixture{clock: clockwork.NewFakeClock(), group: &admintest.Group{Clients: []string{"one", "two"}}}
	groups := map[string]*admintest.Group{"billing": p.group}
	p.master, p.slave = &admintest.Broker{Name: "a", Status: map[string]string{}, Groups: groups}, &admintest.Broker{Name: "a", ID: 1, Groups: groups}
	p.Brokers = map[string]*admintest.Broker{"master:1": p.master, "slave:1": p.slave}
	return p
}

func (p *fixture) diagnose(after time.Duration) string {
	p.clock.Advance(after)
	p.last = Look(p.admin(), p.last)
	var found []string
	for _, f := range p.last.Findings {
		found = append(found, f.Level.String()+" "+f.Kind)
	}
	return strings.Join(found, ", ")
}

func (p *fixture) fillDisk(gib float64) {
	p.master.Status["commitLogDiskRatio"] = fmt.Sprint(gib / 100)
	p.master.Status["commitLogDirCapacity"] = fmt.Sprintf("Total : 100.0 GiB, Free : %.1f GiB.", 100-gib)
}

// Dead letters and transactions need real messages, so their cases are in conformance/console.
func TestEachFaultRaisesItsFinding(t *testing.T) {
	behind := func(p *fixture, offset, end int64, oldest time.Duration) {
		p.group.Offset, p.group.End, p.group.Oldest = offset, end, oldest
	}
	for name, c := range map[string]struct {
		each func(p *fixture, minute int64)
		want string
	}{
		"healthy":        {func(*fixture, int64) {}, ""},
		"no name server": {func(p *fixture, _ int64) { p.NamesDown = true }, "wrong all-nameservers-down"},
		"all dead":       {func(p *fixture, _ int64) { clear(p.Brokers) }, "wrong broker-unavailable, wrong broker-unavailable"},
		"dead master":    {func(p *fixture, _ int64) { delete(p.Brokers, "master:1") }, "watch broker-unavailable, wrong no-master"},
		"dead slave":     {func(p *fixture, _ int64) { p.slave.Down = true }, "watch broker-unavailable, watch slave-missing"},
		"restarts":       {func(p *fixture, m int64) { p.master.Down = m%2 == 0 }, ""},
		"new address":    {func(p *fixture, _ int64) { delete(p.Brokers, "master:1"); p.Brokers["pod:1"] = p.master }, ""},
		"elected again":  {func(p *fixture, _ int64) { delete(p.Brokers, "master:1"); p.slave.ID = 0 }, "watch broker-unavailable, watch slave-missing"},
		"voter missing":  {func(p *fixture, _ int64) { p.master.Config = "electionVoters=1@a:1;2@b:1;3@c:1" }, "watch slave-missing"},
		"names vote":     {func(p *fixture, _ int64) { p.master.Config = "electionVoters=1@a:1;2@b:1; 0@names:1" }, ""},
		"unregistered":   {func(p *fixture, _ int64) { p.master.Unregistered = true }, "wrong unregistered"},
		"closed":         {func(p *fixture, _ int64) { p.master.ReadOnly = true }, "wrong read-only"},
		"one of two closed": {func(p *fixture, _ int64) {
			p.master.ReadOnly, p.Brokers["other:1"] = true, &admintest.Broker{Name: "b", Groups: p.master.Groups}
		}, "watch read-only"},
		"slave far back": {func(p *fixture, _ int64) { p.master.Status["commitLogMaxOffset"] = "300000000" }, "watch slave-behind"},
		"slave close by": {func(p *fixture, _ int64) { p.master.Status["commitLogMaxOffset"] = "3000000" }, ""},
		"disk full":      {func(p *fixture, _ int64) { p.fillDisk(91) }, "wrong disk-full"},
		"disk nearly":    {func(p *fixture, _ int64) { p.fillDisk(81) }, "watch disk-full"},
		"disk fills":     {func(p *fixture, m int64) { p.fillDisk(40 + float64(m)) }, "watch disk-full"},
		"disk creeps":    {func(p *fixture, m int64) { p.fillDisk(40 + float64(m)/20) }, ""},
		"slave without metadata": {func(p *fixture, _ int64) {
			p.master.Config = "haMaxGapNotInSync=1000"
			p.responses = map[int32]*protocol.Command{protocol.GetBrokerHAStatus: {Body: []byte(`{"haConnectionInfo":[{"diff":5,"inSync":false}]}`)}}
		}, "watch slave-metadata"},
		"timer late": {func(p *fixture, _ int64) {
			p.master.Status["timerReadBehind"], p.master.Status["timerCongestNum"] = "90", "5"
		}, "wrong timer-late"},
		"scheduled deleted": {func(p *fixture, _ int64) {
			p.master.Status[diagnostics.Field] = `{"scheduledDeleted":true}`
		}, "wrong scheduled-lost"},
		"scheduled skipped": {func(p *fixture, _ int64) {
			p.master.Status[diagnostics.Field] = `{"discards":[{"cause":"undeliverable","count":5,"lastMs":3600000}]}`
		}, "wrong scheduled-lost"},
		"skipped days ago": {func(p *fixture, _ int64) {
			p.master.Status[diagnostics.Field] = `{"discards":[{"cause":"undeliverable","count":5,"lastMs":172800000}]}`
		}, "watch scheduled-lost"},
		"Broker sees other tags": {func(p *fixture, _ int64) {
			p.master.Status[diagnostics.Field] = `{"mismatches":[{"group":"billing"}]}`
		}, "wrong subscriptions-differ"},
		"held for other tags": {func(p *fixture, m int64) {
			p.group.Offset, p.group.End, p.group.Oldest = 3, 10+m, time.Hour
			p.master.Status[diagnostics.Field] = `{"mismatches":[{"group":"billing","holds":true}],"held":[{"group":"billing","topic":"billing","forMs":90000}]}`
		}, "watch consumption-blocked, watch subscriptions-differ"},
		"timer empty":    {func(p *fixture, _ int64) { p.master.Status["timerReadBehind"] = "90" }, ""},
		"left alone":     {func(p *fixture, _ int64) { p.group.Clients = nil; behind(p, 0, 5, time.Hour) }, "wrong no-consumers"},
		"just left":      {func(p *fixture, _ int64) { p.group.Clients = nil; behind(p, 0, 5, time.Second) }, "watch no-consumers"},
		"left when done": {func(p *fixture, _ int64) { p.group.Clients = nil }, ""},
		// Brokers do not know the consumers that are connected to a Java Proxy.
		"read unseen": {func(p *fixture, m int64) { p.group.Clients = nil; behind(p, 10*m+1, 10*m+5, time.Second) }, ""},
		"slow unseen": {func(p *fixture, m int64) { p.group.Clients = nil; behind(p, m+1, 10*m+5, time.Hour) }, "watch lag-growing"},
		// Java Brokers keep reporting the offsets that a group had before it switched to broadcasting.
		"broadcasts":     {func(p *fixture, m int64) { p.group.Model = protocol.Broadcasting; behind(p, 3, 10+m, time.Hour) }, ""},
		"beyond the end": {func(p *fixture, _ int64) { p.group.Clients = nil; behind(p, 9, 5, 0) }, "watch offset-out-of-range"},
		"very fast":      {func(p *fixture, m int64) { behind(p, m+1, m, 0) }, ""},
		"stuck":          {func(p *fixture, m int64) { behind(p, 3, 10+m, time.Hour) }, "wrong queue-stalled"},
		"catches up":     {func(p *fixture, m int64) { behind(p, m, 1000, 9*time.Minute) }, ""},
		"far behind":     {func(p *fixture, m int64) { behind(p, m, 1000, time.Hour) }, "watch lag-high"},
		"falls back":     {func(p *fixture, m int64) { behind(p, m, 10*m, time.Hour) }, "watch lag-growing"},
		"gets busier":    {func(p *fixture, m int64) { behind(p, m, 10*m, time.Second) }, ""},
		"other tags":     {func(p *fixture, _ int64) { p.group.Clients = []string{"one A", "two B"} }, "wrong subscriptions-differ"},
		"tags in turn":   {func(p *fixture, _ int64) { p.group.Clients = []string{"one A B", "two B A"} }, ""},
		"twins":          {func(p *fixture, _ int64) { p.group.Clients = []string{"one", "one"} }, "wrong same-client-id"},
		"twins broadcast": {func(p *fixture, _ int64) {
			p.group.Clients, p.group.Model = []string{"one", "one"}, protocol.Broadcasting
		}, ""},
		"gRPC through two Proxies": {func(p *fixture, _ int64) {
			p.group.Clients, p.responses = []string{"one", "one"}, map[int32]*protocol.Command{protocol.GetConsumerRunningInfo: {Body: []byte("{}")}}
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFixture()
			p.fillDisk(40)
			found := p.diagnose(0)
			for minute := range int64(13) {
				c.each(p, minute)
				if found = p.diagnose(time.Minute); minute == 0 || c.want == "" {
					require.Empty(t, found, "minute %d", minute)
				}
			}
			require.Equal(t, c.want, found)
		})
	}
}

func TestLagOnAnUnresponsiveBrokerIsUnknown(t *testing.T) {
	p := newFixture()
	other := &admintest.Broker{Name: "b", Down: true, Groups: map[string]*admintest.Group{"stock": {}}}
	p.Brokers["other:1"], p.group.End = other, 7
	p.diagnose(0)
	require.Equal(t, []string{"b"}, p.last.Group("billing").Silent, "a Broker that has never responded may hold any group")
	other.Down = false
	p.diagnose(0)
	delete(p.Brokers, "other:1")
	for range 2 {
		p.diagnose(time.Minute)
		require.Equal(t, "stock", p.last.Groups[0].Name)
		require.Equal(t, []string{"b"}, p.last.Groups[0].Silent)
		require.Empty(t, p.last.Group("billing").Silent)
	}
	require.Empty(t, p.diagnose(History), "the Broker counts as decommissioned")
	clear(p.Brokers)
	p.diagnose(2 * History)
	require.Equal(t, "wrong no-brokers", p.diagnose(0))
}

func TestDiskForecastEndsWhereSendsAreRejected(t *testing.T) {
	p := newFixture()
	for minute := range 11 {
		p.fillDisk(float64(50 + minute))
		p.diagnose(time.Minute)
	}
	require.Equal(t, 30*time.Minute, p.last.Serving("a").Disk().FullIn.Round(time.Second))
}

func TestCurvesAreBounded(t *testing.T) {
	var c Curve
	for second := int64(0); second < 24*3600; second += 5 {
		c = c.with(time.Unix(second, 0), second)
	}
	require.Len(t, c, 361)
}

func TestTheManualListsTheRules(t *testing.T) {
	const path = "../../docs/reference/findings.md"
	table := "| Type | Meaning | What to do |\n|---|---|---|\n"
	for i, rules := range [][]rule{criticalRules, warningRules, observationRules, noteRules} {
		table += fmt.Sprintf("| **%s** | | |\n", []string{"Critical", "Warning", "Observation", "Note"}[i])
		for _, r := range rules {
			table += fmt.Sprintf("| `%s` | %s | %s |\n", r.kind, r.meaning, r.advice)
		}
	}
	manual, err := os.ReadFile(path)
	require.NoError(t, err)
	current := regexp.MustCompile(`\| Type \|.*\n(\|.*\n)*`)
	if os.Getenv("UPDATE_GOLDEN") != "" {
		manual = current.ReplaceAllLiteral(manual, []byte(table))
		require.NoError(t, os.WriteFile(path, manual, 0o644))
	}
	require.Equal(t, table, string(current.Find(manual)), "run make findings")
}

func TestNoAllClearUntilOldQueuesHaveBeenObserved(t *testing.T) {
	p := newFixture()
	p.group.End, p.group.Oldest = 9, 5*time.Minute
	for _, unsure := range []bool{true, true, true, false} {
		p.group.Offset++
		require.Empty(t, p.diagnose(5*time.Second))
		require.Equal(t, unsure, p.last.Unsure())
	}
}

// The fake cluster sends no diagnostics, like Java servers.
func TestAllClearNamesWhatJavaServersDoNotRecord(t *testing.T) {
	p := newFixture()
	p.diagnose(0)
	require.Empty(t, p.diagnose(time.Second))
	require.False(t, p.last.Incomplete)
	require.Len(t, p.last.Unchecked, 3)
	require.Equal(t, "Transactions that could not be read: a", i18n.English.Text(p.last.Unchecked[2]))
	require.Contains(t, i18n.English.Text(p.last.Unchecked[0]), "Java NameServers")
	require.Contains(t, i18n.English.Text(p.last.Unchecked[1]), "Java Brokers: a")
}

func TestFindingKeepsItsIdentityWhileItLasts(t *testing.T) {
	p := newFixture()
	p.group.End, p.group.Oldest = 1000, time.Hour
	kinds, began := map[string]bool{}, p.clock.Now().Add(2*time.Minute)
	for minute := range 15 {
		p.group.Offset, p.group.End = p.group.Offset+1, p.group.End+10
		if p.diagnose(time.Minute); minute >= 2 {
			require.Len(t, p.last.Findings, 1)
			f := p.last.Findings[0]
			require.Equal(t, "lag/billing", f.ID)
			require.Equal(t, began, f.Since)
			kinds[f.Kind] = true
		}
	}
	require.Equal(t, map[string]bool{"lag-high": true, "lag-growing": true}, kinds)
}

func TestDismissedFindingReturnsWhenItBecomesCritical(t *testing.T) {
	p := newFixture()
	p.KV = map[string]string{"disk-full/a/master:1": `{"by":"operator","atMs":1,"level":"watch"}`, "damaged": "{"}
	p.fillDisk(81)
	p.diagnose(0)
	require.Empty(t, p.diagnose(time.Second))
	require.Len(t, p.last.Dismissed, 1)
	require.Equal(t, "disk-full", p.last.Dismissed[0].Finding.Kind)
	p.fillDisk(91)
	require.Equal(t, "wrong disk-full", p.diagnose(time.Second))
}
