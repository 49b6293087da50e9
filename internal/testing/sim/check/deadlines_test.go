// SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/history"
)

// describeHost applies the keys role, at, holds, total, ha and full to a fault.
func describeHost(f *history.Fault, keys map[string]string) {
	role := keys["role"]
	f.NameServer, f.Proxy, f.Voter = role == "namesrv", role == "proxy", role == "controller"
	if f.NameServer || f.Proxy || f.Voter {
		f.Broker = ""
	}
	f.Addr, f.Holds = keys["at"], map[string]bool{keys["holds"]: true}
	if role == "follower" {
		f.Relay = role
	}
	_, f.Total = keys["total"]
	_, f.HAPort = keys["ha"]
	if _, full := keys["full"]; full {
		f.Detail = history.FullDisk
	}
}

// addClusterEvent parses "master ADDRESS" and "in-sync", and reports whether the event is one of them.
func addClusterEvent(h *history.History, at time.Duration, words []string) bool {
	switch words[1] {
	case "master":
		h.Masters = append(h.Masters, history.Master{At: at, Broker: "a", Addr: words[2]})
	case "in-sync":
		h.InSync = append(h.InSync, at)
	default:
		return false
	}
	return true
}

// verify starts with the master x. The clients "java" and "proxied" have the intervals of the official ones.
func verify(t *testing.T, settings history.Settings, s history.Subscription, events string) (got Kind, counts Counts) {
	const interval = 30 * time.Second
	h := parse(t, settings, s, "0 master x; "+events)
	h.Describe("java", history.Client{Timeout: 3 * time.Second, RouteRefresh: interval, Heartbeat: interval, PollTimeout: interval})
	h.Describe("quick", history.Client{Timeout: time.Second})
	h.Describe("proxied", history.Client{Timeout: 3 * time.Second, RouteRefresh: interval, GRPC: true, Path: history.ViaProxy})
	violations, counts := Verify(h)
	for _, v := range violations {
		got += v.Kind
	}
	return got, counts
}

var threeElected = history.Settings{Mode: history.Elected, SpareReplica: true}

func TestSendsMayFailOnlyUntilTheDeadline(t *testing.T) {
	var (
		twoElected = history.Settings{Mode: history.Elected}
		controlled = history.Settings{Mode: history.Controller, SpareReplica: true}
		async      = history.Settings{Mode: history.AsyncPair, SpareReplica: true}
		pair       = history.Settings{Mode: history.SyncPair, NameServers: 2}
		single     = history.Settings{Mode: history.Single, NameServers: 1}
	)
	const failover = "100 !kill for=60 at=x; 102 master y"
	const cached = "50 send k by=proxied; 51 consume k; "
	for _, tc := range []struct {
		name         string
		settings     history.Settings
		faults, send string
		deadline     int // 100 for none
	}{
		{"failover", threeElected, failover, "at=y", 105},
		{"no successor", threeElected, "100 !pause for=60 at=x", "at=x by=java", 105},
		{"outdated route", threeElected, failover, "at=x by=java", 135},
		{"current route", threeElected, failover, "at=y by=java", 105},
		{"the former master relays", threeElected, "100 !kill for=1 at=x; 102 master y", "at=x by=java", 111},
		{"through a Proxy", threeElected, failover, "by=proxied", 105},
		{"partition", threeElected, "100 !network total for=60", "at=x", 105},
		{"partial partition", threeElected, "100 !network for=60", "at=x", 165},
		{"blocked HA port", threeElected, "100 !network ha for=60", "at=x", 115},
		{"briefly blocked HA port", threeElected, "100 !network ha for=2", "at=x", 107},
		{"full disk", threeElected, "100 !disk-fault full for=60", "at=x workload=canary", 110},
		{"no spare replica", twoElected, failover, "at=y", 165},
		{"two replicas", threeElected, failover + "; 104 !kill role=follower", "at=y", 175},
		{"before the rejoin", threeElected, "90 !stop role=follower; " + failover, "at=y", 175},
		{"after the rejoin", threeElected, "90 !stop role=follower; 99 in-sync; " + failover, "at=y", 105},
		{"crash under a controller", controlled, failover, "at=y", 105},
		{"silence under a controller", controlled, "100 !pause for=60", "at=x", 115},
		{"fixed master", async, "100 !kill for=20", "at=x", 125},
		{"synchronous slave", pair, "100 !kill role=slave for=20", "at=x", 125},
		{"a master waits for its slave", pair, "99 !kill role=slave for=90; 100 !power-loss for=1", "at=x", 204},
		{"own Proxy", pair, "100 !kill role=proxy for=20", "by=proxied", 125},
		{"asynchronous slave", async, "100 !kill role=slave for=20", "at=x", 100},
		{"other replica group", pair, "100 !kill broker=b for=20", "at=x", 100},
		{"unused Proxy", pair, "100 !kill role=proxy for=20", "at=x", 100},
		{"NameServer", pair, "100 !kill role=namesrv for=20", "by=proxied", 100},
		{"the only NameServer", single, cached + "100 !kill role=namesrv for=20", "by=proxied", 100},
		{"a Proxy without the route", single, cached + "60 !kill role=proxy; 100 !kill role=namesrv for=20", "by=proxied", 130},
		{"controller", controlled, "100 !kill role=controller for=20", "at=x", 100},
		{"clock", pair, "100 !clock-step", "at=x", 100},
		{"electMaster", threeElected, "100 !switch; 100.2 master y", "at=x by=java", 100},
		{"electMaster with a short timeout", threeElected, "100 !switch; 100.2 master y", "at=x by=quick", 103},
		{"failover with a short timeout", threeElected, "100 !kill for=60 at=x; 104 master y", "at=y by=quick", 105},
	} {
		failAt := func(second int) Kind {
			got, _ := verify(t, tc.settings, history.Subscription{}, fmt.Sprintf("%s; %d.5 send m outcome=failed %s", tc.faults, second, tc.send))
			return got
		}
		require.Equal(t, Unavailable, failAt(tc.deadline), tc.name)
		if tc.deadline > 100 {
			require.Empty(t, failAt(tc.deadline-1), tc.name)
		}
	}
}

