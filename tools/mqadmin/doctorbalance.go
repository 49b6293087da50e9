// SPDX-License-Identifier: Apache-2.0

// doctorbalance.go: the message balance and the discards that doctor GROUP prints.

package mqadmin

import (
	"rocketd/internal/model/diagnostics"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

type groupBalance struct {
	Topics   []diagnostics.Balance `json:"topics"`
	SinceMs  int64                 `json:"sinceMs,omitempty"`
	Missing  []string              `json:"missingBrokers,omitempty"`
	Notes    []string              `json:"notes"`
	Discards []groupDiscard        `json:"discards"`
}

type groupDiscard struct {
	diagnostics.Discard
	Intended bool  `json:"intended"`
	FirstMs  int64 `json:"firstMs"`
	LastMs   int64 `json:"lastMs"`
}

// printBalance prints what has become of a group's messages, and returns that. It returns nil if name is not a group.
func (d *doctorOutput) printBalance(cluster *doctor.Snapshot, name string) *groupBalance {
	g := cluster.Group(name)
	if g == nil {
		return nil
	}
	balance := doctor.ReadBalance(&d.Admin, g)
	result := &groupBalance{Topics: append([]diagnostics.Balance{}, balance.Topics...), Missing: balance.Missing, Notes: []string{}, Discards: []groupDiscard{}}
	if !balance.Since.IsZero() {
		result.SinceMs = balance.Since.UnixMilli()
	}
	var lines, discards []i18n.Phrase
	for _, topic := range balance.Topics {
		var counts i18n.List
		for column, count := range topic.Counts() {
			if *count > 0 {
				counts = append(counts, d.text(balance.Columns[column])+" "+d.text(*count))
			}
		}
		lines = append(lines, i18n.T("{1}: {2}", topic.Topic, counts))
	}
	for _, note := range balance.Notes {
		result.Notes = append(result.Notes, d.text(note))
	}
	if d.details || len(balance.Missing) > 0 {
		lines = append(lines, balance.Notes...)
	}
	for _, x := range cluster.DiscardsOf(g) {
		result.Discards = append(result.Discards, groupDiscard{x.Discard, x.Intended(), x.First.UnixMilli(), x.Last.UnixMilli()})
		discards = append(discards, i18n.T("{1}: {2} {2|message|messages}, last at {3} ({4}): {5}", x.Topic, x.Count, x.Last, x.Cause, x.Remark))
	}
	d.section(i18n.T("Message balance:"), lines, !d.allClear)
	d.section(i18n.T("Not delivered:"), discards, !d.allClear)
	return result
}
