// SPDX-License-Identifier: Apache-2.0

// alerts.go: compares the findings of successive snapshots, and calls the webhook when one begins or ends. The state is in
// memory only, so after a restart every open finding begins again.

package console

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/monitoring/webhook"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	fireAfter    = 30 * time.Second // how long a problem must last before its alert fires
	resolveAfter = 2 * time.Minute  // how long a problem must be absent before its alert is resolved
	// An alert that fires again within flapWindow is flapping, and resolves only after being absent for that long.
	flapWindow = 30 * time.Minute
	// The end of a problem is no longer news after maxResolvedAge, so a dropped alert about it is not sent again.
	maxResolvedAge = 6 * time.Hour
	maxAlerts      = 10_000 // limit on open and recently resolved alerts; further ones are postponed
)

// alert is the state of a finding that has been reported.
type alert struct {
	webhook.Alert              // the alert as it was last sent to the webhook
	level         doctor.Level // the highest severity reported so far; OK if the webhook has dropped the alert
	isGroup       bool
	flapping      bool
	absentSince   time.Time
	resolvedAt    time.Time
}

// alerter turns the doctor's findings into webhook alerts. Only the polling goroutine uses it.
type alerter struct {
	offer    func(webhook.Alert) bool
	dropped  func() []string // returns the IDs of the alerts that the webhook did not deliver
	language i18n.Language
	log      zerolog.Logger
	alerts   map[string]*alert // open and recently resolved alerts, keyed by finding ID
	waiting  int               // number of alerts that did not fit into the webhook's queue
}

func newAlerter(offer func(webhook.Alert) bool, language i18n.Language, log zerolog.Logger) *alerter {
	return &alerter{offer: offer, dropped: func() []string { return nil }, language: language, log: log, alerts: map[string]*alert{}}
}

// observe queues the alerts for a new snapshot. Those that do not fit into the queue are tried again with the next one.
func (a *alerter) observe(s *doctor.Snapshot) {
	waited := a.waiting > 0
	a.waiting = 0
	for _, id := range a.dropped() { // fire or resolve these again
		if known := a.alerts[id]; known != nil && (known.resolvedAt.IsZero() || s.At.Sub(known.absentSince) < maxResolvedAge) {
			known.level, known.resolvedAt = doctor.OK, time.Time{}
		}
	}
	present := make(map[string]bool, len(s.Findings))
	for _, equal := range doctor.GroupEqual(s.Findings) {
		for i := range equal {
			present[equal[i].ID] = true
			a.fire(s, &equal[i], equal[0].ID)
		}
	}
	for _, d := range s.Dismissed {
		if !present[d.ID] { // a dismissed finding is reported again if it becomes more severe
			delete(a.alerts, d.ID)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(a.alerts)) {
		if !present[id] {
			a.resolve(s, a.alerts[id])
		}
	}
	if a.waiting > 0 && !waited {
		a.log.Warn().Int("alerts", a.waiting).Msg("the console has too many alerts for the webhook; the remaining alerts will be sent later")
	}
}

func (a *alerter) fire(s *doctor.Snapshot, f *doctor.Finding, group string) {
	known := a.alerts[f.ID]
	open := known != nil && known.resolvedAt.IsZero()
	if open {
		known.absentSince = time.Time{}
	}
	if open && f.Level <= known.level || !open && s.At.Sub(f.Since) < fireAfter {
		return
	}
	if known == nil && len(a.alerts) >= maxAlerts || a.waiting > 0 {
		a.waiting++
		return
	}
	translate := a.language.Text
	next := &alert{level: f.Level, isGroup: f.Group != nil, flapping: known != nil && (!open || known.flapping),
		Status: webhook.Firing, ID: f.ID, Type: f.Kind, Severity: strings.ToLower(i18n.English.Text(f.Level.Label())), Subject: f.Subject,
		Summary: translate(f.What), Evidence: translate(f.Evidence), Advice: translate(f.Remedy), StartsAt: f.Since.Truncate(time.Second),
		URL: f.Page, Group: group, Name: translate(strings.TrimPrefix(f.ID, f.Kind+"/"))}
	if open {
		next.StartsAt = known.StartsAt
	}
	next.Text = a.headline(f.Level.Label(), next) + "\n" + next.Evidence + "\n→ " + next.Advice
	if a.offer(next.Alert) {
		a.alerts[f.ID] = next
	} else {
		a.waiting++
	}
}

func (a *alerter) headline(status i18n.Phrase, of *alert) string {
	return "[" + a.language.Text(status) + "] " + a.language.Text(of.Subject) + ": " + of.Summary
}

func (a *alerter) resolve(s *doctor.Snapshot, known *alert) {
	absentFor := resolveAfter
	if known.flapping {
		absentFor = flapWindow
	}
	switch {
	case !known.resolvedAt.IsZero():
		if s.At.Sub(known.resolvedAt) > flapWindow {
			delete(a.alerts, known.ID)
		}
	case known.isHidden(s):
		known.absentSince = time.Time{}
	case known.absentSince.IsZero():
		known.absentSince = s.At
	case s.At.Sub(known.absentSince) >= absentFor:
		ended := known.Alert
		ended.Status, ended.EndsAt, ended.Group = webhook.Resolved, known.absentSince.Truncate(time.Second), known.Type
		ended.Text = a.headline(i18n.T("Resolved"), known) + "\n" + a.language.Text(i18n.T("It lasted {1}.", ended.EndsAt.Sub(ended.StartsAt)))
		if a.offer(ended) {
			known.resolvedAt = s.At
		} else {
			a.waiting++
		}
	}
}

// isHidden reports whether the finding may be absent only because a server does not respond.
func (a *alert) isHidden(s *doctor.Snapshot) bool {
	if s.NamesErr != nil {
		return true
	}
	if g := s.Group(a.Subject); a.isGroup && g != nil {
		return len(g.Silent) > 0 || g.Unasked
	}
	// the finding is itself about an unreachable server
	if a.Type == "broker-unavailable" || a.Type == "all-nameservers-down" || strings.HasPrefix(a.Type, "names") {
		return false
	}
	// users-differ, topics-differ and groups-differ depend on several masters
	aboutBroker := !a.isGroup && s.Serving(a.Subject) != nil && !slices.Contains([]string{"users-differ", "topics-differ", "groups-differ"}, a.Type)
	return slices.ContainsFunc(s.Brokers, func(b *doctor.Broker) bool {
		return b.Err != nil && (aboutBroker && b.Name == a.Subject || !aboutBroker && s.Serving(b.Name) == b)
	})
}
