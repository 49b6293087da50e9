// SPDX-License-Identifier: Apache-2.0

// balance.go: the tables of a group's message balance and of discarded messages.

package console

import (
	"slices"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) balanceTable(g *doctor.Group) section {
	balance := doctor.ReadBalance(&rq.Admin, g)
	s := section{Title: i18n.T("Message balance"), Empty: i18n.T("Nothing to show."), Columns: []column{textColumn(i18n.T("Topic"))}}
	for _, label := range balance.Columns {
		s.Columns = append(s.Columns, numberColumn(label))
	}
	for _, topic := range first(pageRows, balance.Topics) {
		cells := []cell{topicLink(topic.Topic)}
		for _, count := range topic.Counts() {
			cells = append(cells, text(*count))
		}
		s.add(cells...)
	}
	for _, note := range balance.Notes {
		s.Links = append(s.Links, text(note))
	}
	return s
}

// discardTables returns a table of the most recent discards, or nothing if there are none.
func (rq *request) discardTables(title i18n.Phrase, all []doctor.Discards) []section {
	if len(all) == 0 {
		return nil
	}
	s := section{Title: title, Columns: []column{
		textColumn(i18n.T("Topic")), textColumn(i18n.T("Cause")), numberColumn(i18n.T("Messages")), numberColumn(i18n.T("Latest")), textColumn(i18n.T("Client")),
	}}
	slices.SortStableFunc(all, func(a, b doctor.Discards) int { return b.Last.Compare(a.Last) })
	for _, d := range first(pageRows, all) {
		topic, cause, client := dash, cell{Text: d.Cause}, dash
		if d.Topic != "" {
			topic = topicLink(d.Topic)
		}
		if !d.Intended() {
			cause.Level = doctor.Warning
		}
		if d.Group != "" || d.Topic == "" || rq.authorize(rq.viewer, remoting.OnTopic(d.Topic, protocol.Get)) == nil {
			if cause.Note = d.Remark; d.Client != "" {
				client = text(d.Client)
			}
		}
		s.add(topic, cause, text(d.Count), rq.age(d.Last.UnixMilli()), client)
	}
	return []section{s}
}

// discardedPending returns the table of transactions and scheduled messages that were discarded instead of delivered.
func (rq *request) discardedPending() []section {
	return rq.discardTables(i18n.T("Discarded transactions and scheduled messages"), slices.DeleteFunc(slices.Clone(rq.cluster.Discards), func(d doctor.Discards) bool {
		return d.Cause != diagnostics.CauseUnresolved && d.Cause != diagnostics.CauseUndeliverable
	}))
}
