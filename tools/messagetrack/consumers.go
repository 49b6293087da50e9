// SPDX-License-Identifier: Apache-2.0

// consumers.go: which members of a group subscribe to a message, and which one owns its queue. A Broker keeps only one
// subscription per group and topic, so the members themselves are queried.

package messagetrack

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxMembers    = 64              // members of a group that are queried
	maxMemberTime = 3 * time.Second // for the members of all groups together
)

// member is a connected consumer. info is nil if it has not responded, or reports no subscription, as gRPC clients do.
type member struct {
	id   string
	info *adminclient.RunningInfo
}

// membersOf returns a group's consumers. Unless query is true, they are only listed.
func (t *Tracer) membersOf(g *doctor.Group, query bool) []member {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known, ok := t.members[g.Name]; ok || g.Online == nil {
		return known
	}
	var all []member
	for _, c := range g.Online.ConnectionSet {
		all = append(all, member{id: c.ClientID})
	}
	slices.SortFunc(all, func(a, b member) int { return cmp.Compare(a.id, b.id) })
	if all = slices.Compact(all); !query {
		return all
	}
	began := t.Admin.Clock.Now()
	adminclient.Each(first(maxMembers, all), func(i int, m member) {
		a := t.Admin
		if a.Timeout = maxMemberTime - t.memberTime - a.Clock.Since(began); a.Timeout > 0 {
			if info, err := a.RunningAt(g.Via.Addr, g.Name, m.id, false); err == nil && len(info.SubscriptionSet) > 0 {
				all[i].info = info
			}
		}
	})
	t.members[g.Name], t.memberTime = all, t.memberTime+t.Admin.Clock.Since(began)
	return all
}

// consumers is how the members of a group relate to one record.
type consumers struct {
	members    []member
	known      int           // members with a known subscription
	assumed    int           // of those, the ones for which the Broker's subscription of the group is used
	rejecting  []i18n.Phrase // for each known member that does not want the record, why not
	subscribed bool          // a known member subscribes to the record's topic
	owners     []string      // members that have the record's queue assigned
	unowned    bool          // all members have reported their queues, and none has the record's

	popsBroadcast bool // the members are gRPC broadcast clients
}

func (g *groupTrace) consumersOf(m *adminclient.Message, isLite, needOwner bool) *consumers {
	c := &consumers{members: g.membersOf(g.group, !isLite && (needOwner || g.group.Consumers() > 1))}
	c.unowned, c.popsBroadcast = len(c.members) > 0 && !isLite, len(g.group.Clients) > 0
	for _, one := range c.members {
		info := cmp.Or(one.info, &adminclient.RunningInfo{SubscriptionSet: slices.Collect(maps.Values(g.group.Online.SubscriptionTable))})
		if held, ok := info.MQTable[QueueOf(m)]; ok && !held.Droped {
			c.owners = append(c.owners, one.id)
		}
		c.unowned = c.unowned && one.info != nil && info.Pushes() && len(info.MQPopTable) == 0
		if len(info.SubscriptionSet) == 0 || isLite || m.Topic != g.topic { // a retry has passed the filter before
			continue
		}
		if c.known++; one.info == nil {
			c.assumed++
		}
		at := slices.IndexFunc(info.SubscriptionSet, func(s protocol.SubscriptionData) bool { return s.Topic == m.Topic })
		if at < 0 {
			c.rejecting = append(c.rejecting, i18n.T("{1} subscribes only to {2}.", one.id, cmp.Or(info.Topics(), message.RetryTopic(g.name))))
		} else if why, rejects := g.rejects(info.SubscriptionSet[at], m); rejects {
			c.rejecting = append(c.rejecting, i18n.T("{1} subscribes to {2}, but {3}.", one.id, info.SubscriptionSet[at].SubString, why))
		}
		c.subscribed = c.subscribed || at >= 0
	}
	return c
}

func (c *consumers) allReject() bool { return c.known > 0 && len(c.rejecting) == len(c.members) }

