// SPDX-License-Identifier: Apache-2.0

// resend.go: resending dead letters, and marking them as seen.

package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const maxResent = 1000 // the most dead letters that one action resends

// selection holds the dead letters on one Broker that a form selects.
type selection struct {
	adminclient.DeadLetters
	offsets []int64 // queue offsets of the selected dead letters, ascending
	resent  map[int64]bool
}

// resentOffsets returns the dead letters that were resent while older ones were still unseen. The committed "seen"
// offset cannot express such gaps, so the console keeps them in memory. The caller must not modify the map.
func (c *Console) resentOffsets(d adminclient.DeadLetters) map[int64]bool {
	return c.resent.get(adminclient.QueueText(d.Queue)).offsets
}

// resentLetters holds the offsets of resent dead letters, and their queue's state, to detect a recreated queue.
type resentLetters struct {
	queue   adminclient.DeadLetters
	offsets map[int64]bool
}

// queueReplaced reports whether the queue was deleted or truncated, so that old offsets now refer to other messages.
func (rq *request) queueReplaced(old, now adminclient.DeadLetters) bool {
	if now.End <= old.End {
		return now.End < old.End || now.NewestMs != old.NewestMs
	}
	m, err := rq.messageIn(now.Addr, now.Queue, old.End-1)
	return err == nil && m.StoreTimestampMs != old.NewestMs
}

// recordResent marks resent dead letters as seen, up to the first one that was not resent. It returns how many of the
// newly sent ones come after that gap and so still count as new.
func (rq *request) recordResent(c selection, sent map[int64]bool) (beyond int, err error) {
	seen := c.Seen
	for sent[seen] || c.resent[seen] {
		seen++
	}
	for offset := range sent {
		if offset > seen {
			beyond++
		}
	}
	if maps.Copy(sent, c.resent); seen > c.Seen {
		err = rq.MarkSeen(c.DeadLetters, seen)
	}
	maps.DeleteFunc(sent, func(offset int64, _ bool) bool { return err == nil && offset < seen })
	rq.resent.put(adminclient.QueueText(c.Queue), resentLetters{c.DeadLetters, sent})
	return beyond, err
}

func (rq *request) selectedLetters(resends bool) (g *doctor.Group, selected []selection, err error) {
	g, queues, err := rq.deadQueues()
	if err != nil {
		return nil, nil, err
	}
	picked, remaining := map[string][]int64{}, maxResent
	for _, pick := range rq.form["pick"] {
		mq, offset, err := parsePosition("", pick)
		if err != nil {
			return nil, nil, err
		}
		picked[mq.BrokerName] = append(picked[mq.BrokerName], offset)
	}
	for _, d := range queues {
		offsets, resent := slices.Compact(slices.Sorted(slices.Values(picked[d.Queue.BrokerName]))), rq.resentOffsets(d)
		if rq.form.Get("which") == "new" {
			offsets = nil
			for offset := d.Seen; offset < d.End && len(offsets) < maxResent; offset++ {
				if !resends || !resent[offset] {
					offsets = append(offsets, offset)
				}
			}
		}
		if offsets = first(remaining, slices.DeleteFunc(offsets, func(offset int64) bool { return offset < d.First || offset >= d.End })); len(offsets) > 0 {
			selected = append(selected, selection{d, offsets, resent})
			if resends {
				remaining -= len(offsets)
			}
		}
	}
	if selected == nil {
		return nil, nil, reject(http.StatusBadRequest, i18n.T("No dead letter is selected."))
	}
	return g, pinned(rq, "letters", selected), nil
}

// warnMissing adds a warning if selected dead letters are missing from the plan.
func (rq *request) warnMissing(p *plan, selected []selection) {
	missing := min(len(slices.Compact(slices.Sorted(slices.Values(rq.form["pick"])))), maxResent)
	for _, c := range selected {
		missing -= len(c.offsets)
	}
	if missing > 0 && rq.form.Get("which") != "new" {
		p.notice(doctor.Warning, i18n.T("{1} of the selected dead letters {1|is|are} left out: expired, or on an unreachable Broker.", missing))
	}
}

