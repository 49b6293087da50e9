// SPDX-License-Identifier: Apache-2.0

// redrive.go: the previews of redriving and discarding dead letters. deadrun.go executes them.

package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	wholeFilter      = "filter" // the value of the field "which" that selects by the filter instead of by ticked rows
	previewedLetters = 10       // of each Broker
)

var problemTexts = map[deadletter.Problem]i18n.Phrase{
	deadletter.NoGroup:         i18n.T("the group does not exist on the Broker"),
	deadletter.NoTopic:         i18n.T("their topic does not exist on the Broker"),
	deadletter.UnknownConsumer: i18n.T("the Broker cannot detect the kind of the group's consumers, so choose it in the form"),
	deadletter.NoRetries:       i18n.T("the group broadcasts or consumes lite topics, so it reads no retry topic"),
	deadletter.RetryUnreadable: i18n.T("the group's retry topic is not readable"),
	deadletter.NameTooLong:     i18n.T("the name of the group's retry topic is too long for its consumers"),
}

func problemText(p deadletter.Problem) any {
	if phrase, known := problemTexts[p]; known {
		return phrase
	}
	return p.Text()
}

// deadChange is a redrive or discard, with what its preview has found.
type deadChange struct {
	discard bool
	job     adminclient.DeadLetterJob
	found   *adminclient.DeadLetterResult
	count   int64 // the found dead letters that can be changed
}

// ownRoutes queries routes with the console's permissions, so that a user needs none on the dead-letter topic.
type ownRoutes struct{ user, console adminclient.Caller }

func (c ownRoutes) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.GetRouteInfoByTopic {
		return c.console.Call(ctx, addr, req)
	}
	return c.user.Call(ctx, addr, req)
}

func (rq *request) deadAdmin(ctx context.Context) *adminclient.Admin {
	return new(rq.admin(ctx, ownRoutes{rq.transport(rq.viewer), rq.transport(nil)}))
}

func (rq *request) planRedrive() (*plan, error) {
	p, g, c, err := rq.planDeadChange(false)
	if err != nil {
		return nil, err
	}
	p.title = i18n.T("Redrive {1} dead {1|letter|letters} to {2}", c.count, g.Name)
	p.Tiles = []tile{{i18n.T("Messages"), text(c.count)}, {i18n.T("Consumers"), live(rq.consumerCount(g))}}
	if c.job.Rate > 0 {
		p.Tiles = append(p.Tiles, tile{i18n.T("Limit per second"), text(c.job.Rate)})
	}
	p.Sections[0].Lead = i18n.T("Only {1} receives the messages. They keep their IDs, and their retry count restarts at 0.", g.Name)
	if slices.Contains(c.job.Selection.States, deadletter.Redriven) {
		job := c.job
		job.Selection.States, job.List = []deadletter.State{deadletter.Redriven}, 0
		again, err := rq.previewDeadLetters(job)
		if err != nil {
			return nil, err
		} else if again.Count() > 0 {
			p.notice(doctor.Warning, i18n.T("{1} of them {1|was|were} redriven before, and may be processed twice.", again.Count()))
		}
	}
	return p, nil
}

func (rq *request) planDiscard() (*plan, error) {
	p, g, c, err := rq.planDeadChange(true)
	if err != nil {
		return nil, err
	}
	p.title = i18n.T("Discard {1} dead {1|letter|letters} of {2}", c.count, g.Name)
	p.Sections[0].Lead = i18n.T("They no longer count as new. They are kept until they expire, and can still be redriven.")
	return p, nil
}

