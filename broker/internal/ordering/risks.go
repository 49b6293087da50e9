// SPDX-License-Identifier: Apache-2.0

// risks.go: the topics that no placement protects, because remoting producers choose their queues. GET_ORDER_RISKS(9473) lists them
// before a change, and mqadmin doctor reports the changes afterwards.

package ordering

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	// reorderingTTL is how long a change is reported.
	reorderingTTL  = 24 * time.Hour
	maxReorderings = 1000
	// maxSampledQueues limits the messages that are read to find a topic's producers.
	maxSampledQueues = 64
)

type reordering struct {
	protocol.OrderRisk
	at time.Time
}

type risks struct {
	mu      sync.Mutex
	changed map[string]bool // the topics whose write queues have changed, until the loop takes them
	past    []reordering    // oldest first
}

func (r *risks) takeChanged() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := slices.Sorted(maps.Keys(r.changed))
	clear(r.changed)
	return names
}

// QueuesChanged notes that the write queues of some topics have changed on this Broker. Topics without consumers cost nothing.
func (s *Service) QueuesChanged(names ...string) {
	for _, name := range names {
		if !message.IsRetryTopic(name) && !message.IsSystemTopic(name) && !strings.HasPrefix(name, message.LMQPrefix) &&
			len(s.Offsets.ResumeOffsets(name)) > 0 {
			s.risks.mu.Lock()
			s.risks.changed[strings.Clone(name)] = true
			s.risks.mu.Unlock()
		}
	}
	s.kick.Notify()
}

// afterChanges lets this Broker join the placements of topics that are new here, and records the changes that may reorder messages.
func (s *Service) afterChanges(ctx context.Context, names []string) {
	for _, name := range names {
		if ctx.Err() != nil {
			return
		}
		v, err := s.newView(ctx, name)
		if err != nil {
			continue // the first Broker of the placement notices the change in the route
		}
		if s.gather(ctx, v); v.newest().Placement.Version > 0 && s.stateOf(name).Placement.Version == 0 {
			_ = s.check(ctx, s.topic(name), intent{thorough: true}) // likewise
		}
		if risk := s.riskInCluster(ctx, v); len(risk.Groups) > 0 {
			s.Log.Warn().Str("topic", name).Strs("groups", risk.Groups).
				Msg("the queues of a topic have changed while it was in use; the messages of remoting producers may be consumed out of order")
			s.risks.mu.Lock()
			s.risks.past = slices.DeleteFunc(s.risks.past, func(r reordering) bool { return r.Topic == name })
			s.risks.past = append(s.risks.past[max(len(s.risks.past)+1-maxReorderings, 0):], reordering{risk, s.Clock.Now()})
			s.risks.mu.Unlock()
		}
	}
}

func (s *Service) riskInCluster(ctx context.Context, v *view) protocol.OrderRisk {
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, queryTimeout)
	defer cancel()
	risk := s.risk(v.peers.topic)
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(v.statuses)), func(name string) bool { return name == s.BrokerName })
	results, _ := callEach(ctx, others, func(ctx context.Context, name string) (result protocol.OrderRisks, err error) {
		body, err := v.peers.send(ctx, name, protocol.NewRequest(protocol.GetOrderRisks, &protocol.OrderRisksHeader{Topic: risk.Topic}))
		if err == nil {
			err = fastjson.Unmarshal(body, &result)
		}
		return result, err
	})
	for _, result := range results {
		for _, other := range result.Risks {
			risk.Groups = append(risk.Groups, other.Groups...)
		}
	}
	slices.Sort(risk.Groups)
	risk.Groups = slices.Compact(risk.Groups)
	return risk
}

// risk returns the ordered groups of a topic for which a change is unsafe now: they have not consumed the last message of a queue,
// or that is recent, and no Proxy has placed it.
func (s *Service) risk(name string) protocol.OrderRisk {
	const recent = time.Minute // producers with an old route keep sending for 30 s
	risk, groups := protocol.OrderRisk{Topic: name}, s.OrderedGroups(name)
	if len(groups) == 0 || message.IsRetryTopic(name) {
		return risk
	}
	unsafe, queues := map[string]bool{}, s.Store().Queues(name)
	for _, queueID := range queues[:min(len(queues), maxSampledQueues)] {
		_, end, _ := s.Store().QueueRange(name, queueID)
		phyOffset, _, _, ok := s.Store().TagsCodeAt(name, queueID, end-1)
		if !ok {
			continue
		}
		m, err := s.Store().Message(phyOffset)
		if err != nil {
			continue
		}
		if _, keyed := message.Property(m.Properties, message.PropShardingKey); keyed && len(s.stateOf(name).Placement.Queues) > 0 {
			continue
		}
		for _, group := range groups {
			if committed, _ := s.Offsets.Query(group, name, queueID); committed < end || s.Clock.Since(time.UnixMilli(m.StoreTimestampMs)) < recent {
				unsafe[group] = true
			}
		}
	}
	risk.Groups = slices.Sorted(maps.Keys(unsafe))
	return risk
}

// Risks serves GET_ORDER_RISKS.
func (s *Service) Risks(_ context.Context, c *remoting.Call, h *protocol.OrderRisksHeader) (*protocol.Empty, error) {
	names := []string{h.Topic}
	if h.Topic == "" {
		names = s.Store().Topics()
	}
	result := protocol.OrderRisks{Risks: []protocol.OrderRisk{}}
	for _, name := range names {
		if risk := s.risk(name); len(risk.Groups) > 0 {
			result.Risks = append(result.Risks, risk)
		}
	}
	return nil, c.SetJSONBody(result)
}

// Reorderings returns the recent changes that may have reordered messages.
func (s *Service) Reorderings() (all []diagnostics.Reordering) {
	s.risks.mu.Lock()
	defer s.risks.mu.Unlock()
	for _, r := range s.risks.past {
		if age := s.Clock.Since(r.at); age < reorderingTTL {
			all = append(all, diagnostics.Reordering{OrderRisk: r.OrderRisk, AgoMs: age.Milliseconds()})
		}
	}
	return all
}
