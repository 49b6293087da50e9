// SPDX-License-Identifier: Apache-2.0

// saver.go: saves each table periodically, and all of them at shutdown. The Broker sets the intervals. Java:
// BrokerController.initializeBrokerScheduledTasks.

package jsontable

import (
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
)

// Job is the save function of a table and its interval.
type Job struct {
	Name  string
	Every time.Duration
	Save  func() error
}

// Run runs the jobs periodically until ctx ends, and then once more. A failed periodic save is logged and retried at
// the next interval; only the errors of the final saves are returned.
func Run(ctx context.Context, clock clockwork.Clock, log zerolog.Logger, jobs ...Job) error {
	due := make([]time.Time, len(jobs))
	for i, job := range jobs {
		due[i] = clock.Now().Add(job.Every)
	}
	for {
		next := clock.Now().Add(time.Hour)
		for i, job := range jobs {
			if !clock.Now().Before(due[i]) {
				due[i] = clock.Now().Add(job.Every)
				if err := job.Save(); err != nil {
					log.Error().Err(err).Str("table", job.Name).Msg("failed to save a metadata table; retrying at the next interval")
				}
			}
			if due[i].Before(next) {
				next = due[i]
			}
		}
		timer := clock.NewTimer(next.Sub(clock.Now()))
		select {
		case <-timer.Chan():
		case <-ctx.Done():
			timer.Stop()
			var failed error
			for _, job := range jobs {
				failed = errors.Join(failed, job.Save())
			}
			return failed
		}
	}
}
