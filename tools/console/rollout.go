// SPDX-License-Identifier: Apache-2.0

// rollout.go: changes that are sent to several servers. The preview and the outcome have one row per server, and a
// change succeeds only if it succeeds on every one.

package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// step is the part of a change that concerns one server.
type step struct {
	server string
	change any   // description for the preview and the audit log
	err    error // set if the preview already knows that the server cannot be changed

	stage     int  // stages run in ascending order; the steps of one stage run concurrently
	dependent bool // the step is skipped if a step of an earlier stage failed

	apply func(rq *request) (warning string, err error)
}

var errSkipped = reject(http.StatusBadGateway, i18n.T("skipped, because an earlier step failed"))

func errNothingToChange() error {
	return reject(http.StatusConflict, i18n.T("The Brokers already have these values. There is nothing to change."))
}

// brokerLabel tells a slave apart from its master, which has the same name.
func brokerLabel(b *doctor.Broker) string {
	if b.ID == adminclient.MasterID {
		return b.Name
	}
	return b.Name + " (" + b.Addr + ")"
}

// masterError returns an error if b is unreachable, or is a slave because its replica group has no master.
func masterError(b *doctor.Broker) error {
	if b.Err == nil && b.ID != adminclient.MasterID {
		return reject(http.StatusBadGateway, i18n.T("no master"))
	}
	return b.Err
}

// sendTo returns a step's apply function for a single request. The remark of a successful response is its warning.
func sendTo(addr string, req *protocol.Command) func(*request) (string, error) {
	return func(rq *request) (string, error) {
		own := *req // copy the shared request, because a call sets its opaque (request ID)
		resp, err := rq.CallBroker(addr, &own)
		if err != nil || resp.Remark == rpc.UnsetRemark {
			return "", err
		}
		return resp.Remark, nil
	}
}

// setSteps adds the steps to p's preview and executes them on confirmation. actions are the result page's links.
func (p *plan) setSteps(steps []step, actions ...cell) error {
	if len(steps) == 0 {
		return errNothingToChange()
	}
	if !slices.ContainsFunc(steps, func(s step) bool { return s.err == nil && !s.dependent }) {
		return reject(http.StatusBadGateway, i18n.T("{1} cannot be changed: {2}", steps[0].server, reasonOf(steps[0].err)))
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.stage, b.stage) })
	table := section{Columns: []column{textColumn(i18n.T("Server")), textColumn(i18n.T("Change"))}}
	var unavailable []string
	for _, s := range steps {
		change := text(s.change)
		if s.err != nil {
			change, unavailable = live(cell{Text: reasonOf(s.err), Level: doctor.Critical}), append(unavailable, s.server)
		}
		table.add(text(s.server), change)
	}
	if unavailable != nil {
		p.notice(doctor.Critical, i18n.T("The change will be incomplete, because it cannot be applied on {1}.", joinNames(unavailable)))
	}
	p.add(table)
	p.execute = func(rq *request, o *outcome) error {
		if o.reportSteps(steps, rq.runSteps(steps)) > 0 {
			o.Actions = actions
		}
		return nil
	}
	return nil
}

// runSteps applies a change on each server and records each step's error.
func (rq *request) runSteps(steps []step) (warnings []string) {
	warnings = make([]string, len(steps))
	for stage := 0; stage <= steps[len(steps)-1].stage; stage++ {
		failedBefore := slices.ContainsFunc(steps, func(s step) bool { return s.stage < stage && s.err != nil })
		adminclient.Each(steps, func(i int, s step) {
			switch {
			case s.stage != stage || s.err != nil:
			case s.dependent && failedBefore:
				steps[i].err = errSkipped
			default:
				warnings[i], steps[i].err = s.apply(rq)
			}
		})
	}
	return warnings
}

// reportSteps fills in the outcome and returns the number of steps that succeeded.
func (o *outcome) reportSteps(steps []step, warnings []string) (applied int) {
	table := section{Columns: []column{textColumn(i18n.T("Server")), textColumn(i18n.T("Change")), textColumn(i18n.T("Result"))}}
	var failed, details []string
	for i, s := range steps {
		result := text(i18n.T("applied"))
		if errors.Is(s.err, errSkipped) {
			result = cell{Text: reasonOf(s.err), Level: doctor.Warning}
		} else if s.err != nil {
			result, failed = cell{Text: reasonOf(s.err), Level: doctor.Critical}, append(failed, s.server)
		} else if applied++; warnings[i] != "" {
			o.notice(doctor.Warning, i18n.T("{1}: {2}", s.server, warnings[i]))
		}
		table.add(text(s.server), text(s.change), result)
		details = append(details, fmt.Sprintf("%s: %s [%s]", i18n.English.Text(s.server), i18n.English.Text(s.change), i18n.English.Text(result.Text)))
	}
	o.add(table)
	o.failed, o.details = failed != nil, strings.Join(details, "; ")
	switch {
	case failed == nil:
		o.result = i18n.T("The change was applied.")
	case applied == 0:
		o.result = i18n.T("The change failed on {1}.", joinNames(failed))
	default:
		o.result = i18n.T("The change is incomplete: it failed on {1}. Fix the cause and repeat it.", joinNames(failed))
	}
	return applied
}

func joinNames(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}
