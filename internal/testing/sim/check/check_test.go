// SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/history"
)

// parse builds a history from events of the form "SECONDS KIND [SUBJECT] [KEY=VALUE...]", separated by semicolons.
// KIND is an operation, or "!" and a fault that lasts a second. "consume" is a delivery, an ack and a stored copy.
// Brokers report power losses, promotions and recalls, unless the event has the word "unreported".
func parse(t *testing.T, settings history.Settings, s history.Subscription, events string) *history.History {
	s.Group, s.Topic = "g", "t"
	h := &history.History{Settings: settings, Subscriptions: []history.Subscription{s}}
	seconds := func(text string) time.Duration {
		d, err := time.ParseDuration(cmp.Or(text, "0") + "s")
		require.NoError(t, err)
		return d
	}
	epoch := time.Unix(1e9, 0)
	for event := range strings.SplitSeq(events, ";") {
		words, f := strings.Fields(event), map[string]string{}
		for _, word := range words {
			key, value, _ := strings.Cut(word, "=")
			f[key] = value
		}
		at := seconds(words[0])
		if effect, ok := strings.CutPrefix(words[1], "!"); ok {
			h.Faults = append(h.Faults, history.Fault{Effect: history.Effect(effect), Broker: cmp.Or(f["broker"], "a"), Slave: f["role"] == "slave",
				Start: at, End: at + seconds(cmp.Or(f["for"], "1"))})
			describeHost(&h.Faults[len(h.Faults)-1], f)
			if _, silent := f["unreported"]; !silent && (effect == "power-loss" || effect == "promotion") {
				h.Discards = append(h.Discards, history.Discard{At: at + time.Second, Broker: cmp.Or(f["broker"], "a"), Cause: "possible-loss"})
			}
			continue
		}
		if addClusterEvent(h, at, words) {
			continue
		}
		op := history.Op{Subject: words[2], Start: at, End: at + seconds(f["for"]), Wall: epoch.Add(at), Group: "g", Client: f["by"], Value: f["value"], Detail: f["at"],
			Outcome: history.Outcome(cmp.Or(f["outcome"], "ok")), Class: history.Class(f["class"]), Lease: seconds(f["lease"]),
			Queue: history.Queue{Broker: "a", Topic: cmp.Or(f["topic"], "t")}, Offset: int64(seconds(f["offset"]).Seconds()), Receipt: int(seconds(f["receipt"]).Seconds())}
		if _, silent := f["unreported"]; !silent && words[1] == "recall" {
			h.Discards = append(h.Discards, history.Discard{At: at, Broker: "a", Topic: "t", Cause: "recalled"})
		}
		op.Workload, op.Key = f["workload"], f["key"]
		_, op.Resent = f["resent"]
		if broker, ok := f["broker"]; ok {
			op.Queue.Broker = broker
		}
		if f["due"] != "" {
			op.Due = epoch.Add(seconds(f["due"]))
		}
		for kind := range strings.FieldsSeq(strings.Replace(words[1], "consume", "deliver ack stored", 1)) {
			op.Kind = history.Kind(kind)
			h.Add(op)
		}
	}
	return h
}

