// SPDX-License-Identifier: Apache-2.0

// deadletter.go: the state of a message whose latest copy is a dead letter.

package messagetrack

import (
	"rocketd/internal/model/deadletter"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// The states of an Outcome for a dead letter that is no longer new.
const (
	DeadLetterDeleted   = "dead-letter-deleted"
	DeadLetterDiscarded = "dead-letter-discarded"
	Redriven            = "redriven"
)

func (g *groupTrace) deadLetterOutcome(m *adminclient.Message) Outcome {
	o := outcome(DeadLetter, doctor.Critical, i18n.T("Not consumed: it is in the dead-letter queue {1}", m.Topic))
	if b := g.Cluster.Serving(m.Holder.Name); b != nil && b.LacksRedrive() {
		o.add(i18n.T("{1} cannot redrive dead letters, and does not record which ones were handled.", b.Name))
		return o
	}
	state, err := g.Admin.DeadLetterState(g.name, m)
	if g.failed(m.Holder.Name, err) {
		o.addCaveat(i18n.T("Whether it was redriven or discarded could not be read: {1}", err))
		return o
	}
	switch state {
	case deadletter.Discarded:
		return outcome(DeadLetterDiscarded, doctor.OK, i18n.T("Not consumed: it became a dead letter, which was discarded"))
	case deadletter.Redriven:
		return outcome(Redriven, doctor.OK, i18n.T("Redriven from the dead-letter queue"), i18n.T("Its copy was not found, so what became of it is unknown."))
	case deadletter.New:
		o.add(i18n.T("Fix the cause, then redrive it in the console or with {1}", i18n.Command("redrive", "-g", g.name, "-i", m.ID())))
	default:
		o = outcome(DeadLetterDeleted, doctor.Critical, i18n.T("Not consumed: it became a dead letter, which has been deleted"),
			i18n.T("It has expired, or {1} was deleted, for example with its group. It cannot be redriven.", m.Topic))
	}
	return o
}

// noteStrandedRedrive explains a redriven copy that waits for remoting push consumers while consumers of another kind are connected.
func (g *groupTrace) noteStrandedRedrive(o *Outcome) {
	retry := message.RetryTopic(g.name)
	if o.State != Waiting || o.Retry.Topic != retry || g.group.Online == nil || len(g.group.Online.SubscriptionTable) == 0 {
		return
	}
	if _, subscribed := g.group.Online.SubscriptionTable[retry]; !subscribed {
		o.Summary, o.Level = i18n.T("Not consumed: it was redriven to {1}, which the connected consumers do not read", retry), max(o.Level, doctor.Warning)
		o.add(i18n.T("If the group has moved to gRPC, redrive it again with {1}",
			i18n.Command("redrive", "-g", g.name, "-i", o.Retry.ID(), "--state", "redriven", "--consumer", "grpc")))
	}
}
