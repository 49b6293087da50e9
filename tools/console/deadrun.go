// SPDX-License-Identifier: Apache-2.0

// deadrun.go: executes a redrive or discard. One that takes long continues after the response, and its result shows the progress.

package console

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"rocketd/internal/base/run"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxDeadRuns    = 16
	deadRunWait    = 2 * time.Second // how long a confirmation waits for the end of its run
	deadRunTimeout = 2 * time.Minute // how long a run waits for a Broker that fails, as in a failover
)

// deadRuns limits the runs in progress, and ends them with the console.
type deadRuns struct {
	ctx     context.Context
	stopAll context.CancelFunc
	slots   chan struct{}
}

func newDeadRuns() deadRuns {
	ctx, cancel := context.WithCancel(context.Background())
	return deadRuns{ctx, cancel, make(chan struct{}, maxDeadRuns)}
}

// deadRun is a deadChange that was confirmed.
type deadRun struct {
	discard  bool
	total    int64
	stopping atomic.Bool // it ends after the current request, so that its count is exact
	progress atomic.Pointer[deadProgress]
}

type deadProgress struct {
	changed int64
	ended   bool
	err     error
}

func (c *deadChange) execute(rq *request, o *outcome) error {
	select {
	case rq.deadRuns.slots <- struct{}{}:
	default:
		return reject(http.StatusConflict, i18n.T("{1} changes of dead letters are already running. Wait for one of them, or use mqadmin redrive.", maxDeadRuns))
	}
	r, ended := &deadRun{discard: c.discard, total: c.count}, make(chan struct{})
	r.progress.Store(&deadProgress{})
	c.job.Scopes = c.found.Scopes()
	console, a := rq.Console, rq.deadAdmin(rq.deadRuns.ctx)
	run.Spawn("console redrive", func() {
		defer close(ended)
		if console.panicked(func() { r.run(a, c.job) }) {
			r.progress.Store(&deadProgress{changed: r.progress.Load().changed, ended: true, err: errors.New("internal error")})
		}
		<-console.deadRuns.slots
	})
	timer := rq.Clock.NewTimer(deadRunWait)
	defer timer.Stop()
	select {
	case <-ended:
		o.result, o.failed = r.result(r.progress.Load())
		return nil
	case <-timer.Chan():
	}
	o.result, o.run = i18n.T("It continues in the background."), r
	entry := rq.withUser(rq.audit.Info()).Str("what", i18n.English.Text(o.Title))
	run.Spawn("console redrive audit", func() {
		<-ended
		result, failed := r.result(r.progress.Load())
		entry.Str("result", i18n.English.Text(result)).Msg(map[bool]string{false: "done", true: "failed"}[failed])
		console.watcher.invalidate()
	})
	return nil
}

func (r *deadRun) run(a *adminclient.Admin, job adminclient.DeadLetterJob) {
	ctx, cancel := context.WithCancel(a.Ctx)
	defer cancel()
	a.Ctx, job.List, job.Patience = ctx, 0, deadRunTimeout
	job.Progress = func(so *adminclient.DeadLetterResult) {
		if r.progress.Store(&deadProgress{changed: so.Count(), err: so.Err()}); r.stopping.Load() {
			cancel()
		}
	}
	change := a.RedriveDeadLetters
	if r.discard {
		change = a.DiscardDeadLetters
	}
	result, err := change(job)
	r.progress.Store(&deadProgress{changed: result.Count(), ended: true, err: err})
}

func (r *deadRun) result(p *deadProgress) (_ i18n.Phrase, failed bool) {
	count := i18n.T("Redriven: {1} of {2}.", p.changed, r.total)
	if r.discard {
		count = i18n.T("Discarded: {1} of {2}.", p.changed, r.total)
	}
	switch {
	case !p.ended && p.err != nil:
		return i18n.T("{1} Waiting for {2}", count, p.err), false
	case !p.ended:
		return i18n.T("{1} {2}", count, i18n.T("It continues in the background.")), false
	case errors.Is(p.err, context.Canceled):
		return i18n.T("{1} It was stopped, and the others are unchanged.", count), p.changed < r.total
	case p.err != nil:
		return i18n.T("{1} Repeat the change for the others. It failed on {2}", count, p.err), true
	case p.changed < r.total:
		return i18n.T("{1} The others were changed by someone else, have expired, or have lost their destination.", count), true
	}
	return count, false
}

// current returns an outcome with the progress of its run, if it has one.
func (o *outcome) current() *outcome {
	if o.run == nil {
		return o
	}
	now, progress := *o, o.run.progress.Load()
	result, failed := o.run.result(progress)
	now.Notices = []cell{{Text: result}}
	if failed {
		now.Notices[0].Level = doctor.Critical
	} else if !progress.ended {
		now.Notices[0].Meter = max(1, int(100*progress.changed/o.run.total))
		now.Live, now.RefreshMs = true, time.Second.Milliseconds()
		now.Actions = append([]cell{{Text: i18n.T("Stop…"), Plan: values("change", "stop", "id", o.id)}}, o.Actions...)
		now.Sections = []section{{Lead: i18n.T("You can leave this page. If the console's Broker restarts, repeat the change for the remaining dead letters.")}}
	}
	return &now
}

func (rq *request) planStop() (*plan, error) {
	running := rq.outcomes.get(rq.form.Get("id"), rq.viewer.name)
	if running == nil || running.run == nil || running.run.stopping.Load() || running.run.progress.Load().ended {
		return nil, reject(http.StatusConflict, i18n.T("That change is no longer running."))
	}
	p := &plan{title: i18n.T("Stop: {1}", running.Title), back: pageURL("changes", "id", running.id)}
	p.add(section{Lead: i18n.T("The dead letters that it has not reached stay as they are.")})
	p.execute = func(_ *request, o *outcome) error {
		running.run.stopping.Store(true)
		o.result = i18n.T("It stops after its current request.")
		return nil
	}
	return p, nil
}