func TestDeliveriesMayBeLateOnlyUntilTheDeadline(t *testing.T) {
	acting := history.Settings{Mode: history.ActingMaster, RemoteEscape: true}
	strict := history.Settings{Mode: history.SyncPair, StrictConfirm: true}
	strictAsync := history.Settings{Mode: history.AsyncPair, StrictConfirm: true, SpareReplica: true}
	for _, tc := range []struct {
		settings         history.Settings
		events, consumer string
		deadline         int
	}{
		{threeElected, "99 send m; 100 !kill for=200", "", 110},
		{threeElected, "99 send m; 100 !kill for=200", "by=java", 170},
		{threeElected, "99 send m; 100 !kill for=200 broker=b", "by=java", 104},
		{threeElected, "99 send m; 100 !switch", "by=java", 104},
		{threeElected, "90 send m class=transactional; 99 commit m; 99 end-transaction m", "", 104},
		{strict, "90 send m class=scheduled due=105; 100 !kill role=slave for=60", "", 170},
		{strictAsync, "90 send m class=scheduled due=105; 100 !kill role=slave for=60", "", 110},
		{acting, "90 send m class=scheduled due=105 workload=canary; 100 !kill for=200", "broker=b", 120},
		{acting, "99 send m; 100 !kill for=200 broker=b", "", 104},
	} {
		for second, want := range map[int]Kind{tc.deadline - 1: "", tc.deadline + 1: Late} {
			events := fmt.Sprintf("%s; %d consume m %s", tc.events, second, tc.consumer)
			got, _ := verify(t, tc.settings, history.Subscription{Prompt: true}, events)
			require.Equal(t, want, got, events)
		}
	}
}