// reasons says which members do not want the record, and for how many that is not certain.
func (c *consumers) reasons() []i18n.Phrase {
	lines := slices.Clone(first(maxDetails, c.rejecting))
	if len(lines) > 0 && !c.allReject() {
		lines = append(lines, i18n.T("Other members subscribe to this message. With different subscriptions in one group, messages can be skipped."))
	}
	if c.assumed > 0 && len(c.members) > 1 {
		lines = append(lines, i18n.T("{1} of {2} consumers did not report their own subscription, so the Broker's was used.", c.assumed, len(c.members)))
	}
	return lines
}

// rejection describes a record that no member wants.
func (c *consumers) rejection(m *adminclient.Message) Outcome {
	o := outcome(Filtered, doctor.Warning, i18n.T("Filtered out: it does not match the group's subscription"), c.reasons()...)
	if !c.subscribed {
		o.State, o.Summary = NotSubscribed, i18n.T("Not consumed: the group does not subscribe to {1}", m.Topic)
	}
	o.Uncertain = c.assumed > 0 && len(c.members) > 1
	return o
}

// broadcast describes a record for a broadcasting group, whose offsets only the members know.
func (c *consumers) broadcast(m *adminclient.Message) Outcome {
	if c.popsBroadcast {
		return outcome(Unknown, doctor.OK, i18n.T("Unknown: each client of this group consumes it separately. The group's page and doctor show their lag"))
	}
	o := outcome(Unknown, doctor.OK, i18n.T("Unknown: in broadcasting mode each consumer stores its own offset, and failed messages are not retried"))
	for _, one := range first(maxDetails, c.members) {
		switch held, ok := cmp.Or(one.info, &adminclient.RunningInfo{}).MQTable[QueueOf(m)]; {
		case ok && held.CommitOffset > m.QueueOffset:
			o.add(i18n.T("The offset of {1} is beyond it: that consumer has received or skipped it.", one.id))
		case ok:
			o.add(i18n.T("The offset of {1} has not passed it.", one.id))
		}
	}
	o.add(first(maxDetails, c.rejecting)...)
	return o
}

// rejects evaluates a subscription as the Broker and the client do, and says why it does not match.
func (t *Tracer) rejects(sub protocol.SubscriptionData, m *adminclient.Message) (why i18n.Phrase, rejects bool) {
	if !filter.IsTag(sub.ExpressionType) {
		expression, err := filter.Compile(sub.SubString)
		if err != nil {
			return i18n.T("that is not valid SQL92: {1}", err), true
		}
		return t.propertiesIn(sub.SubString, m), !expression.Matches([]byte(m.Properties))
	}
	parsed, err := filter.ParseTags(sub.Topic, sub.SubString)
	switch {
	case sub.ClassFilterMode, err != nil, parsed.SubString == protocol.SubscribeAll, slices.Contains(parsed.TagsSet, m.Tags()):
		return why, false
	case m.Tags() == "":
		return i18n.T("the message has no tag"), true
	case strings.Contains(strings.ToLower(sub.SubString), strings.ToLower(m.Tags())):
		return i18n.T("the message has the tag {1}; tags are compared exactly, and separated only by ||", m.Tags()), true
	}
	return i18n.T("the message has the tag {1}", m.Tags()), true
}

// sqlWord matches a string literal, a number, a keyword or a property name.
var sqlWord = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`'[^']*'|[\w$.]+`) })

// propertiesIn shows the properties of a record that an SQL92 expression refers to.
func (t *Tracer) propertiesIn(expression string, m *adminclient.Message) i18n.Phrase {
	if t.HideProperties {
		return i18n.T("the message's properties do not match")
	}
	var values i18n.List
	seen := map[string]bool{}
	for _, word := range sqlWord().FindAllString(expression, maxListed) {
		keyword := slices.Contains(strings.Fields("AND OR NOT IN IS NULL BETWEEN TRUE FALSE CONTAINS STARTSWITH ENDSWITH"), strings.ToUpper(word))
		if keyword || seen[word] || strings.ContainsAny(word[:1], "'.0123456789") {
			continue
		}
		seen[word] = true
		if value, ok := m.Property(word); ok {
			values = append(values, word+"="+value)
		} else {
			values = append(values, i18n.T("no property {1}", word))
		}
	}
	if values == nil {
		return i18n.T("the message's properties do not match")
	}
	return i18n.T("the message has {1}", i18n.List(first(maxDetails, values)))
}
