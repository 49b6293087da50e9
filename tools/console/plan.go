// SPDX-License-Identifier: Apache-2.0

// plan.go: every change has two steps. The preview builds a plan and shows it. The confirmation builds the plan again from
// the current state, executes it once if it matches the preview (recheck.go), and writes the audit entry.

package console

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	planTTL = 5 * time.Minute
	// How long a preview and a confirmation wait for a new snapshot. A server that hangs delays every poll, and must not
	// prevent the changes that take it out of service.
	previewWait, confirmationWait = 2 * time.Second, 8 * time.Second
	// acceptField is the checkbox with which a user accepts numbers that exceed the preview.
	acceptField = "accept"
)

// planners maps the form field "change" to the function that builds its plan. Planners do not modify anything.
// Each has a case in conformance/console/confirm_test.go.
var planners = map[string]func(*request) (*plan, error){
	"redrive":  (*request).planRedrive,
	"discard":  (*request).planDiscard,
	"stop":     (*request).planStop,
	"offsets":  (*request).planOffsets,
	"hand":     (*request).planConsumeDirectly,
	"recall":   (*request).planRecall,
	"commit":   (*request).planCommit,
	"rollback": (*request).planRollback,
	"send":     (*request).planSend,
	"writing":  (*request).planWritePerm,

	"dismiss":     (*request).planDismiss,
	"undismiss":   (*request).planUndismiss,
	"testAlert":   (*request).planTestAlert,
	"topic":       (*request).planTopic,
	"deleteTopic": (*request).planDeleteTopic,
	"group":       (*request).planGroup,
	"deleteGroup": (*request).planDeleteGroup,
	"namespace":   (*request).planNamespace,
	"config":      (*request).planBrokerConfig,
	"user":        (*request).planUser,
	"deleteUser":  (*request).planDeleteUser,
	"acl":         (*request).planACL,
	"deleteAcl":   (*request).planDeleteACL,
}

// ChangeKinds returns the kinds of change that the console offers.
func ChangeKinds() []string { return slices.Sorted(maps.Keys(planners)) }

type plan struct {
	page                    // the preview page that the user confirms
	title       i18n.Phrase // imperative summary, shown as the title and on the confirm button
	back        string      // URL of the page to return to
	commands    []string    // equivalent mqadmin commands
	destructive bool        // the confirm button is red
	state       []any       // see dependsOn
	execute     func(rq *request, o *outcome) error
}

// shownPlan is what the console remembers of a preview. It has no execute function, so only a plan that was built at the
// confirmation can run.
type shownPlan struct {
	user       string
	form       url.Values
	digest     [sha256.Size]byte
	pins       map[string]any
	acceptable bool // the preview has the checkbox acceptField
}

// errOutdated is the result of a plan that has changed nothing, because it found another state than its preview showed.
var errOutdated = errors.New("the plan is out of date")

func planForm(change string, hidden url.Values, fields ...field) *form {
	return &form{Post: true, Action: "plan", Hidden: hidden, Fields: fields, Buttons: []button{{i18n.T("Preview"), change}}}
}

func errReadOnly() error {
	return reject(http.StatusForbidden, i18n.T("You have read-only access. Changes require consoleType=ON and the role \"change\"."))
}

func errBadForm() error {
	return reject(http.StatusBadRequest, i18n.T("The form is invalid. Nothing was changed."))
}

func (rq *request) preview() (*page, error) {
	if rq.form = withoutUnedited(rq.form); rq.form.Has("edit") {
		return rq.returnToForm(nil)
	}
	if !rq.mayChange() {
		return rq.returnToForm(errReadOnly())
	}
	defer rq.useSnapshot(rq.newSnapshot(previewWait))()
	p, err := rq.previewPlan(false)
	if err != nil {
		return rq.returnToForm(err)
	}
	return p, nil
}

// buildPlan runs the form's planner. pins is empty for a preview.
func (rq *request) buildPlan(pins map[string]any, stale bool) (p *plan, digest [sha256.Size]byte, err error) {
	planner := planners[rq.form.Get("change")]
	if planner == nil {
		return nil, digest, errBadForm()
	}
	rq.planning = &planning{pins: pins, stale: stale, inTime: rq.searchBudget()}
	if p, err = planner(rq); err == nil {
		digest, err = p.digest()
	}
	return p, digest, err
}

// previewPlan shows the form's plan. moving means that the numbers of its previous preview were exceeded.
func (rq *request) previewPlan(moving bool) (*page, error) {
	pins := map[string]any{}
	p, digest, err := rq.buildPlan(pins, false)
	if err != nil {
		return nil, err
	}
	id, shown := rand.Text(), p.page
	rq.plans.put(id, &shownPlan{user: rq.viewer.name, form: rq.form, digest: digest, pins: pins, acceptable: moving})
	shown.Nav, shown.Title, shown.Lead = "changes", p.title, i18n.T("This is a preview: nothing has been changed. It is valid for {1}.", planTTL)
	shown.Actions = append(shown.Actions, editButtons(rq.form)...)
	confirm := &form{Post: true, Action: "apply", Hidden: values("plan", id), Buttons: []button{{Text: p.title}}, Cancel: p.back, Danger: p.destructive}
	if moving {
		confirm.Grid, confirm.Fields = true, []field{{
			Label: i18n.T("The numbers are changing"), Name: acceptField, Type: "checkboxes",
			Options: []option{{"true", i18n.T("Apply the change even if it affects more messages than shown")}},
		}}
	}
	shown.add(section{Form: confirm})
	if len(p.commands) > 0 {
		shown.add(section{Title: i18n.T("Equivalent mqadmin commands"), Folded: true, Code: i18n.Lines(strings.Join(p.commands, "\n"))})
	}
	return &shown, nil
}