// checkUnchanged returns errOutdated if dead letters were resent or marked as seen since the preview.
func (rq *request) checkUnchanged(group string, selected []selection) error {
	for _, c := range selected {
		now, err := rq.DeadLettersAt(adminclient.Holder{Name: c.Queue.BrokerName, Addr: c.Addr}, group)
		if err != nil {
			return err
		}
		if now.Seen != c.Seen || !maps.Equal(rq.resentOffsets(now), c.resent) || rq.queueReplaced(c.DeadLetters, now) {
			return errOutdated
		}
	}
	return nil
}

func (rq *request) planSeen() (*plan, error) {
	g, selected, err := rq.selectedLetters(false)
	if err != nil {
		return nil, err
	}
	group, ends, count := g.Name, make([]int64, len(selected)), int64(0)
	for i, c := range selected {
		if ends[i] = max(slices.Max(c.offsets)+1, c.Seen); rq.form.Get("which") == "new" {
			ends[i] = c.End
		}
		count += ends[i] - c.Seen
	}
	p := &plan{title: i18n.T("Mark {1} dead {1|letter|letters} of {2} as seen", count, group), back: pageURL("dead", "group", group)}
	p.notice(doctor.Warning, i18n.T("This includes the selected dead letters and all earlier ones on the same Broker. They are kept and can still be resent."))
	rq.warnMissing(p, selected)
	p.execute = func(rq *request, o *outcome) error {
		err := rq.checkUnchanged(group, selected)
		for i := 0; i < len(selected) && err == nil; i++ {
			err = rq.MarkSeen(selected[i].DeadLetters, ends[i])
		}
		o.result = i18n.T("The dead letters are marked as seen.")
		return err
	}
	return p, nil
}

// letter is a dead letter and its destination. Plans do not hold message bodies.
type letter struct {
	link              cell
	offset, phyOffset int64
	storedMs          int64
	from, topic       string // the original topic, and the topic to resend to
	to                adminclient.Holder
}

func (rq *request) planResend() (*plan, error) {
	g, selected, err := rq.selectedLetters(true)
	if err != nil {
		return nil, err
	}
	group, toAll := g.Name, rq.form.Get("to") == "topic"
	if !toAll && g.Online != nil {
		if info, err := rq.RunningAt(g.Via.Addr, group, g.Online.ConnectionSet[0].ClientID, false); err == nil && info.Ordered() {
			return nil, errNoRetries(group)
		}
	}
	letters, byTopic := make([][]letter, len(selected)), map[string]int{}
	var times []int64
	seen := 0
	for i, c := range selected {
		if letters[i], err = rq.readLetters(c, g, toAll); err != nil {
			return nil, err
		}
		for _, l := range letters[i] {
			times = append(times, l.storedMs)
			if byTopic[l.from]++; l.offset < c.Seen || c.resent[l.offset] {
				seen++
			}
		}
	}
	p := &plan{title: i18n.T("Resend {1} dead {1|letter|letters} to {2}", len(times), group), back: pageURL("dead", "group", group)}
	if toAll {
		p.title = i18n.T("Resend {1} dead {1|letter|letters} of {2} to every group", len(times), group)
		p.notice(doctor.Warning, i18n.T("Groups that already consumed these messages will receive them a second time."))
	}
	if seen > 0 {
		p.notice(doctor.Warning, i18n.T("Of these, {1} {1|is|are} marked as seen and may have been resent before.", seen))
	}
	rq.warnMissing(p, selected)
	if len(times) == maxResent {
		p.notice(doctor.Warning, i18n.T("At most {1} messages are resent at a time. Repeat the action for the rest.", maxResent))
	}
	p.Tiles = []tile{
		{i18n.T("Messages"), text(len(times))}, {i18n.T("Oldest"), rq.age(slices.Min(times))}, {i18n.T("Newest"), rq.age(slices.Max(times))}, {i18n.T("Consumers"), rq.consumerCount(g)},
	}
	s := section{Lead: i18n.T("The messages keep their IDs, and their retry count restarts at 0."), Columns: []column{textColumn(i18n.T("Topic")), numberColumn(i18n.T("Messages")), textColumn(i18n.T("Recipients"))}}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		recipients := text(i18n.T("{1} only", group))
		if toAll {
			recipients = live(consumerGroupsCell(rq.cluster.Topic(topic)))
			p.dependsOn(readerNames(rq.cluster.Topic(topic)))
		}
		s.add(text(topic), text(byTopic[topic]), recipients)
	}
	p.add(s)
	p.execute = func(rq *request, o *outcome) error { return rq.resendAll(group, selected, letters, o) }
	return p, nil
}