func TestUnrelatedFaultsExcuseNothing(t *testing.T) {
	var (
		single = history.Settings{Mode: history.Single}
		acting = history.Settings{Mode: history.ActingMaster}
		skewed = history.Settings{Mode: history.Elected, ClockSkew: 10 * time.Second}
	)
	const (
		committed = "21 send m; 22 consume m; 23 commit-offset g offset=1; "
		scheduled = "21 send m class=scheduled due=29; "
	)
	for _, tc := range []struct {
		settings history.Settings
		events   string
		want     Kind
	}{
		{threeElected, committed + "24 !kill; 25 master y; 26 consume m", ""},
		{threeElected, committed + "24 !kill role=namesrv; 26 consume m", Duplicate},
		{threeElected, committed + "24 !kill role=proxy; 26 consume m", Duplicate},
		{threeElected, committed + "24 !pause role=follower; 26 consume m", Duplicate},
		{threeElected, committed + "24 !clock-step; 26 consume m", Duplicate},
		{threeElected, committed + "24 !switch; 25 master y; 26 consume m", Duplicate},
		{threeElected, "10 !kill for=60; 12 master y; " + committed + "26 consume m", Duplicate},
		{acting, committed + "24 !kill; 26 consume m", ""},
		{acting, committed + "24 !kill broker=b; 26 consume m", Duplicate},
		{skewed, scheduled + "23 recall m; 29 consume m", Recalled},
		{skewed, scheduled + "22 master y; 23 recall m; 29 consume m", ""},
		{single, "1 send m class=proxied broker=; 2 !power-loss holds=m", ""},
		{single, "1 send m class=proxied broker=; 2 !power-loss holds=n", Lost},
		{single, "1 send m; 2 !power-loss unreported; 9 send n; 9 consume n; 60 !power-loss", Unreported},
	} {
		got, _ := verify(t, tc.settings, history.Subscription{}, tc.events)
		require.Equal(t, tc.want, got, tc.events)
	}
}

func TestOnlyOverlappingMembersMayRepeatCommittedMessages(t *testing.T) {
	for seek, want := range map[string]Kind{"2.5": "", "4": Duplicate} {
		events := "1 send m; 2 consume m by=p; 3 commit-offset g offset=1 by=p; " + seek + " seek g by=q; 5 consume m by=q"
		got, _ := verify(t, threeElected, history.Subscription{Shared: true}, events)
		require.Equal(t, want, got, events)
	}
}

func TestAMemberThatHasJustTakenAQueueCommitsWithItsPulls(t *testing.T) {
	for seek, want := range map[string]Kind{"8": "", "2": Duplicate} {
		events := "1 send m; " + seek + " seek g by=q; 9 consume m by=p; 10 commit-offset g offset=1 by=p; 12 seek g by=q; 13 consume m by=q"
		got, _ := verify(t, threeElected, history.Subscription{Shared: true}, events)
		require.Equal(t, want, got, events)
	}
}

func TestDrainedGroupHasNoPendingMessage(t *testing.T) {
	for events, want := range map[string]Kind{
		"1 send m; 2 consume m; 3 drained a":                   "",
		"1 send m; 2 drained a; 3 consume m":                   NotDrained,
		"1 send m broker=b; 2 drained a; 3 consume m broker=b": "",
	} {
		got, _ := verify(t, threeElected, history.Subscription{}, events)
		require.Equal(t, want, got, events)
	}
}

func TestChecksThatHardlyApplyAreReported(t *testing.T) {
	_, counts := verify(t, threeElected, history.Subscription{}, "1 send k; 10 !kill; 11 send l; 20 send m; 21 send n workload=canary")
	require.Contains(t, counts.String(), "had to succeed: 1 of 2 (50%)")
	require.Len(t, counts.Rare(), len(minimums))
	counts.Add(Counts{Checks: minimums})
	require.Empty(t, counts.Rare())
	counts.Sends = 3*counts.Checks[checkedSend] + 1
	require.Equal(t, []string{"less than a third of the sends had to succeed"}, counts.Rare())
}

func TestTheManualPrintsTheDeadlinesAndExceptions(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/replication.md")
	require.NoError(t, err)
	rows := func(header string) []string {
		_, table, _ := strings.Cut(string(text), header)
		table, _, _ = strings.Cut(table, "\n\n")
		return strings.Split(table, "\n")[2:]
	}
	times := rows("| Sends resume |")
	require.Len(t, times, len(deadlines))
	for i, row := range deadlines {
		want := map[origin]string{
			noOutage:   "No send fails",
			faultStart: fmt.Sprint(row.seconds, " s after the failure"),
			faultEnd:   fmt.Sprint(row.seconds, " s after the repair"),
		}
		require.Regexp(t, "^. `"+row.name+"` .* "+want[row.from]+" .$", times[i])
	}
	cases := rows("| What can happen |")
	require.Len(t, cases, len(exceptions))
	for i, e := range exceptions {
		require.Contains(t, cases[i], "| `"+string(e)+"` |")
	}
}
