// SPDX-License-Identifier: Apache-2.0

// search.go: the global search box and the message search: by ID or key (keysearch.go), or by scanning queues (scan.go).

package console

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/simplifiedchinese"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) search() (*page, error) {
	q := strings.TrimSpace(rq.form.Get("q"))
	switch g, t := rq.cluster.Group(q), rq.cluster.Topic(q); {
	case q == "":
		return rq.seeOther("messages")
	case g != nil && t == nil:
		return rq.seeOther(groupLink(q).Link)
	case t != nil && g == nil:
		return rq.seeOther(topicLink(q).Link)
	}
	_, matches := rq.filter()
	names := section{Title: i18n.T("Names")}
	for _, g := range rq.cluster.Groups {
		if len(names.Facts) < pageRows/2 && matches(g.Name) {
			names.Facts = append(names.Facts, tile{i18n.T("Group"), groupLink(g.Name)})
		}
	}
	for _, t := range rq.cluster.Topics {
		if len(names.Facts) < pageRows && !t.System && matches(t.Name) {
			names.Facts = append(names.Facts, tile{i18n.T("Topic"), topicLink(t.Name)})
		}
	}
	p := &page{Nav: "messages", Title: i18n.T("Search for {1}", q)}
	search := rq.searchByKey(criteria{key: q}, nil)
	found := search.messages()
	if len(names.Facts) > 0 {
		p.add(names)
	} else if len(found) == 1 && search.isComplete() && rq.failures == nil {
		return rq.seeOther(messageLink(found[0]).Link)
	}
	s := rq.traceSummary(p, rq.tracer().FollowAll(found))
	search.addExcerpts(s.Rows)
	search.describeLimits(&s)
	if p.add(s); len(found) > 0 {
		p.Actions = append([]cell{{Text: i18n.T("List the messages"), Link: pageURL("messages", "key", q)}}, rq.exportLinks("messages", values("key", q))...)
	}
	return p, nil
}

// criteria are the conditions of a message search.
type criteria struct {
	topic          *doctor.Topic // the topic to search; nil means all topics
	key, tag, text string
	fromMs, toMs   int64
	dead           *deadScan // if set, its filter must select the message too
}

func (rq *request) matches(c criteria, m *adminclient.Message) bool {
	if c.dead != nil && c.dead.state(m) == "" {
		return false
	}
	if c.key != "" && !strings.EqualFold(m.ID(), c.key) && !strings.EqualFold(m.MsgID, c.key) && !hasKeys(m, strings.Split(c.key, message.KeySeparator)) {
		return false
	}
	return (c.tag == "" || strings.TrimSpace(m.Tags()) == c.tag) && m.StoreTimestampMs >= c.fromMs && (c.toMs == 0 || m.StoreTimestampMs <= c.toMs) &&
		(c.text == "" || containsText(rq.contentOf(m, maxDecompressedBytes).bytes, c.text))
}

// containsText reports whether a body contains a text in UTF-8 or, if the body is not UTF-8, in GBK.
func containsText(body []byte, text string) bool {
	if found := bytes.Contains(body, []byte(text)); found || utf8.Valid(body) {
		return found
	}
	gbk, err := simplifiedchinese.GBK.NewEncoder().Bytes([]byte(text))
	return err == nil && bytes.Contains(body, gbk)
}

func hasKeys(m *adminclient.Message, keys []string) bool {
	own := strings.Split(m.Keys(), message.KeySeparator)
	return !slices.ContainsFunc(keys, func(key string) bool { return key != "" && !slices.Contains(own, key) })
}

// formCriteria parses the search conditions other than the topic, and returns their form fields.
func (rq *request) formCriteria(withTimes bool) (c criteria, fields []field, err error) {
	c = criteria{key: strings.TrimSpace(rq.form.Get("key")), tag: strings.TrimSpace(rq.form.Get("tag"))}
	fields = []field{{Label: i18n.T("ID or key"), Name: "key", Value: c.key}, {Label: i18n.T("Tag"), Name: "tag", Value: c.tag}}
	if rq.cfg.ConsoleBodies {
		c.text = rq.form.Get("text")
		fields = append(fields, field{Label: i18n.T("Body contains"), Name: "text", Value: c.text})
	}
	if !withTimes {
		return c, fields, nil
	}
	fields = append(fields, rq.timeField(i18n.T("From"), "from", rq.form.Get("from")), rq.timeField(i18n.T("To"), "to", rq.form.Get("to")))
	var toErr error
	c.fromMs, err = rq.formTime("from")
	if c.toMs, toErr = rq.formTime("to"); c.toMs > 0 {
		c.toMs += 999 // include the whole second
		if c.fromMs > c.toMs {
			toErr = invalid("to", i18n.T("The end of the time range is before its start."))
		}
	}
	return c, fields, cmp.Or(err, toErr)
}