// planDeadChange returns a plan without a title, whose first section counts the dead letters by topic.
func (rq *request) planDeadChange(discard bool) (*plan, *doctor.Group, *deadChange, error) {
	g, queues, err := rq.deadQueues()
	f, filterErr := rq.formDeadFilter()
	if err = cmp.Or(err, filterErr); err != nil {
		return nil, nil, nil, err
	}
	if err := rq.authorize(rq.viewer, remoting.OnGroup(g.Name, actions[protocol.RedriveDeadLetters])); err != nil {
		return nil, nil, nil, err
	}
	c, p := &deadChange{discard: discard}, &plan{back: "dead?" + f.query(g.Name).Encode()}
	changeable, stateless := splitStateless(queues)
	if changeable == nil && stateless != nil {
		return nil, nil, nil, reject(http.StatusConflict, cannotRedrive(stateless))
	}
	picks, err := rq.formDeadJob(c, g.Name, f, changeable)
	if err != nil {
		return nil, nil, nil, err
	}
	if c.found, err = rq.previewDeadLetters(c.job); err != nil {
		return nil, nil, nil, err
	}
	if err := c.addTopics(p); err != nil {
		return nil, nil, nil, err
	}
	if missing := picks - c.found.Count(); missing > 0 {
		p.notice(doctor.Warning, i18n.T("{1} of the selected dead letters {1|is|are} left out: in another state, expired, or on an unreachable Broker.", missing))
	}
	if stateless != nil {
		p.notice(doctor.Warning, cannotRedrive(stateless))
	}
	if picks == 0 {
		p.add(f.facts())
		p.commands = []string{rq.command(c.commandWords()...)}
		for _, b := range rq.unreachedBrokers(g, queues) {
			p.notice(doctor.Warning, i18n.T("The dead letters on {1} are left out, because it does not respond.", b))
		}
	}
	p.add(c.sample())
	p.execute = c.execute
	return p, g, c, nil
}

// unreachedBrokers returns the Brokers of a group that may have dead letters besides queues.
func (rq *request) unreachedBrokers(g *doctor.Group, queues []adminclient.DeadLetters) []string {
	names := slices.Clone(g.Silent)
	for _, b := range rq.cluster.AllServing() {
		if b.Err != nil {
			names = append(names, b.Name)
		}
	}
	for _, d := range g.Dead {
		names = append(names, d.Holder.Name)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return slices.ContainsFunc(queues, func(d adminclient.DeadLetters) bool { return d.Holder.Name == name })
	})
}

// formDeadJob sets the job of a change, and returns the number of ticked rows that it is limited to, or 0.
func (rq *request) formDeadJob(c *deadChange, group string, f deadFilter, queues []adminclient.DeadLetters) (picks int64, err error) {
	c.job = adminclient.DeadLetterJob{Group: group, Selection: f.Selection, Consumer: deadletter.Consumer(rq.form.Get("consumer")), List: previewedLetters}
	if rate := strings.TrimSpace(rq.form.Get("rate")); rate != "" && !c.discard {
		if c.job.Rate, err = strconv.Atoi(rate); err != nil || c.job.Rate < 1 {
			return 0, invalid("rate", i18n.T("Enter a whole number above 0, or nothing for no limit."))
		}
	}
	byFilter := rq.form.Get("which") == wholeFilter
	request := deadletter.Request{Selection: f.Selection, Consumer: c.job.Consumer}
	switch {
	case request.Validate() != nil:
		return 0, errBadForm()
	case byFilter && f.text != "":
		return 0, invalid("which", i18n.T("With a filter on the body, apply the filter and tick rows."))
	case c.discard && !slices.Contains(f.States, deadletter.New):
		return 0, invalid("which", i18n.T("Only new dead letters can be discarded."))
	}
	if c.discard {
		c.job.Selection.States = []deadletter.State{deadletter.New}
	}
	picked := map[string][]int64{}
	if !byFilter {
		for _, pick := range slices.Compact(slices.Sorted(slices.Values(rq.form["pick"]))) {
			mq, offset, err := parsePosition("", pick)
			if err != nil {
				return 0, err
			}
			picked[mq.BrokerName], picks = append(picked[mq.BrokerName], offset), picks+1
		}
		if picks == 0 {
			return 0, invalid("which", i18n.T("No dead letter is selected."))
		}
	}
	scopes := []adminclient.DeadLetterScope{}
	for _, d := range queues {
		if offsets := picked[d.Holder.Name]; byFilter || offsets != nil {
			scopes = append(scopes, adminclient.DeadLetterScope{BrokerName: d.Holder.Name, Offsets: offsets, Before: d.Before})
		}
	}
	c.job.Scopes = pinned(rq, "scopes", scopes)
	return picks, nil
}

