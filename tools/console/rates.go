// SPDX-License-Identifier: Apache-2.0

// rates.go: the current rates in tiles and tables, from GET_RATES. For Java Brokers, which lack that request, pages fall
// back to the standard statistics or name the Broker.

package console

import (
	"slices"
	"strings"
	"time"

	"rocketd/internal/model/timeseries"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// clusterRates holds the current message rates of all Brokers. Masters and slaves count only their own traffic.
type clusterRates struct {
	brokers map[string]*timeseries.Rates // each Broker's rates by address; Java Brokers have no entry
	groups  map[string]timeseries.Group
}

func queryRates(a adminclient.Admin, s *doctor.Snapshot) *clusterRates {
	responses := make([]*timeseries.Rates, len(s.Brokers))
	adminclient.Each(s.Brokers, func(i int, b *doctor.Broker) {
		if b.Err == nil { // after an error, pages show that this Broker's rates are missing
			responses[i], _ = adminclient.Decode[timeseries.Rates](a.CallBroker(b.Addr, adminclient.Request(protocol.GetRates, protocol.Empty{})))
		}
	})
	all := &clusterRates{brokers: map[string]*timeseries.Rates{}, groups: map[string]timeseries.Group{}}
	for i, r := range responses {
		if r == nil {
			continue
		}
		for name, g := range r.Groups {
			if g == nil {
				continue
			}
			sum := all.groups[name]
			sum.Delivered, sum.Consumed, sum.Failed, sum.GRPC = sum.Delivered+g.Delivered, sum.Consumed+g.Consumed, sum.Failed+g.Failed, sum.GRPC || g.GRPC
			if b := s.Brokers[i]; s.Serving(b.Name) == b { // a slave has an older copy of its master's offsets
				sum.OldestMs = max(sum.OldestMs, g.OldestMs)
			}
			all.groups[name] = sum
		}
		if r.Groups = nil; r.Total != nil {
			all.brokers[s.Brokers[i].Addr] = r
		}
	}
	return all
}

func (rq *request) brokerRates(b *doctor.Broker) (in, delivered float64) {
	if r := rq.rates.brokers[b.Addr]; r != nil {
		return float64(r.Total[timeseries.In]), float64(r.Total[timeseries.Delivered])
	}
	return b.Rates()
}

// ifRatesQueried hides an incoming rate until the first poll with a viewer. Its fallback, putTps, can be many times too high.
func (rq *request) ifRatesQueried(rate cell) cell {
	if rq.rates.brokers == nil {
		return dash
	}
	return rate
}

// messageRates returns the overview's tiles for messages in and out.
func (rq *request) messageRates(unreachable []string) []tile {
	var in, delivered, consumed float64
	var estimated []string
	for _, b := range rq.cluster.Brokers {
		brokerIn, brokerOut := rq.brokerRates(b)
		if delivered += brokerOut; b.Err != nil || rq.cluster.Serving(b.Name) != b {
			continue
		}
		in += brokerIn
		if r := rq.rates.brokers[b.Addr]; r != nil {
			consumed += float64(r.Total[timeseries.Consumed])
		} else {
			estimated = append(estimated, b.Name)
		}
	}
	inCell := sum(in, unreachable)
	if len(estimated) > 0 && len(unreachable) == 0 && in > 0 {
		inCell.Note = i18n.T("includes retries and system messages on {1}", shortList(estimated))
	}
	return []tile{
		{i18n.T("Messages in/s"), rq.ifRatesQueried(inCell)}, {i18n.T("Delivered/s"), sum(delivered, unreachable)}, {i18n.T("Consumed/s"), recordedSum(consumed, unreachable, estimated)},
	}
}

func shortList(names []string) string { return i18n.Shorten(strings.Join(names, ", "), 60) }

// recordedSum shows a rate summed over all Brokers, and names those that do not record it, such as Java Brokers.
func recordedSum(n float64, unreachable, unrecorded []string) cell {
	if len(unreachable) > 0 || len(unrecorded) == 0 {
		return sum(n, unreachable)
	}
	if n == 0 {
		return dash
	}
	return cell{Text: n, Note: i18n.T("without {1}", shortList(unrecorded))}
}

// topicRate returns the messages per second that producers send to a topic on one Broker.
func (rq *request) topicRate(t *doctor.Topic, b *doctor.Broker) float64 {
	if r := rq.rates.brokers[b.Addr]; r != nil && !t.System {
		if in, listed := r.Topics[t.Name]; listed || !r.OverLimit {
			return float64(in)
		}
	}
	counted, err := rq.Counted(b.Addr, "TOPIC_PUT_NUMS", t.Name)
	if err != nil { // the statistic exists only after the first message
		return 0
	}
	return counted.StatsMinute.PerSecond
}

// groupRates are a consumer group's delivered, consumed and failed messages per second, as table cells.
type groupRates struct{ delivered, consumed, failed cell }

func (rq *request) groupRates(g *doctor.Group) groupRates {
	var unrecorded []string
	r := rq.rates.groups[g.Name]
	for _, b := range g.Brokers {
		if of := rq.rates.brokers[b.Addr]; !slices.Contains(g.Silent, b.Name) && (of == nil || of.OverLimit && r.Delivered == 0) {
			unrecorded = append(unrecorded, b.Name)
		}
	}
	cells := groupRates{sum(rq.deliveryRate(g), g.Silent), recordedSum(float64(r.Consumed), g.Silent, unrecorded), recordedSum(float64(r.Failed), g.Silent, unrecorded)}
	if g.Broadcasts() { // broadcasting consumers commit no offsets
		cells.consumed = dash
	}
	if rate, local := rq.cluster.LocalFailures(g); local && rate >= 0 {
		if cells.failed = text(max(rate, float64(r.Failed))); rate > 0 {
			cells.failed.Note = i18n.T("reported by the consumers")
		}
	} else if local && r.Failed == 0 {
		cells.failed = dash
	} else if r.Failed > 0 && cells.failed.Note == nil {
		cells.failed.Note = i18n.T("{1} %", float64(100*r.Failed/(r.Failed+r.Consumed)))
	}
	return cells
}

// inflight returns how many of the messages in a group's lag its consumers have received. What a consumer has pulled is
// no longer in flight once it has disconnected; what it has popped still is.
func (rq *request) inflight(g *doctor.Group) int64 {
	if g.Online == nil && rq.rates.groups[g.Name].OldestMs == 0 {
		return 0
	}
	return g.Inflight
}

func (rq *request) deliveryRate(g *doctor.Group) float64 {
	for _, b := range g.Brokers {
		if r := rq.rates.brokers[b.Addr]; r == nil || r.OverLimit {
			return g.Rate
		}
	}
	return float64(rq.rates.groups[g.Name].Delivered)
}

// oldest returns the age of a group's oldest unconsumed message. It includes popped but unacknowledged messages, which
// the doctor's snapshot misses.
func (rq *request) oldest(g *doctor.Group) time.Duration {
	return max(g.Oldest, time.Duration(rq.rates.groups[g.Name].OldestMs)*time.Millisecond)
}

// consumerType names the kind of a group's consumers. The Proxy registers gRPC simple consumers as pull consumers.
func (rq *request) consumerType(g *doctor.Group) string {
	if rq.rates.groups[g.Name].GRPC {
		return map[string]string{protocol.ConsumePassively: "gRPC push", protocol.ConsumeActively: "gRPC simple"}[g.Online.ConsumeType]
	}
	return map[string]string{protocol.ConsumePassively: "push", protocol.ConsumeActively: "pull", protocol.ConsumePop: "pop"}[g.Online.ConsumeType]
}
