// SPDX-License-Identifier: Apache-2.0

// rows_test.go: runs the rows, compares the responses, and records each request code's weakest similarity for
// docs/internals/testing/conformance.md.

package wire

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"rocketd/conformance/report"
)

var families = slices.Concat(accountRows, sendRows, replyRows, pullRows, offsetRows, offsetAdminRows, assignmentRows, clientRows, groupRows, adminRows, routeRows, registerRows, recallRows, replicaRows, popRows)

// verdict is the result for a request code: the weakest allowance that any of its rows has needed so far.
type verdict struct {
	weakest Allowance
	failed  bool
}

func TestRows(t *testing.T) {
	verdicts := map[*family]*verdict{}
	each(t, func(t *testing.T, p *pair) {
		deleteUsers(p)
		for _, f := range families {
			t.Run(f.String(), func(t *testing.T) { f.runFor(t, p, verdicts) })
			// All families together can take longer than the servers' heartbeat and idle timeouts of 120 s.
			p.close()
		}
	})
	recordResults(t, verdicts)
	if len(verdicts) == len(families) && !t.Failed() {
		requireRulesUsed(t, append(families, &family{allow: everyRule}))
	}
}

// runFor runs the family's rows as a test.
func (f *family) runFor(t *testing.T, p *pair, verdicts map[*family]*verdict) {
	if f.json && p.form != JSON {
		return
	}
	if verdicts[f] == nil {
		verdicts[f] = &verdict{}
	}
	f.run(p.with(t), verdicts[f])
}

// recordResults records the verdicts for docs/internals/testing/conformance.md.
func recordResults(t *testing.T, verdicts map[*family]*verdict) {
	for f, v := range verdicts {
		entry := report.Entry{Table: report.Codes, Row: report.CodeRow(f.code), Column: string(f.to), Verdict: v.weakest.Similarity.String(), Ledger: v.weakest.Ledger}
		if v.failed {
			entry.Verdict = report.Failed
		}
		report.Add(t, entry)
	}
}

// requireRulesUsed fails for rules that no row needed, because such a rule should be removed.
func requireRulesUsed(t *testing.T, families []*family) {
	for _, f := range families {
		for _, r := range f.allow {
			if !r.used && !r.rocketdOnly {
				t.Errorf("%v: no row needs the rule for %q (ledger entry %s)", f, r.rows, r.Ledger)
			}
		}
	}
}

func (f *family) run(p *pair, v *verdict) {
	n := newNames()
	if f.prepare != nil {
		f.prepare(p, n)
	}
	for _, r := range f.all() {
		if f.each != nil {
			f.each(p, n)
		}
		switch weakest := f.check(p, n, &r, v); {
		case weakest == Differs && f.after != nil && f.prepare != nil:
			n = newNames() // the two servers' states have diverged, so start over with new names
			f.prepare(p, n)
		case weakest != Differs && !r.unprobed && !r.shared:
			f.probe(p, n, &r, v)
		}
	}
	v.failed = v.failed || p.t.Failed()
}

// probe compares the server state after a row, using the family's probes.
func (f *family) probe(p *pair, n *names, r *row, v *verdict) {
	timeout := asyncTimeout
	if p.t.Failed() {
		timeout = 0 // the states may have diverged permanently, so do not wait
	}
	rules := slices.DeleteFunc(f.rules(r.name), func(r *rule) bool { return r.Similarity == Differs })
	for _, probe := range f.after {
		q := family{code: probe.code, to: probe.to, own: f.own, allow: f.allow}
		q.compare(p, n, r.name+", then "+q.String(), rules, n.requests(q.code, pairs(probe.fields), probe.body), timeout, v)
	}
}

// check runs one row and returns the weakest similarity that it needed.
func (f *family) check(p *pair, n *names, r *row, v *verdict) Similarity {
	rules, timeout := f.rules(r.name), time.Duration(0)
	if at := slices.IndexFunc(rules, func(r *rule) bool { return r.rocketdOnly }); at >= 0 {
		f.checkRocketdOnly(p, n, r, rules[at])
		return Differs
	}
	if r.async {
		timeout = asyncTimeout
	}
	scoped := *f
	if r.shared {
		scoped.varies = cmp.Or(f.varies, never) + `|^ext\.queueOffset$`
	}
	return scoped.compare(p, n, r.name, rules, f.request(r, n), timeout, v)
}

// checkRocketdOnly sends the row's request only to rocketd and checks the response code.
func (f *family) checkRocketdOnly(p *pair, n *names, r *row, allowed *rule) {
	resp := p.sides[f.to][rocketd].Call(f.request(r, n)[rocketd], p.form, responseTimeout)
	if resp.Response == nil || resp.Response.Code != allowed.wantCode {
		p.t.Errorf("%s: want code %d (ledger entry %s), got %s", r.name, allowed.wantCode, allowed.Ledger, resp.describe())
	}
}

// asyncTimeout limits the wait for work that Java does asynchronously.
const asyncTimeout = 5 * time.Second

// compare sends the requests to both sides and compares the responses. It retries while they differ, until timeout.
func (f *family) compare(p *pair, n *names, name string, rules []*rule, requests [2]Request, timeout time.Duration, v *verdict) Similarity {
	allowed := make([]Allowance, len(rules), len(rules)+1)
	for i, r := range rules {
		allowed[i] = r.Allowance
	}
	var responses [2]Exchange
	var rest []Difference
	var used []Allowance
	wait := responseTimeout + time.Duration(len(requests[java].Body)>>20)*5*time.Second // Java needs seconds of CPU time for the largest bodies
	for deadline := time.Now().Add(timeout); ; time.Sleep(time.Millisecond) {
		responses = p.call(f.to, requests, wait)
		may := allowed
		if responses[java].threw() {
			may = append(may, Allowance{SameCode, "panic-text", ""})
		}
		rest, used = Judge(Compare(responses[java], responses[rocketd], f.scope(n)), may)
		if len(rest) == 0 || time.Now().After(deadline) {
			break
		}
	}
	for _, d := range rest {
		p.t.Errorf("%s: %v", name, d)
	}
	if len(rest) > 0 {
		p.t.Logf("%s: Java: %s, rocketd: %s", name, responses[java].describe(), responses[rocketd].describe())
	}
	return f.recordUsedRules(p, name, rules, used, responses, v)
}

// recordUsedRules marks the rules that were needed, and checks that rocketd returned the code that a Differs rule
// names.
func (f *family) recordUsedRules(p *pair, name string, rules []*rule, used []Allowance, responses [2]Exchange, v *verdict) (weakest Similarity) {
	for _, a := range used {
		for _, r := range rules {
			if r.Allowance != a {
				continue
			}
			r.used = true
			if code := responses[rocketd].code(); a.Similarity == Differs && code != r.wantCode {
				p.t.Errorf("%s: ledger entry %s expects code %d from rocketd, got %s", name, a.Ledger, r.wantCode, responses[rocketd].describe())
			}
		}
		weakest = max(weakest, a.Similarity)
		if a.Similarity > v.weakest.Similarity {
			v.weakest = a
		}
	}
	return weakest
}