// topicField suggests the names of user topics.
func (rq *request) topicField() field {
	const maxSuggestions = 1000
	f := field{Label: i18n.T("Topic"), Name: "topic", Value: rq.form.Get("topic"), Autocomplete: "off"}
	for _, t := range rq.cluster.Topics {
		if !t.System && len(f.Suggestions) < maxSuggestions {
			f.Suggestions = append(f.Suggestions, t.Name)
		}
	}
	return f
}

// searchCriteria is formCriteria with a topic.
func (rq *request) searchCriteria(withTimes bool) (c criteria, fields []field, err error) {
	c, fields, err = rq.formCriteria(withTimes)
	fields = append([]field{rq.topicField()}, fields...)
	if name := strings.TrimSpace(rq.form.Get("topic")); name != "" && err == nil {
		c.topic, err = rq.findTopic(name)
		err = inField("topic", err)
	}
	return c, fields, err
}

func (rq *request) messages() (*page, error) {
	c, fields, err := rq.searchCriteria(true)
	f := &form{Action: "messages", Buttons: []button{{Text: i18n.T("Search")}}, Fields: fields}
	p := &page{Nav: "messages", Title: i18n.T("Messages"), Lead: i18n.T("Enter a topic, a message ID or a key."), Sections: []section{{Form: f}}}
	if c.topic != nil {
		p.Actions = []cell{{Text: i18n.T("Live tail"), Link: pageURL("tail", "topic", c.topic.Name, "key", c.key, "tag", c.tag, "text", c.text)}}
	}
	var found section
	switch {
	case err != nil:
		rq.showError(p, f, err)
		return p, nil
	case c.key != "":
		found = rq.searchByKey(c, nil).table()
		if len(found.Rows) > 0 {
			p.Actions = append(p.Actions, cell{Text: i18n.T("Show the state for each group"), Link: pageURL("trace", "key", c.key, "topic", rq.form.Get("topic"))})
		}
	case c.topic != nil:
		found = rq.scanTopic(c)
		if pending := rq.pendingInSearch(c); len(pending.Rows) > 0 {
			p.add(pending)
			found.Empty = i18n.T("No delivered message matches.")
		}
	case c != criteria{}:
		rq.showError(p, f, invalid("topic", i18n.T("A search by tag, body or time also needs a topic or a key.")))
		return p, nil
	default:
		return p, nil
	}
	if p.add(found); len(found.Rows) > 0 {
		p.Actions = append(p.Actions, rq.exportLinks("messages", rq.form)...)
	}
	return p, nil
}

// noMatchYet replaces "No message was found" while a search can be continued.
var noMatchYet = i18n.T("No match so far. The search is not finished.")

func messageTable() section {
	return section{Title: i18n.T("Messages"), Compact: true, Empty: i18n.T("No message was found."), Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Stored")), textColumn(i18n.T("Topic")), textColumn(i18n.T("Keys")), textColumn(i18n.T("Tag")),
	}}
}

// messageRow returns a row of messageTable. It does not keep the message's body in memory.
func (rq *request) messageRow(m *adminclient.Message) row {
	id := messageLink(m)
	id.Note = rq.excerpt(m)
	return row{Expand: rq.contentURL(m), Cells: []cell{id, text(i18n.Instant(m.StoreTimestampMs)), rq.topicCell(m), text(m.Keys()), text(m.Tags())}}
}

// topicCell names a message's topic and its position there. A pending message has none yet.
func (rq *request) topicCell(m *adminclient.Message) cell {
	name := strings.Clone(realTopic(m))
	c := topicLink(name)
	switch {
	case !isHeld(m):
		c.Note = positionOf(m)
	case rq.cluster.Topic(name) == nil:
		c = cell{Text: name, Note: i18n.T("The topic {1} does not exist on any reachable Broker.", name)}
	default:
		c.Note = m.Holder.Name
	}
	return c
}

// failUnknownBrokers reports the Brokers that have never responded. Their topics are unknown, so no query of a search fails.
func (rq *request) failUnknownBrokers() {
	for _, b := range rq.cluster.AllServing() {
		if b.Err != nil && !slices.ContainsFunc(rq.cluster.Topics, func(t *doctor.Topic) bool { return slices.Contains(topicBrokers(t.Parts), b) }) {
			rq.failed(b.Name, b.Err)
		}
	}
}

func (rq *request) maySearch(topic string) bool {
	return rq.authorize(rq.viewer, remoting.OnTopic(topic, protocol.Sub|protocol.Get)) == nil
}

// scanTopic searches a topic by reading its queues, newest messages first.
func (rq *request) scanTopic(c criteria) section {
	s := messageTable()
	s.Rows, s.Links = (&scanner{request: rq, criteria: c, ranges: topicRanges(c.topic), direction: newestFirst, maxRows: pageRows, render: rq.messageRow}).run()
	if slices.ContainsFunc(s.Links, func(link cell) bool { return link.Link != "" }) {
		s.Empty = noMatchYet
	}
	return s
}
