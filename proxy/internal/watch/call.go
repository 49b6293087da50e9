// SPDX-License-Identifier: Apache-2.0

// call.go: one receive call, which sends the requests that its watch needs until a pop returns messages.

package watch

import (
	"context"
	"time"
)

// deadlineMargin is how long before its deadline a call stops waiting for a pop, to leave time for the response.
const deadlineMargin = 50 * time.Millisecond

// Notification is the result of a notification request.
type Notification struct {
	Err      error // the master has not responded
	Rejected bool  // it has responded with an error, or cannot park more requests
	WakesAll bool  // it wakes every request that could get a message; only the response to a probe says so
}

// Outcome is the result of a pop.
type Outcome struct {
	Found bool
	Rest  int64 // the messages that remain on the master
	Err   error // nil if there was merely no message
}

// Call is a receive call for messages of the type T. Its functions run concurrently, and can outlive Run.
type Call[T any] struct {
	Preferred string // one of Key.Masters
	Named     bool   // the client has chosen Preferred
	Poll      time.Duration

	Go     func(task func())
	Notify func(broker string, pause, poll time.Duration) Notification // sends a notification request after the pause
	Pop    func(broker string) (T, Outcome)                            // pops without long polling
	Return func(T)                                                     // makes the messages of a late pop visible again
}

type popped[T any] struct {
	Outcome
	broker   string
	messages T
}

// Run returns the first messages that it gets, or the zero T when ctx or the polling time has ended. It fails early only
// if all masters do. Otherwise a call without messages reports the failure of the master that it names, which would go unnoticed.
func (c *Call[T]) Run(ctx context.Context, w *Watch) (none T, _ error) {
	results, ended := make(chan popped[T]), make(chan struct{})
	defer close(ended)
	defer w.changed.Notify()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer wall.AfterFunc(c.Poll, cancel).Stop()
	for pending := 0; ctx.Err() == nil; {
		for _, due := range w.beginNotifications() {
			c.Go(func() { c.notify(w, due) })
		}
		changed, done := w.changed, ctx.Done()
		var overdue <-chan time.Time
		if m, wait := w.beginPop(c.Preferred, pending == 0); m != nil {
			pending++
			c.Go(func() { c.pop(w, m, results, ended) })
			if deadline, ok := ctx.Deadline(); ok {
				wait = min(wait, wall.Until(deadline)-deadlineMargin)
			}
			changed, done, overdue = nil, nil, wall.After(wait)
		}
		select {
		case p := <-results:
			pending--
			if p.Found || (p.Err != nil && p.broker == c.Preferred && w.isUnavailable()) {
				return p.messages, p.Err
			}
		case <-overdue:
		case <-changed:
		case <-done:
		}
	}
	if !c.Named && !w.isUnavailable() {
		return none, nil
	}
	return none, w.lastError(c.Preferred)
}

func (c *Call[T]) notify(w *Watch, due dueNotification) {
	began := wall.Now().Add(due.pause)
	n := c.Notify(due.master.name, due.pause, due.poll)
	w.update(func() { due.master.endNotification(n, due.poll, wall.Since(began)) })
}

func (c *Call[T]) pop(w *Watch, m *master, results chan<- popped[T], ended <-chan struct{}) {
	began := wall.Now()
	messages, outcome := c.Pop(m.name)
	w.update(func() { m.endPop(outcome, began, wall.Now()) })
	select {
	case results <- popped[T]{outcome, m.name, messages}:
	case <-ended:
		if outcome.Found {
			c.Return(messages)
		}
	}
}
