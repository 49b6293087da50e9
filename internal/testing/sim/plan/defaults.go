// SPDX-License-Identifier: Apache-2.0

// defaults.go: plans whose Brokers have no keys beyond their topology, and whose clients are real libraries with their
// defaults. The checker lets such a plan lose nothing.

package plan

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
)

// modesWithDefaults omits asynchronous replication, which is a choice to risk a loss, and the acting master, which needs a key.
var modesWithDefaults = []history.Mode{history.Single, history.SyncPair, history.Elected, history.Controller, history.DLedger}

// kindsWithoutDefaults need the keys with which retention deletes files at any hour.
var kindsWithoutDefaults = []Kind{Idle, IdleRebuild}

// chooseDefaults selects about a quarter of all plans, unless an option may need a key.
func (p *Plan) chooseDefaults(r *rand.Rand, o Options) {
	unrestricted := len(o.Keys)+len(o.Workloads)+len(o.Kinds)+len(o.Clients) == 0 && !o.Archive
	p.Defaults = o.Defaults || (unrestricted && slices.Contains(modesWithDefaults, p.Mode) && r.IntN(3) == 0)
}

func (p Plan) supports(w workload.Workload) bool { return !p.Defaults || !w.NeedsKeys() }

// unusedLibrary returns the library that a seed does not choose. In the other plans, spring would only repeat java4.
func (p Plan) unusedLibrary() string {
	if p.Defaults {
		return "generic"
	}
	return "spring"
}

func (p Plan) validateDefaults() error {
	switch {
	case !p.Defaults:
		return nil
	case len(p.Keys) > 0:
		return errors.New("a plan with the defaults cannot set keys")
	}
	for _, w := range p.SelectedWorkloads() {
		if w.NeedsKeys() {
			return fmt.Errorf("a plan with the defaults cannot run the workload %s, which needs keys", w.Name)
		}
	}
	if !slices.Contains(modesWithDefaults, p.Mode) {
		return fmt.Errorf("a plan with the defaults needs one of the modes %v", modesWithDefaults)
	}
	return nil
}
