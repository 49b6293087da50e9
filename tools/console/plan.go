// SPDX-License-Identifier: Apache-2.0

// plan.go: every change has two steps. The preview builds and shows a plan with fixed offsets and IDs; the confirmation
// executes that plan once and writes the audit entry.

package console

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const planTTL = 5 * time.Minute

// planners maps the form field "change" to the function that builds its plan. Planners do not modify anything.
var planners = map[string]func(*request) (*plan, error){
	"resend":  (*request).planResend,
	"seen":    (*request).planSeen,
	"offsets": (*request).planOffsets,
	"hand":    (*request).planConsumeDirectly,
	"recall":  (*request).planRecall,
	"send":    (*request).planSend,
	"writing": (*request).planWritePerm,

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

type plan struct {
	page                    // the preview page that the user confirms
	title       i18n.Phrase // imperative summary, shown as the title and on the confirm button
	back        string      // URL of the page to return to
	commands    []string    // equivalent mqadmin commands
	destructive bool        // the confirm button is red
	execute     func(rq *request, o *outcome) error

	user string
	form url.Values
}

// errOutdated means that the cluster has changed since the preview, so the plan was not executed.
var errOutdated = errors.New("the plan is out of date")

// outcome is the result of an executed plan.
type outcome struct {
	page
	result      any
	failed      bool   // the change failed, completely or in part
	unconfirmed bool   // a message was stored, but its flush or replication timed out
	details     string // additional details for the audit log

	id, user string
	at       time.Time
}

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
	if rq.form.Has("edit") {
		return rq.returnToForm(nil)
	}
	p, err := rq.previewPlan()
	if err != nil {
		return rq.returnToForm(err)
	}
	return p, nil
}

func (rq *request) previewPlan() (*page, error) {
	planner := planners[rq.form.Get("change")]
	switch {
	case !rq.mayChange():
		return nil, errReadOnly()
	case planner == nil:
		return nil, errBadForm()
	}
	p, err := planner(rq)
	if err != nil {
		return nil, err
	}
	id, shown := rand.Text(), p.page
	rq.plans.put(id, &plan{title: p.title, back: p.back, execute: p.execute, user: rq.viewer.name, form: rq.form})
	shown.Nav, shown.Title, shown.Lead = "changes", p.title, i18n.T("This is a preview: nothing has been changed. It is valid for {1}.", planTTL)
	shown.Actions = append(shown.Actions, editButtons(rq.form)...)
	shown.add(section{Form: &form{Post: true, Action: "apply", Hidden: values("plan", id), Buttons: []button{{Text: p.title}}, Cancel: p.back, Danger: p.destructive}})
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
	p := rq.plans.get(id)
	if p == nil || p.user != rq.viewer.name {
		return nil, reject(http.StatusGone, i18n.T("This preview was already confirmed or has expired. The Changes page lists what was done."))
	}
	rq.plans.remove(id)
	o := &outcome{Nav: "changes", Title: p.title, id: id, user: p.user, at: rq.Clock.Now()}
	err := p.execute(rq, o)
	if errors.Is(err, errOutdated) {
		rq.form = p.form
		fresh, err := rq.previewPlan()
		if err == nil {
			fresh.status = http.StatusConflict
			fresh.Notices = slices.Insert(fresh.Notices, 0, cell{Level: doctor.Critical, Text: i18n.T("The state has changed since the preview, so nothing was changed. This is a new preview.")})
		}
		return fresh, err
	}
	if err != nil {
		o.result, o.failed = reasonOf(err), true
	}
	level, status := doctor.OK, "done"
	if o.unconfirmed {
		level = doctor.Warning
		o.notice(level, i18n.T("The Broker stored the messages, but the flush or replication was not confirmed for all of them. If the Broker fails now, send them again."))
	}
	if o.failed {
		level, status, o.Actions = doctor.Critical, "failed", append(o.Actions, editButtons(p.form)...)
	}
	o.Lead, o.Actions = i18n.T("Executed at {1}", o.at), append(o.Actions, cell{Text: i18n.T("Back"), Link: p.back})
	o.Notices = slices.Insert(o.Notices, 0, cell{Text: o.result, Level: level})
	rq.withUser(rq.audit.Info()).Str("what", i18n.English.Text(p.title)).Str("result", i18n.English.Text(o.result)).Str("details", o.details).Msg(status)
	rq.outcomes.put(id, o)
	rq.watcher.invalidate()
	return rq.seeOther(pageURL("changes", "id", id))
}

// changes lists recent changes. It shows only the user's own, because others may concern data hidden from this user.
func (rq *request) changes() (*page, error) {
	if o := rq.outcomes.get(rq.form.Get("id")); o != nil && o.user == rq.viewer.name {
		return new(o.page), nil
	}
	s := section{Empty: i18n.T("You have made no changes yet."), Columns: []column{textColumn(i18n.T("Time")), textColumn(i18n.T("Change")), textColumn(i18n.T("Result"))}}
	for _, o := range rq.outcomes.Values() {
		if o.user == rq.viewer.name {
			s.add(text(o.at), cell{Text: o.Title, Link: pageURL("changes", "id", o.id)}, o.Notices[0])
		}
	}
	return &page{Nav: "changes", Title: i18n.T("Changes"), Lead: i18n.T("Your recent changes. The Broker's auth_audit.log records the changes of all users."), Sections: []section{s}}, nil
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
