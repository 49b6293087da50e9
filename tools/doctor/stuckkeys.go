// SPDX-License-Identifier: Apache-2.0

// stuckkeys.go: names the message groups that stall a queue in which an ordered group locks keys.

package doctor

import (
	"strconv"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

// nameKeys adds the message groups to the explanation of an unacknowledged message.
func (st *stall) nameKeys(p *diagnostics.KeyWindow) *stall {
	if p.MessageGroup != "" {
		st.evidence = join(i18n.T("Its message group is {1}.", strconv.Quote(p.MessageGroup)), st.evidence)
	}
	if p.Blocking != "" {
		st.evidence = join(st.evidence, describeBlocking(p))
	} else if p.MessageGroup != "" {
		st.evidence = join(st.evidence, i18n.T("Other message groups do not wait for it."))
	}
	return st
}

func describeBlocking(p *diagnostics.KeyWindow) i18n.Phrase {
	return i18n.T("The queue's window takes no more messages, so later message groups wait too: {1} has {2} of its {3} messages.",
		strconv.Quote(p.Blocking), p.BlockingCount, p.WindowCount)
}

// hotKey explains old messages in a queue that advances, if one message group has most of its full window.
func (s *Snapshot) hotKey(q *Queue) *stall {
	if q.seen == nil || q.Oldest < s.limits.MessageAge {
		return nil
	}
	p := &q.seen.Keys
	if !p.WindowFull || 2*p.BlockingCount <= p.WindowCount {
		return nil
	}
	return &stall{
		cause: "hot-key", severity: neverCritical, what: i18n.T("one message group fills the window"), evidence: describeBlocking(p),
		remedy: i18n.T("Its messages are consumed one at a time. Make the listener faster, or split the message group."),
	}
}