func TestHistoriesAreJudgedByTheTable(t *testing.T) {
	var (
		single  = history.Settings{Mode: history.Single}
		flushed = history.Settings{Mode: history.Single, SyncFlush: true}
		async   = history.Settings{Mode: history.AsyncPair}
		pair    = history.Settings{Mode: history.SyncPair}
		elected = history.Settings{Mode: history.Elected}
		skewed  = history.Settings{Mode: history.Elected, ClockSkew: 2 * time.Second}
		acting  = history.Settings{Mode: history.ActingMaster}
		noKeys  = history.Settings{Mode: history.SyncPair, Defaults: true}
		latest  = history.Subscription{Since: 2 * time.Second}
		pull    = history.Subscription{}
		pop     = history.Subscription{Pop: true}
		ordered = history.Subscription{Pop: true, Ordered: true}
	)
	const (
		committed = "1 send m; 2 consume m; 3 commit-offset g offset=1; "
		delayed   = "1 send m class=delayed due=2; 2 consume m; "
		slow      = "1 send m class=transactional; 30 early-rollback m; 40 commit m; "
		held      = "1 send m; 2 deliver m lease=60 by=x; "
		retried   = "0.5 !kill; 1 send m outcome=unknown; 2 deliver m lease=60; 2.5 ack m; "
	)
	for _, tc := range []struct {
		name     string
		settings history.Settings
		group    history.Subscription
		events   string
		want     Kind
	}{
		{"consumed", single, pull, "1 send m; 2 consume m", ""},
		{"unknown send", single, pull, "1 !kill; 1 send m outcome=unknown", ""},
		{"kill loses nothing", single, pull, "1 send m; 2 !kill", Lost},
		{"unflushed", single, pull, "1 send m; 2 !power-loss", ""},
		{"unreported loss", single, pull, "1 send m; 2 !power-loss unreported", Unreported},
		{"report of an earlier loss", single, pull, "1 !power-loss; 5 send m; 6 !power-loss unreported", Unreported},
		{"unreported loss of a retry", async, pull, "1 send m; 2 send-back m; 3 !promotion unreported; 9 stored m", Unreported},
		{"retry in a power loss", single, pull, "1 send m; 2 send-back m; 3 !power-loss; 9 stored m", Skipped},
		{"unreported loss of a start offset", async, latest, "1 !network for=3; 3 send m; 4 !promotion unreported; 9 stored m", Skipped},
		{"unreported recall", single, pull, "1 send m class=scheduled due=9; 2 recall m unreported", Unreported},
		{"flushed", flushed, pull, "1 send m; 2 !power-loss", Lost},
		{"old message", single, pull, "1 send m; 20 !power-loss", Lost},
		{"stalled flush", single, pull, "1 send m; 2 !disk-fault for=18; 20 !power-loss", ""},
		{"later message", single, pull, "1 !power-loss; 1.5 send m", Lost},
		{"other replica group", single, pull, "1 send m; 2 !power-loss broker=b", Lost},
		{"elected", elected, pull, "1 send m; 2 !power-loss", Lost},
		{"slave has it", pair, pull, "1 send m; 2 !power-loss", Lost},
		{"both replicas", pair, pull, "1 send m; 2 !power-loss; 2 !power-loss role=slave", ""},
		{"both replicas without keys", noKeys, pull, "1 send m; 2 !power-loss; 2 !power-loss role=slave", Lost},
		{"library's retry", single, pull, "1 !kill; 1 send m outcome=unknown; 4 send m resent offset=1; 5 consume m; 5 consume m offset=1", ""},
		{"more copies than attempts", single, pull, "1 !kill; 1 send m outcome=failed; 4 send m resent; 5 consume m; 5 consume m offset=1", StoredTwice},
		{"slave unreachable briefly", pair, pull, "1 send m; 2 !power-loss; 2 !network for=15", Lost},
		{"slave unreachable for long", pair, pull, "1 send m; 2 !power-loss; 2 !network for=40", Lost},
		{"forwarded retry", acting, pull, "1 send m; 2 send-back m; 3 !kill for=9; 8 !power-loss broker=b; 20 stored m", Skipped},
		{"retry not forwarded", acting, pull, "1 send m; 2 send-back m; 8 !power-loss broker=b; 20 stored m", Skipped},
		{"start offset", async, latest, "3 send m; 4 !promotion; 9 stored m", Skipped},
		{"start offset during a partition", async, latest, "1 !network for=3; 3 send m; 4 !promotion; 9 stored m", Skipped},
		{"asynchronous promotion", async, pull, "1 send m; 2 !promotion", ""},
		{"synchronous promotion", pair, pull, "1 send m; 2 !promotion", Lost},
		{"skipped after a loss", single, pull, "1 send m; 2 !power-loss; 4 send n; 9 stored n", Skipped},
		{"retry never comes", single, pull, "1 send m; 2 deliver m; 2 send-back m; 9 stored m", Skipped},
		{"before the subscription", single, history.Subscription{Since: 2 * time.Second}, "1 send m; 9 stored m", ""},
		{"not sent", single, pull, "2 consume m", Phantom},
		{"filtered", single, history.Subscription{Tag: "red"}, "1 send m; 2 consume m", Phantom},
		{"rolled back", single, pull, "1 send m class=transactional; 2 consume m", RolledBack},
		{"committed", single, pull, "1 send m class=transactional; 2 commit m", Lost},
		{"commit after a check's rollback", elected, pull, slow + "41 end-transaction m; 42 !power-loss", Lost},
		{"that commit is delivered", elected, pull, slow + "41 end-transaction m; 42 consume m", ""},
		{"that commit is delivered twice", elected, pull, slow + "41 end-transaction m; 42 consume m; 43 !kill; 50 stored m offset=1", StoredTwice},
		{"that commit never arrives", elected, pull, slow + "41 end-transaction m outcome=unknown", ""},
		{"that commit is not flushed", single, pull, slow + "41 end-transaction m; 42 !power-loss", ""},
		{"recalled", elected, pull, "1 send m class=scheduled due=9; 2 recall m; 3 !kill; 9 consume m", Recalled},
		{"unknown recall", elected, pull, "1 send m class=scheduled due=9; 2 recall m outcome=unknown; 9 consume m", ""},
		{"deleted", single, pull, "1 send m class=scheduled due=9; 2 delete-topic t; 9 consume m", Deleted},
		{"slave missed the deletion", async, pull,
			"1 send m; 1.5 consume m; 2 !kill role=slave for=5; 3 delete-topic t; 6 !kill for=9; 9 deliver m at=slave", Deleted},
		{"promotion undoes a deletion", async, pull, "1 send m; 1.5 consume m; 3 delete-topic t; 4 !promotion; 9 deliver m", Deleted},
		{"forwarded scheduled message", acting, pull, "1 send m class=scheduled due=5; 3 !kill for=9; 8 !power-loss broker=b", Lost},
		{"slave saw the deletion", async, pull, "1 send m; 1.5 consume m; 3 delete-topic t; 6 !kill for=9; 9 deliver m at=slave", Deleted},
		{"early", elected, pull, "1 send m class=scheduled due=9; 8 consume m", Early},
		{"within the skew", skewed, pull, "1 send m class=scheduled due=9; 8 consume m", ""},
		{"late", single, history.Subscription{Prompt: true}, "1 send m; 9 consume m", Late},
		{"order", single, ordered, "1 send m; 2 send n offset=1; 3 consume n offset=1; 4 consume m", Order},
		{"ordered pop released", elected, ordered, held + "20 !kill; 25 deliver m lease=60 by=y receipt=1; 26 ack m receipt=1; 27 stored m", Exclusion},
		{"invisible", single, pop, held + "3 !kill; 9 consume m receipt=1", Exclusion},
		{"timed out", single, pop, held + "62 consume m receipt=1", ""},
		{"shortened", single, pop, held + "3 extend m lease=1; 4 consume m receipt=1", ""},
		{"acknowledged", single, pop, held + "3 ack m; 62 consume m receipt=1", Duplicate},
		{"pop before the send's retry", elected, pop, retried + "3 !power-loss; 9 consume m receipt=1; 30 send m", ""},
		{"kill before the send's retry", single, pop, retried + "3 !kill; 9 consume m receipt=1; 30 send m", Duplicate},
		{"late ack", single, pop, held + "62 ack m; 63 consume m receipt=1", ""},
		{"lock", elected, pull, "1 lock q by=x lease=30; 20 !kill; 25 lock q by=y", Exclusion},
		{"lock from before idle days", elected, pull, "1 lock q by=x lease=30; 19 !idle; 20 !kill; 25 lock q by=y", ""},
		{"idle days without a crash", elected, pull, "1 lock q by=x lease=30; 19 !idle; 20 !pause; 25 lock q by=y", Exclusion},
		{"lock renewed after idle days", elected, pull, "1 lock q by=x lease=30; 2 !idle; 3 lock q by=x lease=30; 20 !kill; 25 lock q by=y", Exclusion},
		{"unlocked", elected, pull, "1 lock q by=x lease=30; 2 unlock q by=x; 3 lock q by=y", ""},
		{"offset reused", elected, pull, "1 send m; 2 consume m; 3 !power-loss; 5 send n; 6 consume n", OffsetReused},
		{"flushed offset reused", flushed, pull, "1 send m; 2 consume m; 3 !power-loss; 5 send n; 6 consume n", OffsetReused},
		{"unflushed offset reused", single, pull, "1 send m; 2 consume m; 3 !power-loss; 5 send n; 6 consume n", ""},
		{"recent commit", single, pull, committed + "4 !kill; 6 consume m", ""},
		{"old commit", single, pull, committed + "20 !kill; 22 consume m", Duplicate},
		{"clean stop", single, pull, committed + "4 !stop; 6 consume m", Duplicate},
		{"handover", elected, pull, committed + "6 !stop; 8 consume m", Duplicate},
		{"old delay offset", single, pull, delayed + "30 !kill; 32 consume m offset=1", StoredTwice},
		{"one fault, two duplicates", single, pull, delayed + "3 !kill; 5 consume m offset=1; 6 consume m offset=2", StoredTwice},
		{"two faults, and the copies are read in another order", single, pull,
			"1 send m class=delayed due=2; 2 deliver m; 2 ack m; 3 !kill; 20 consume m offset=1; 21 !kill; 23 deliver m offset=2; " +
				"30 stored m; 31 stored m offset=2", ""},
		{"scheduled twice", elected, pull, "1 send m class=scheduled due=2; 2 consume m; 3 !kill; 5 consume m offset=1", StoredTwice},
		{"reset", single, pull, committed + "4 reset-offset g; 5 consume m", ""},
		{"reset undone", elected, pull, committed + "4 reset-offset g; 5 !kill; 9 stored m", ResetUndone},
		{"admin change undone", elected, pull, "1 set k value=1; 2 set k; 3 !kill; 9 get k value=1", AdminUndone},
		{"unknown admin change", elected, pull, "1 set k value=1; 2 set k outcome=unknown; 9 get k value=1", ""},
		{"no recovery", elected, pull, "1 send m; 2 probe a outcome=failed", Unavailable},
		{"slow recovery", elected, pull, "2 probe a for=90", Unavailable},
		{"rejected without a fault", elected, pull, "1 send m outcome=failed", Unavailable},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := parse(t, tc.settings, tc.group, tc.events)
			var got Kind
			for _, v := range History(h) {
				got += v.Kind
			}
			require.Equal(t, tc.want, got, h.Timeline(""))
		})
	}
}
