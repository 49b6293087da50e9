// SPDX-License-Identifier: Apache-2.0

// changes.go: the outcomes of executed plans, and the page that lists them.

package console

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	outcomeTTL  = 24 * time.Hour
	maxOutcomes = 256 // of each kind in an outcomeLog
)

// outcome is the result of an executed plan.
type outcome struct {
	page
	result      any
	failed      bool     // the change failed, completely or in part
	unconfirmed bool     // a message was stored, but its flush or replication timed out
	details     string   // additional details for the audit log
	run         *deadRun // set if the change continues in the background

	id, user string
	at       time.Time
}

// outcomeLog holds the recent outcomes of all users. Those with an Undo have their own limit, so that test messages and
// other changes do not evict them.
type outcomeLog struct{ undoable, others hashedCache[*outcome] }

func newOutcomeLog(clock clockwork.Clock) outcomeLog {
	return outcomeLog{newHashedCache[*outcome](clock, outcomeTTL, maxOutcomes), newHashedCache[*outcome](clock, outcomeTTL, maxOutcomes)}
}

func (l outcomeLog) add(o *outcome) {
	if slices.ContainsFunc(o.Actions, func(c cell) bool { return c.Plan != nil && !c.Plan.Has("edit") }) {
		l.undoable.put(o.id, o)
	} else {
		l.others.put(o.id, o)
	}
}

// get returns an outcome of the user, or nil. Those of other users may concern data that is hidden from this one.
func (l outcomeLog) get(id, user string) *outcome {
	if o := cmp.Or(l.undoable.get(id), l.others.get(id)); o != nil && o.user == user {
		return o
	}
	return nil
}

// list returns a user's outcomes, newest first. full means that older ones may have been evicted.
func (l outcomeLog) list(user string) (own []*outcome, full bool) {
	undoable, others := l.undoable.Values(), l.others.Values()
	own = slices.DeleteFunc(slices.Concat(undoable, others), func(o *outcome) bool { return o.user != user })
	slices.SortStableFunc(own, func(a, b *outcome) int { return b.at.Compare(a.at) })
	return own, max(len(undoable), len(others)) == maxOutcomes
}

func (rq *request) changes() (*page, error) {
	if o := rq.outcomes.get(rq.form.Get("id"), rq.viewer.name); o != nil {
		return new(o.current().page), nil
	}
	p := &page{
		Nav: "changes", Title: i18n.T("Changes"),
		Lead: i18n.T("Your changes of the last 24 hours, since this Broker started. Its auth_audit.log records the changes of all users."),
	}
	if rq.form.Has("id") {
		p.status = http.StatusNotFound
		p.notice(doctor.Warning, i18n.T("That change is not listed here."))
	}
	own, full := rq.outcomes.list(rq.viewer.name)
	if full {
		p.notice(doctor.Warning, i18n.T("Older changes may be missing: the console keeps the last {1} that can be undone, and the last {1} others.", maxOutcomes))
	}
	s := section{
		Empty:   i18n.T("You have made no changes yet."),
		Columns: []column{textColumn(i18n.T("Time")), textColumn(i18n.T("Change")), textColumn(i18n.T("Result"))},
	}
	for _, o := range paged(rq, &s, own) {
		s.add(text(o.at), cell{Text: o.Title, Link: pageURL("changes", "id", o.id)}, o.current().Notices[0])
	}
	p.add(s)
	return p, nil
}