func (rq *request) previewDeadLetters(job adminclient.DeadLetterJob) (*adminclient.DeadLetterResult, error) {
	found, err := rq.deadAdmin(rq.Ctx).PreviewDeadLetters(job)
	if err != nil && errors.Is(rq.Ctx.Err(), context.DeadlineExceeded) {
		err = reject(http.StatusConflict, i18n.T("The dead letters cannot be counted within {1}. Use mqadmin redrive.", pageTimeout))
	}
	return found, err
}

// addTopics sets count and adds the table of topics. It returns an error if there is nothing to change.
func (c *deadChange) addTopics(p *plan) error {
	counts := map[deadletter.TopicCount]int64{}
	for _, part := range c.found.Parts {
		for _, t := range part.Topics {
			key := deadletter.TopicCount{Topic: t.Topic}
			if !c.discard {
				key.RetryTopic, key.Problem = t.RetryTopic, t.Problem
			}
			counts[key] += t.Count
		}
	}
	s := section{Columns: []column{textColumn(i18n.T("Topic")), numberColumn(i18n.T("Messages"))}}
	if !c.discard {
		s.Columns = append(s.Columns, textColumn(i18n.T("Destination")))
	}
	reason := i18n.T("No dead letter matches. They may have been redriven or discarded already.")
	for _, t := range slices.SortedFunc(maps.Keys(counts), func(a, b deadletter.TopicCount) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.RetryTopic, b.RetryTopic), cmp.Compare(a.Problem, b.Problem))
	}) {
		if t.Problem != "" {
			reason = i18n.T("{1} dead {1|letter|letters} from {2} cannot be redriven: {3}.", counts[t], cmp.Or(t.Topic, "?"), problemText(t.Problem))
			p.notice(doctor.Warning, reason)
			continue
		}
		c.count += counts[t]
		s.add(first(len(s.Columns), []cell{text(t.Topic), text(counts[t]), text(t.RetryTopic)})...)
	}
	if p.add(s); c.count == 0 {
		return reject(http.StatusConflict, reason)
	}
	return nil
}

func (f deadFilter) facts() section {
	s := section{Title: i18n.T("Filter")}
	for _, field := range f.fields {
		if o, ok := findOption(field.Options, field.Value); ok {
			s.Facts = append(s.Facts, tile{field.Label, text(o.Text)})
		} else if field.Value != "" {
			s.Facts = append(s.Facts, tile{field.Label, text(field.Value)})
		}
	}
	return s
}

// sample lists the first dead letters of each Broker.
func (c *deadChange) sample() section {
	s := section{Title: i18n.T("Dead letters"), Compact: true, Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Dead since")), textColumn(i18n.T("Keys")), textColumn(i18n.T("State")),
	}}
	for _, part := range c.found.Parts {
		for _, l := range part.Letters {
			s.add(text(i18n.Shorten(l.MessageID, 80)), cell{Text: i18n.Instant(l.DeadMs), Note: part.BrokerName}, text(l.Keys), text(stateNames[l.State]))
		}
	}
	if int64(len(s.Rows)) < c.found.Count() {
		s.Links = []cell{text(i18n.T("{1} to {2} of {3}", 1, len(s.Rows), c.found.Count()))}
	}
	return s
}

// commandWords returns the mqadmin command of a change that selects by its filter.
func (c *deadChange) commandWords() []string {
	s, words := c.job.Selection, []string{"redrive", "-g", c.job.Group}
	add := func(option, value, unset string) {
		if value != unset {
			words = append(words, option, value)
		}
	}
	var states []string
	for _, state := range s.States {
		states = append(states, string(state))
	}
	add("--state", strings.Join(states, ","), string(deadletter.New))
	add("-t", s.Topic, "")
	add("--tag", s.Tag, "")
	add("-k", s.Key, "")
	add("-i", strings.Join(s.IDs, ","), "")
	add("-b", decimal(s.BeginMs), "0")
	add("-e", decimal(s.EndMs), "0")
	if c.discard {
		return append(words, "--discard")
	}
	add("--rate", decimal(c.job.Rate), "0")
	add("--consumer", string(c.job.Consumer), "")
	return words
}
