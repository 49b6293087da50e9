// SPDX-License-Identifier: Apache-2.0

// finding.go: the result of a rule, and which results concern a group, a topic or a Broker.

package doctor

import (
	"slices"
	"strings"
	"time"

	"rocketd/tools/i18n"
)

// Level is the severity of a finding.
type Level int

const (
	OK       Level = iota
	Warning        // needs attention, or will become critical
	Critical       // messages are not getting through now
)

func (l Level) String() string { return [...]string{"fine", "watch", "wrong"}[l] }

// Label returns the level's name for people. String is for scripts.
func (l Level) Label() i18n.Phrase {
	return [...]i18n.Phrase{i18n.T("OK"), i18n.T("Warning"), i18n.T("Critical")}[l]
}

// Finding is the result of a rule. With the Level OK it is an observation or a note, which raise no alert.
type Finding struct {
	Kind     string // the type of problem, as listed in docs/reference/findings.md
	Level    Level
	Subject  string // the name of the affected consumer group, topic or server
	Group    *Group // nil unless the subject is a consumer group
	What     i18n.Phrase
	Evidence i18n.Phrase
	Remedy   i18n.Phrase
	Command  string // mqadmin command that shows details or fixes the problem
	Page     string // console page with details, including the query string

	ID         string    // identifies the problem across snapshots for as long as it lasts
	Since      time.Time // when the problem began, as far as that is known
	Topic      string    // the topic that the finding is about, if it is not about a group
	ServerSide bool      // the cause is on a server, so restarting consumers or skipping messages cannot help

	detail string        // distinguishes findings with the same kind and subject
	cause  string        // distinguishes findings of one kind that need different remedies
	grace  time.Duration // how long the problem must last before it is reported

	topics []string // if not nil, the only topics that a finding about a Broker or a group concerns

	recurred time.Time // when a loss last occurred; that ends an earlier dismissal without a duration

	isNote             bool // healthy applications have it too, so it does not withhold the all-clear
	anyGroup           bool // the finding is about a rejected client whose group is unknown
	brokerUnregistered bool // the finding reports a Broker that no NameServer lists any more
}

// observation returns a result with a measured effect on messages that may be intended, brief or over.
func observation(what, evidence, advice i18n.Phrase) *Finding {
	return &Finding{What: what, Evidence: evidence, Remedy: advice}
}

func note(what, evidence, advice i18n.Phrase) *Finding {
	return observation(what, evidence, advice).noteIf(true)
}

func (f *Finding) noteIf(harmless bool) *Finding {
	if harmless {
		f.Level, f.isNote = OK, true
	}
	return f
}

// Severity names the severity: Critical, Warning, Observation or Note.
func (f Finding) Severity() i18n.Phrase {
	switch {
	case f.isNote:
		return i18n.T("Note")
	case f.Level == OK:
		return i18n.T("Observation")
	}
	return f.Level.Label()
}

// Sentences returns one line for each result, but only the first few of each type.
func Sentences(results []Finding) (lines []i18n.Phrase) {
	const maxEqual = 10
	for _, equal := range GroupEqual(results) {
		for _, f := range equal[:min(len(equal), maxEqual)] {
			lines = append(lines, i18n.T("{1}: {2}. {3} {4} [{5}]", f.Subject, f.What, f.Evidence, f.Remedy, f.Kind))
		}
		if len(equal) > maxEqual {
			lines = append(lines, i18n.T("{1} more", len(equal)-maxEqual))
		}
	}
	return lines
}

// join concatenates the sentences that are not empty.
func join(sentences ...i18n.Phrase) (text i18n.Phrase) {
	for _, next := range sentences {
		if text.IsZero() {
			text = next
		} else if !next.IsZero() {
			text = i18n.T("{1} {2}", text, next)
		}
	}
	return text
}

func findingID(kind, subject, detail string) string {
	return strings.TrimSuffix(kind+"/"+subject+"/"+detail, "/")
}

// GroupEqual groups findings that differ only in their subject and numbers. It keeps their order.
func GroupEqual(findings []Finding) (groups [][]Finding) {
	type key struct {
		kind, cause string
		level       Level
	}
	sizes := map[key]int{} // preallocation sizes: growing the slices would copy thousands of findings repeatedly
	for i := range findings {
		sizes[key{findings[i].Kind, findings[i].cause, findings[i].Level}]++
	}
	index := map[key]int{}
	for _, f := range findings {
		k := key{f.Kind, f.cause, f.Level}
		i, known := index[k]
		if !known {
			i, index[k], groups = len(groups), len(groups), append(groups, make([]Finding, 0, sizes[k]))
		}
		groups[i] = append(groups[i], f)
	}
	return groups
}

// About returns the findings about a consumer group, a Broker, or a topic and its consumer groups, and about the servers that
// they depend on. known is false if nothing has that name.
func (s *Snapshot) About(name string) (found []Finding, known bool) {
	known = s.hasName(name) || slices.ContainsFunc(s.Findings, func(f Finding) bool { return f.Subject == name })
	return s.selectAbout(name, s.Findings), known
}

func (s *Snapshot) hasName(name string) bool {
	return s.groups[name] != nil || s.topics[name] != nil || s.serving[name] != nil
}

func (s *Snapshot) selectAbout(name string, results []Finding) (found []Finding) {
	groups, topics, brokers := map[*Group]bool{}, map[string]bool{}, map[string]bool{name: true}
	if g := s.groups[name]; g != nil {
		groups[g] = true
		for _, r := range g.Readings {
			topics[r.Topic] = true
		}
		for _, b := range g.Brokers {
			brokers[b.Name] = true
		}
	}
	if t := s.topics[name]; t != nil {
		for _, r := range t.Readers {
			groups[r.Group] = true
		}
		for _, p := range t.Parts {
			brokers[p.Broker.Name] = true
		}
	}
	blocked, registered := s.blockedReaders(name), s.hasName(name)
	for _, f := range results {
		relevant := true // findings about NameServers and unreachable Brokers concern every name
		switch b := s.serving[f.Subject]; {
		case f.Group != nil:
			relevant = groups[f.Group]
		case f.Topic != "" || f.Kind == "consumption-blocked" && b == nil:
			relevant = f.Topic == name || f.Subject == name || topics[f.Topic]
		case b != nil && b.Err == nil:
			relevant = brokers[b.Name] || f.Kind == "store-lost" // the Broker no longer knows which topics and groups it had
		}
		if f.topics != nil && f.Subject != name && registered {
			relevant = relevant && slices.ContainsFunc(f.topics, func(topic string) bool { return topic == name || topics[topic] })
		}
		if relevant || f.anyGroup && !registered || f.Kind == "consumption-blocked" && blocked[f.Subject] {
			found = append(found, f)
		}
	}
	return found
}

// PendingObservation returns how much longer queues with old messages must be observed to know whether they are stalled.
func (s *Snapshot) PendingObservation() (wait time.Duration) {
	for _, g := range s.Groups {
		for _, q := range g.Behind {
			if g.Online != nil && !q.blocked && q.Oldest >= min(s.limits.MessageAge, s.limits.LagAge) {
				wait = max(wait, s.limits.Stall-q.Unmoved)
			}
		}
	}
	return wait
}

// Unsure reports whether a problem is suspected but not yet confirmed, so the cluster cannot be called healthy yet.
func (s *Snapshot) Unsure() bool {
	return s.Unconfirmed > 0 || (s.At.Sub(s.firstAt) < s.limits.Stall && s.PendingObservation() > 0)
}
