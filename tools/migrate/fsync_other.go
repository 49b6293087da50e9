// SPDX-License-Identifier: Apache-2.0

//go:build !linux

// fsync_other.go: systems on which a measurement would need a named file in the store.

package migrate

import (
	"errors"
	"time"

	"github.com/jonboulle/clockwork"
)

// MeasureFsync always fails.
func MeasureFsync(clockwork.Clock, []string) (time.Duration, error) {
	return 0, errors.New("only Linux can do that without creating a file in the store")
}
