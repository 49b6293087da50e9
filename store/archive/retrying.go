// SPDX-License-Identifier: Apache-2.0

// retrying.go: repeats the reads of a start that cannot continue without the archive, so that an outage delays the Broker instead
// of stopping it.

package archive

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/run"
)

const (
	startRetryInterval = 2 * time.Second
	attemptsPerLogLine = 15
)

// retryingObjects repeats a failed List or ReadAt until the context ends, unless the object is missing, cold or damaged.
type retryingObjects struct {
	Objects
	clock clockwork.Clock
	log   zerolog.Logger
}

func (o retryingObjects) List(ctx context.Context, after string) (infos []Info, err error) {
	err = o.retry(ctx, func() error {
		infos, err = o.Objects.List(ctx, after)
		return err
	})
	return infos, err
}

func (o retryingObjects) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	return o.retry(ctx, func() error { return o.Objects.ReadAt(ctx, name, p, offset) })
}

func (o retryingObjects) retry(ctx context.Context, request func() error) error {
	for attempt := 0; ; attempt++ {
		err := request()
		if err == nil || ctx.Err() != nil || isObjectFault(err) {
			return err
		}
		if attempt%attemptsPerLogLine == 0 {
			o.log.Error().Err(err).Msg("the Broker cannot start until it has read its archive; retrying")
		}
		run.Sleep(ctx, o.clock, startRetryInterval)
	}
}
