// SPDX-License-Identifier: Apache-2.0

// clients.go: chooses the library and the path of each workload's producers and consumers.

package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
)

func (p Plan) topology() workload.Topology { return workload.Topology{Mode: p.Mode, Groups: p.Groups} }

func (p Plan) uses(path history.Path) bool {
	return slices.ContainsFunc(p.Workloads, func(name string) bool { return p.Clients[name].Uses(name, path) })
}

// chooseClients adds at most one kind of Proxy to a plan, because each costs CPU time.
func (p *Plan) chooseClients(r *rand.Rand, o Options) {
	added := Pick(r, history.Direct, history.ViaProxy, history.LocalProxy)
	excluded := func(name string) bool {
		library, path, _ := strings.Cut(name, "@")
		if len(o.Clients) > 0 {
			return !slices.Contains(o.Clients, name) && !slices.Contains(o.Clients, library)
		}
		if library == p.unusedLibrary() {
			return true
		}
		return path != "" && history.Path(path) != added && !p.uses(history.Path(path))
	}
	choose := func(candidates []string) string {
		candidates = slices.DeleteFunc(candidates, excluded)
		if len(candidates) == 0 || (len(o.Clients) == 0 && !p.Defaults && r.IntN(4) == 0) {
			return ""
		}
		return Pick(r, candidates...)
	}
	p.Clients = map[string]workload.Choice{}
	for _, name := range p.Workloads {
		producers, consumers := workload.Candidates(name, p.topology())
		p.Clients[name] = workload.Choice{Producer: choose(producers), Consumer: choose(consumers)}
	}
}

func (p Plan) validateClients() error {
	for name, choice := range p.Clients {
		if err := choice.Validate(name, p.topology()); err != nil {
			return err
		}
	}
	return nil
}

func (o Options) validateClients() error {
	all, _ := workload.Candidates("plain", workload.Topology{Groups: 1})
	for _, name := range o.Clients {
		if !slices.Contains(all, name) && !slices.Contains(workload.Libraries(), name) {
			return fmt.Errorf("the client %q is not one of %v", name, all)
		}
	}
	return nil
}
