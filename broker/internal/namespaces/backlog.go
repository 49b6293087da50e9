// SPDX-License-Identifier: Apache-2.0

// backlog.go: the unconsumed messages that a declaration or its deletion would take from a namespace.

package namespaces

import (
	"fmt"
	"slices"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// backlog is what the clients of a namespace have yet to consume. Dead letters do not count, because operators read them under their
// stored names.
type backlog struct {
	messages int64
	examples []string // some of their topics and groups
	unknown  int64    // scheduled messages whose topics the timer does not know
}

// backlogOf counts the messages under the stored names of a namespace, or else under the plain names that it uses.
func (r *Registry) backlogOf(ns string, qualified bool) (b backlog) {
	const maxExamples = 3
	if !qualified && len(r.namesOf(ns)) == 0 {
		return b
	}
	for _, left := range r.deps.Remaining() {
		if left.Kind == diagnostics.KindScheduled && left.Topic == message.TimerTopic {
			b.unknown += left.Count
			continue
		}
		group, _, _ := strings.Cut(left.Group, "+") // a POP retry topic also names its topic
		res := resource{protocol.ResourceGroup, group}
		if group == "" || (!qualified && r.useOf(res).hasUnknownUsers()) {
			res, _ = r.ownedAs(protocol.ResourceTopic, left.Topic)
		}
		inUse := namespace.Of(res.name) == ns
		if !qualified {
			inUse = r.useOf(res).isOf(ns) || r.effectiveOwner(res) == ns
		}
		if !inUse || left.Kind == diagnostics.KindDeadLetter || left.Kind == diagnostics.KindReserved {
			continue
		}
		if b.messages += left.Count; !slices.Contains(b.examples, res.String()) && len(b.examples) < maxExamples {
			b.examples = append(b.examples, res.String())
		}
	}
	return b
}

func (b backlog) isEmpty() bool { return b.messages == 0 && b.unknown == 0 }

func (b backlog) String() string {
	if b.messages == 0 {
		return fmt.Sprintf("up to %d scheduled messages, whose topics this broker does not know because they predate its start", b.unknown)
	}
	return fmt.Sprintf("%d unconsumed messages, such as those of the %s", b.messages, strings.Join(b.examples, ", the "))
}

// hiddenError rejects a change that gives a namespace's clients other names, unless the backlog is empty.
func (b backlog) hiddenError(ns, alternative string) error {
	if b.isEmpty() {
		return nil
	}
	return protocol.Errorf(protocol.InvalidParameter,
		"the clients of the namespace %s would no longer see %s. Wait until they are consumed, %sor leave them behind with --force", ns, b, alternative)
}

// releasedError rejects the release of a namespace's plain names, unless the backlog is empty.
func (b backlog) releasedError(ns string) error {
	if b.isEmpty() {
		return nil
	}
	return protocol.Errorf(protocol.InvalidParameter,
		"another namespace could take over the names of %s, and get %s. Wait until they are consumed, or release them with --force", ns, b)
}