// readLetters reads the selected dead letters, with one read for each run of consecutive offsets.
func (rq *request) readLetters(c selection, g *doctor.Group, toAll bool) (letters []letter, routeErr error) {
	for len(letters) < len(c.offsets) {
		had := len(letters)
		err := rq.Read(c.Addr, c.Queue, c.offsets[had], slices.Max(c.offsets)+1, func(m *adminclient.Message) bool {
			if len(letters) == len(c.offsets) || m.QueueOffset != c.offsets[len(letters)] {
				return false
			}
			l, err := rq.routeLetter(m, g, toAll)
			letters, routeErr = append(letters, l), err
			return err == nil
		})
		if err = cmp.Or(err, routeErr); err != nil || len(letters) == had {
			return nil, cmp.Or(err, errNoMessage())
		}
	}
	return letters, nil
}

func errNoRetries(group string) error {
	return reject(http.StatusConflict, i18n.T("{1} consumes in order or has no retry topic, so messages cannot be resent to it alone. Resend them to every group of the topic.", group))
}

// routeLetter chooses the topic and Broker through which a dead letter reaches its own group, or all groups.
func (rq *request) routeLetter(m *adminclient.Message, g *doctor.Group, toAll bool) (letter, error) {
	l := letter{link: messageLink(m), offset: m.QueueOffset, phyOffset: m.PhyOffset, storedMs: m.StoreTimestampMs, from: strings.Clone(originTopic(m, g.Name))}
	if toAll {
		if t := rq.cluster.Topic(l.from); t == nil || t.System { // the name comes from a property that any producer can set
			return l, reject(http.StatusConflict, i18n.T("No Broker currently accepts messages for {1}.", l.from))
		}
		l.topic = l.from
	} else if l.topic = retryTopicOf(g, l.from); l.topic == "" {
		return l, errNoRetries(g.Name)
	}
	b, err := rq.writableBroker(l.topic, m.Holder.Name)
	if err == nil {
		l.to = b.Holder
	}
	return l, err
}

// retryTopicOf returns the retry topic that a group reads, or "". POP and gRPC consumers have one per topic.
func retryTopicOf(g *doctor.Group, topic string) string {
	if g.Broadcasts() {
		return ""
	}
	usual := message.RetryTopic(g.Name)
	if g.Online != nil && g.Online.SubscriptionTable[usual].Topic != "" {
		return usual
	}
	for _, name := range []string{message.PopRetryTopicV2(topic, g.Name), message.PopRetryTopic(topic, g.Name), usual} {
		if slices.ContainsFunc(g.Readings, func(r *doctor.Reading) bool { return r.Topic == name }) {
			return name
		}
	}
	return ""
}

