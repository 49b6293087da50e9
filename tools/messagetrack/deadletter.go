// SPDX-License-Identifier: Apache-2.0

// deadletter.go: the state of a message whose latest copy is a dead letter.

package messagetrack

import (
	"rocketd/internal/model/deadletter"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// The states of an Outcome for a dead letter that is no longer new.
const (
	DeadLetterDiscarded = "dead-letter-discarded"
	Redriven            = "redriven"
)

func (g *groupTrace) deadLetterOutcome(m *adminclient.Message) Outcome {
	o := outcome(DeadLetter, doctor.Critical, i18n.T("Not consumed: it is in the dead-letter queue {1}", m.Topic))
	if b := g.Cluster.Serving(m.Holder.Name); b != nil && b.LacksRedrive() {
		o.add(i18n.T("{1} cannot redrive dead letters, and does not record which ones were handled.", b.Name))
		return o
	}
	states, err := g.Admin.DeadLetterStates(m.Holder, g.name, []int64{m.QueueOffset})
	switch states[m.QueueOffset] {
	case deadletter.Discarded:
		return outcome(DeadLetterDiscarded, doctor.OK, i18n.T("Not consumed: it became a dead letter, which was discarded"))
	case deadletter.Redriven:
		return outcome(Redriven, doctor.OK, i18n.T("Redriven from the dead-letter queue"), i18n.T("Its copy was not found, so what became of it is unknown."))
	case deadletter.New:
	}
	if g.failed(m.Holder.Name, err) {
		o.addCaveat(i18n.T("Whether it was redriven or discarded could not be read: {1}", err))
	} else {
		o.add(i18n.T("Fix the cause, then redrive it in the console or with {1}", i18n.Command("redrive", "-g", g.name, "-i", m.ID())))
	}
	return o
}
