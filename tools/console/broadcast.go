// SPDX-License-Identifier: Apache-2.0

// broadcast.go: the lag of each gRPC client of a broadcasting group, for the group's page.

package console

import (
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) broadcastTable(g *doctor.Group) section {
	s := section{Title: i18n.T("Broadcast clients"), Columns: []column{
		textColumn(i18n.T("Client")), textColumn(i18n.T("Topic")), numberColumn(i18n.T("Lag")), numberColumn(i18n.T("In flight")),
		numberColumn(i18n.T("Oldest")), textColumn(i18n.T("State")),
	}}
	for _, c := range paged(rq, &s, g.Clients) {
		state := text(i18n.T("consuming"))
		switch {
		case !c.Connected:
			state = text(i18n.T("disconnected; expires after 10 minutes"))
		case c.Stalled:
			state = cell{Text: i18n.T("stalled"), Level: doctor.Warning}
		case c.Lag == 0:
			state = text(i18n.T("caught up"))
		}
		s.add(text(c.ID), topicLink(c.Topic), text(c.Lag), text(c.Unacked), durationCell(c.Oldest), state)
	}
	return s
}
