// SPDX-License-Identifier: Apache-2.0

// conflict.go: distinguishes a changed configuration from a second running route between the same clusters. Two routes
// would overwrite each other's topic selector, which decides after a restart whether a topic is new and must be copied
// from its first message.

package replicator

import (
	"context"
	"fmt"

	"rocketd/internal/model/routestate"
)

// conflictTimeout is how long a running route may take to rewrite its topic selector.
const conflictTimeout = 3 * reconcileInterval

// checkConflict fails if another process is replicating different topics between the same clusters. It sets Doubted in
// the stored topic selector, and waits to see whether a running process clears the flag.
func (r *Route) checkConflict(ctx context.Context, target *kvState, written topicSelector) error {
	written.Doubted = true
	if err := target.putJSON(ctx, routestate.ChoiceKey+r.cfg.From, written); err != nil {
		return err
	}
	for began := r.clock.Now(); r.clock.Since(began) < conflictTimeout && r.sleep(ctx, retryInterval); {
		now, err := r.to.readKV(ctx)
		if err != nil {
			return err
		}
		*target = *now
		switch stored, known := target.selector(r.cfg.From); {
		case !known || stored.configText() == r.selector.configText():
			return nil
		case !stored.Doubted:
			return fmt.Errorf("%w: a route from %s to %s is running with %s: stop it, and put all topics into one file", ErrContradiction, r.cfg.From, r.cfg.To, stored.configText())
		}
	}
	return ctx.Err()
}
