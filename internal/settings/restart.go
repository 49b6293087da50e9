// SPDX-License-Identifier: Apache-2.0

// restart.go: tells the caller of a run-time configuration change when a restart will undo it.

package settings

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ErrNoFile is the reason why a server that has no configuration file cannot save a change.
var ErrNoFile = errors.New("the server was started without one (-c)")

// RestartWarning returns the remark of a successful update: why the next start will undo changes, which are in effect,
// or "" if it will not. saveErr is the result of saving them.
func RestartWarning(changes map[string]string, saveErr error) string {
	var reasons []string
	if keys := slices.Sorted(maps.Keys(changes)); saveErr != nil && len(keys) > 0 {
		reasons = append(reasons, fmt.Sprintf("failed to save %s to the configuration file: %v", strings.Join(keys, ", "), saveErr))
	}
	if len(reasons) == 0 {
		return ""
	}
	return "the change is in effect, but will be lost at the next restart: " + strings.Join(reasons, "; ")
}