func (rq *request) resendAll(group string, selected []selection, letters [][]letter, o *outcome) error {
	if err := rq.checkUnchanged(group, selected); err != nil {
		return err
	}
	s := section{Columns: []column{textColumn(i18n.T("Message")), textColumn(i18n.T("Result"))}}
	sent, unconfirmed, unmarked := 0, 0, 0
	var stop any // why the remaining dead letters are not sent; nil while sending continues
	for i, c := range selected {
		done := map[int64]bool{}
		for _, l := range letters[i] {
			if rq.Clock.Since(o.at) > pageTimeout/2 { // leave time to mark the sent letters as seen
				stop = i18n.T("not sent: timeout")
			}
			failure, result := stop, text(i18n.T("sent"))
			if failure == nil {
				stored, err := rq.resend(group, c, l)
				if failure = err; errors.Is(err, errDeadAgain) {
					failure, stop = i18n.T("returned to the dead-letter queue: the group consumes in order"), i18n.T("not sent")
				} else if err == nil && !stored.Safe() { // stored but unconfirmed: counts as sent, to avoid a duplicate
					unconfirmed, result = unconfirmed+1, cell{Text: i18n.T("sent, but not confirmed: {1}", stored.Status), Level: doctor.Warning}
				}
			}
			if failure != nil { // list failures first
				s.Rows = slices.Insert(s.Rows, len(s.Rows)-sent, row{Cells: []cell{l.link, {Text: failure, Level: doctor.Critical}}})
				continue
			}
			s.add(l.link, result)
			sent, done[l.offset] = sent+1, true
		}
		beyond, err := rq.recordResent(c, done)
		if unmarked += beyond; err != nil {
			o.notice(doctor.Warning, i18n.T("Failed to mark the dead letters as seen: {1}", err))
		}
		o.details += fmt.Sprintf("%s: %d between the offsets %d and %d; ", c.Queue.BrokerName, len(c.offsets), c.offsets[0], slices.Max(c.offsets))
	}
	if unmarked > 0 {
		o.notice(doctor.Warning, i18n.T("{1} of them still {1|counts|count} as new, because an older dead letter is still new.", unmarked))
	}
	o.result, o.failed = i18n.T("Sent: {1} of {2}.", sent, len(s.Rows)), sent < len(s.Rows)
	if o.unconfirmed = unconfirmed > 0; o.unconfirmed {
		o.result = i18n.T("{1} Not confirmed: {2}.", o.result, unconfirmed)
	}
	o.add(s)
	return nil
}

// deliveryProperties are removed on resend: they would delay the copy, make it transactional or continue its retry
// count.
var deliveryProperties = []string{
	message.PropDelay, message.PropRealTopic, message.PropRealQID, message.PropTranMsg, message.PropTransactionChecks, message.PropWait,
	message.PropReconsumeTime, message.PropMaxReconsumeTimes, message.PropConsumeStartTime, message.PropRetryTopic, message.PropCRC32,
	message.PropPopCK, message.PropFirstPopTime, message.PropMinOffset, message.PropMaxOffset, message.PropInnerMultiDispatch, message.PropInnerMultiOffset,
	message.PropOriginGroup,
}

var errDeadAgain = errors.New("the Broker moved the resent message to the dead-letter queue")

// resend sends a copy of one dead letter. All copies go to queue 0, so that they keep their order.
func (rq *request) resend(group string, c selection, l letter) (*adminclient.Stored, error) {
	m, err := rq.MessageAt(adminclient.Holder{Addr: c.Addr}, c.Queue.Topic, l.phyOffset)
	if err != nil {
		return nil, err
	}
	properties := message.ParseProperties(m.Properties)
	maps.DeleteFunc(properties, func(name, _ string) bool {
		return slices.Contains(deliveryProperties, name) || strings.HasPrefix(name, "TIMER_")
	})
	properties[message.PropResendID] = rand.Text()
	if l.topic != l.from {
		properties[message.PropRetryTopic] = l.from // consumers see this property as the message's topic
		properties[message.PropOriginGroup] = group
	}
	stored, err := rq.Store(l.to.Addr, protocol.SendHeader{
		ProducerGroup: producerGroup, Topic: l.topic, DefaultTopic: message.DefaultTopic, BornTimestampMs: m.BornTimestampMs, Flag: m.Flag,
		SysFlag: m.SysFlag & (message.FlagCompressed | message.CompressMask), Properties: message.EncodeProperties(properties),
	}, m.Body)
	if err != nil {
		return nil, err
	}
	if _, at, err := message.ParseOffsetMsgID(stored.MsgID); err == nil && l.topic != l.from {
		if now, err := rq.MessageAt(l.to, l.topic, at); err == nil && message.IsDLQTopic(now.Topic) {
			return nil, errDeadAgain
		}
	}
	return stored, nil
}
