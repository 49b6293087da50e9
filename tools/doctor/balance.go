// SPDX-License-Identifier: Apache-2.0

// balance.go: what has become of a consumer group's messages, summed over its masters.

package doctor

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// Balance is a group's message balance in each topic.
type Balance struct {
	Topics  []diagnostics.Balance
	Since   time.Time     // when the last of the Brokers began to count
	Missing []string      // the Brokers whose messages are not all included
	Columns []i18n.Phrase // the labels of diagnostics.Balance.Counts
	Notes   []i18n.Phrase // what is estimated or unknown
}

// ReadBalance queries the masters of a group.
func ReadBalance(a *adminclient.Admin, g *Group) Balance {
	if g.Broadcasts() && len(g.Clients) > 0 {
		return Balance{Notes: []i18n.Phrase{i18n.T("Each client gets every message.")}}
	}
	if g.Broadcasts() {
		return Balance{Notes: []i18n.Phrase{i18n.T("The group has no offsets on the Brokers. Broadcasting consumers store their own.")}}
	}
	reports, errs := make([]diagnostics.BalanceReport, len(g.Brokers)), make([]error, len(g.Brokers))
	adminclient.Each(g.Brokers, func(i int, b *Broker) { reports[i], errs[i] = queryBalance(a, b, g.Name) })
	all := Balance{Columns: []i18n.Phrase{i18n.T("Stored messages"), i18n.T("Consumed"), i18n.T("Waiting"), i18n.T("In flight"), i18n.T("Filtered"),
		i18n.T("Skipped"), i18n.T("Expired"), i18n.T("Retried"), i18n.T("Dead letters"), i18n.T("Discarded"), i18n.T("Set aside")}}
	var missing i18n.List
	counted := map[[2]string]bool{} // by Broker and topic
	for i, report := range reports {
		if name := g.Brokers[i].Name; errs[i] != nil || report.Partial {
			all.Missing, missing = append(all.Missing, name), append(missing, name)
		}
		if since := a.Clock.Now().Add(-millis(report.SinceMs)); errs[i] == nil && since.After(all.Since) {
			all.Since = since
		}
		for _, part := range report.Topics {
			counted[[2]string{g.Brokers[i].Name, part.Topic}] = true
			at, found := slices.BinarySearchFunc(all.Topics, part.Topic, func(b diagnostics.Balance, topic string) int { return cmp.Compare(b.Topic, topic) })
			if !found {
				all.Topics = slices.Insert(all.Topics, at, diagnostics.Balance{Topic: part.Topic})
			}
			for column, sum := range all.Topics[at].Counts() {
				*sum += *part.Counts()[column]
			}
		}
	}
	if all.Topics != nil {
		for _, mq := range adminclient.SortQueues(g.Behind) {
			if name := mq.BrokerName; !counted[[2]string{name, mq.Topic}] && !message.IsRetryTopic(mq.Topic) && !slices.Contains(all.Missing, name) {
				all.Missing, missing = append(all.Missing, name), append(missing, name)
			}
		}
		all.Notes = []i18n.Phrase{
			i18n.T("Each master counts from its start, the latest at {1}, beginning with the messages that were unconsumed then.", all.Since),
			i18n.T("Consumed means committed or acknowledged. While messages are in flight, and after a rewind, its share and those of Filtered and Retried are estimates."),
		}
	} else if len(missing) < len(reports) {
		all.Notes = []i18n.Phrase{i18n.T("The balance is empty. It has only the topics that the group subscribes to now, and has read since {1}.", all.Since)}
		if g.ReadsLiteParent() {
			all.Notes = []i18n.Phrase{i18n.T("Topics with message.type=LITE have no balance.")}
		}
	}
	if missing != nil {
		all.Notes = append(all.Notes, i18n.T("The counts of {1} are missing: the group has not read from it, or it is down, a slave, over its limit, or keeps no balance.", abbreviate(missing)))
	}
	return all
}

var errNoBalance = errors.New("the Broker keeps no balance")

func queryBalance(a *adminclient.Admin, b *Broker, group string) (report diagnostics.BalanceReport, err error) {
	if b.Err != nil || b.report == nil || b.ID != adminclient.MasterID {
		return report, errNoBalance
	}
	req := adminclient.Request(protocol.GetBrokerRuntimeInfo, protocol.Empty{})
	req.SetField(diagnostics.BalanceField, group)
	status, err := adminclient.Decode[protocol.KVTable](a.CallBroker(b.Addr, req))
	if err != nil {
		return report, err
	}
	text, ok := status.Table[diagnostics.BalanceField]
	if !ok {
		return report, errNoBalance
	}
	err = fastjson.Unmarshal([]byte(text), &report)
	return report, err
}

// readBalances includes the groups without a connected consumer.
func (r *reviewer) readBalances() {
	name := r.inspected.name
	selected := where(r.Groups, func(g *Group) bool {
		named := name == "" || name == g.Name || slices.ContainsFunc(g.Readings, func(reading *Reading) bool { return reading.Topic == name })
		return named && g.Readings != nil && r.RouteTo(g) == ""
	})
	selected = selected[:min(len(selected), maxReviewedGroups)]
	r.inspected.balances = map[*Group]*Balance{}
	for _, g := range selected {
		r.inspected.balances[g] = new(Balance)
	}
	adminclient.Each(selected, func(_ int, g *Group) { *r.inspected.balances[g] = ReadBalance(&r.admin, g) })
}

// balanceNotConsumed covers the time since the masters' start, which is longer than they keep failures.
func balanceNotConsumed(s *Snapshot, g *Group) *Finding {
	const minPercent = 1 // of a topic's messages
	balance := s.inspected.balances[g]
	if balance == nil {
		return nil
	}
	var counts []i18n.Phrase
	for _, t := range balance.Topics {
		if n := t.Skipped + t.Expired + t.Retried + t.Dead + t.Discarded; n > 0 && 100*n >= minPercent*t.Stored && len(counts) < maxNamed {
			counts = append(counts,
				i18n.T("Of {1} messages in {2}, {3} were skipped or discarded, {4} were deleted by retention, {5} were retried and {6} became dead letters.",
					t.Stored, t.Topic, t.Skipped+t.Discarded, t.Expired, t.Retried, t.Dead))
		}
	}
	if counts == nil {
		return nil
	}
	return note(i18n.T("messages were skipped or retried since {1}", balance.Since), join(counts...), i18n.T("To trace one, use mqadmin doctor -i."))
}
