// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var seeds = flag.Int("route.seeds", 4, "number of seeds for TestModelOfOffsets")

// mesh is a full mesh of routes between two to four regions, each with one or two Brokers.
type mesh struct {
	*world
	rng     *rand.Rand
	regions []*region
	nodes   []*node
	routers []*router
}

func inMeshes(t *testing.T, test func(m *mesh)) {
	count := *seeds
	if testing.Short() {
		count = min(count, 1)
	}
	for seed := range count {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, func(w *world) {
				m := &mesh{world: w, rng: rand.New(rand.NewPCG(uint64(seed), 0))}
				for _, name := range []string{"hz", "sh", "bj", "sz"}[:2+seed%3] {
					w.ahead = time.Duration(m.rng.IntN(7200)-3600) * time.Second // the regions' clocks need not agree
					r := w.region(name, 1+m.rng.IntN(2))
					if m.rng.IntN(3) == 0 {
						w.addBroker(r, 1)
					}
					m.regions, m.nodes = append(m.regions, r), append(m.nodes, r.nodes...)
				}
				for _, from := range m.regions {
					for _, to := range m.regions {
						if from != to {
							m.routers = append(m.routers, w.route(from, to))
						}
					}
				}
				test(m)
			})
		})
	}
}

// produce sends to random Brokers, and returns while copies are still in flight.
func (m *mesh) produce() {
	for range 4 {
		n := m.nodes[m.rng.IntN(len(m.nodes))]
		n.send(m.rng.IntN(n.queues), 1+m.rng.IntN(40))
		time.Sleep(time.Duration(m.rng.IntN(400)) * time.Millisecond)
	}
}

// For any offsets in one region, a switched group resumes in the other at the first message that it has not consumed.
func TestModelOfOffsets(t *testing.T) {
	inMeshes(t, func(m *mesh) {
		for range 15 {
			m.produce()
		}
		waitSync()
		for round := range 4 {
			consumed := map[string]bool{}
			for _, n := range m.regions[0].nodes {
				for queue := range n.queues {
					all := n.bodies(queue)
					offset := min(len(all), (round*len(all)+m.rng.IntN(len(all)))/3)
					n.commit(queue, offset)
					for _, body := range all[:offset] {
						consumed[body] = true
					}
				}
			}
			_, err := m.routers[0].Switch(m.Context(), "billing", time.Minute)
			require.NoError(m, err)
			for _, n := range m.regions[1].nodes {
				for queue := range n.queues {
					want := slices.IndexFunc(append(n.bodies(queue), "the end"), func(body string) bool { return !consumed[body] })
					require.Equal(m, want, n.offset(queue), "round %d, queue %d of %s", round, queue, n.cfg.BrokerName)
				}
			}
		}
	})
}