func (rq *request) apply() (*page, error) {
	if !rq.mayChange() {
		return nil, errReadOnly()
	}
	rq.changeMu.Lock()
	defer rq.changeMu.Unlock()
	id := rq.r.PostForm.Get("plan")
	if rq.outcomes.get(id, rq.viewer.name) != nil { // a double click
		return rq.seeOther(pageURL("changes", "id", id))
	}
	shown := rq.plans.get(id)
	if shown == nil || shown.user != rq.viewer.name {
		return nil, reject(http.StatusGone, i18n.T("This preview was already confirmed or has expired. The Changes page lists what was done."))
	}
	began := rq.Clock.Now()
	defer rq.useSnapshot(rq.newSnapshot(confirmationWait))()
	rq.form = shown.form
	stale := rq.cluster.At.Before(began)
	p, digest, err := rq.buildPlan(maps.Clone(shown.pins), stale)
	accepted := shown.acceptable && rq.r.PostForm.Has(acceptField)
	exceeded := rq.planning.exceeded
	if err != nil || digest != shown.digest || (exceeded && !accepted) {
		again := rq.askAgain(exceeded || shown.acceptable)
		if stale {
			again.notice(doctor.Warning, i18n.T("A server responds slowly, so the console could not read the current state. The numbers may be out of date."))
		}
		return again, nil
	}
	rq.plans.remove(id)
	o := &outcome{Nav: "changes", Title: p.title, id: id, user: shown.user, at: rq.Clock.Now()}
	if err = p.execute(rq, o); errors.Is(err, errOutdated) {
		rq.plans.put(id, shown) // the second request of a double click gets the same response
		return rq.askAgain(false), nil
	}
	if exceeded {
		o.notice(doctor.Warning, i18n.T("The change may have affected more messages than its preview showed, which you accepted."))
	}
	rq.record(p, o, err)
	return rq.seeOther(pageURL("changes", "id", id))
}

// askAgain returns a new preview in place of an outdated one, or the reason why the change is no longer possible.
func (rq *request) askAgain(moving bool) *page {
	p, err := rq.previewPlan(moving)
	notice := i18n.T("The state has changed since the preview, so nothing was changed. This is a new preview.")
	if err != nil {
		p, notice = rq.errorPage(err), i18n.T("The state has changed since the preview, so nothing was changed.")
		p.Nav, p.Title = "changes", i18n.T("The change is no longer possible")
		p.Actions = append(editButtons(rq.form), cell{Text: i18n.T("Overview"), Link: "./"})
	}
	if p.status != http.StatusForbidden {
		p.status = http.StatusConflict
	}
	p.Notices = slices.Insert(p.Notices, 0, cell{Level: doctor.Critical, Text: notice})
	return p
}

// record completes the outcome of a plan whose execution returned err, and writes the audit entry.
func (rq *request) record(p *plan, o *outcome, err error) {
	if err != nil {
		o.result, o.failed = reasonOf(err), true
	}
	level, status := doctor.OK, "done"
	if o.run != nil {
		status = "started"
	}
	if o.unconfirmed {
		level = doctor.Warning
		o.notice(level, i18n.T("The Broker stored the messages, but the flush or replication was not confirmed for all of them. If the Broker fails now, send them again."))
	}
	if o.failed {
		level, status, o.Actions = doctor.Critical, "failed", append(o.Actions, editButtons(rq.form)...)
	}
	o.Lead, o.Actions = i18n.T("Executed at {1}", o.at), append(o.Actions, cell{Text: i18n.T("Back"), Link: p.back})
	o.Notices = slices.Insert(o.Notices, 0, cell{Text: o.result, Level: level})
	rq.withUser(rq.audit.Info()).Str("what", i18n.English.Text(p.title)).Str("result", i18n.English.Text(o.result)).Str("details", o.details).Msg(status)
	rq.outcomes.add(o)
	rq.watcher.invalidate()
}

// formatPosition encodes a queue and an offset as a form value.
func formatPosition(mq protocol.MessageQueue, offset int64) string {
	return fmt.Sprintf("%d/%d/%s", offset, mq.QueueID, mq.BrokerName)
}

func parsePosition(topic, position string) (mq protocol.MessageQueue, offset int64, err error) {
	if _, err := fmt.Sscanf(position, "%d/%d/", &offset, &mq.QueueID); err != nil || offset < 0 {
		return mq, 0, errBadForm()
	}
	mq.Topic, mq.BrokerName = topic, strings.SplitN(position, "/", 3)[2]
	return mq, offset, nil
}
