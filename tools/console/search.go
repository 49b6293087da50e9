// SPDX-License-Identifier: Apache-2.0

// search.go: the global search box and the message search: by ID or key through the index, or by scanning queues.

package console

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/text/encoding/simplifiedchinese"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const maxByKey = 64 // the most messages that a Broker returns for one key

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
	found := rq.queryIndex(criteria{key: q}, nil)
	if len(names.Facts) > 0 {
		p.add(names)
	} else if len(found.Rows) == 1 && found.Links == nil && rq.failures == nil {
		return rq.seeOther(found.Rows[0].Cells[0].Link)
	}
	if p.add(found); len(found.Rows) > 0 {
		p.Actions = rq.exportLinks("messages", values("key", q))
	}
	return p, nil
}

// criteria are the conditions of a message search.
type criteria struct {
	topic          *doctor.Topic // the topic to search; nil means all topics
	key, tag, text string
	fromMs, toMs   int64
}

func (rq *request) matches(c criteria, m *adminclient.Message) bool {
	if c.key != "" && m.ID() != c.key && m.MsgID != c.key && !hasKeys(m, strings.Split(c.key, message.KeySeparator)) {
		return false
	}
	return (c.tag == "" || m.Tags() == c.tag) && m.StoreTimestampMs >= c.fromMs && (c.toMs == 0 || m.StoreTimestampMs <= c.toMs) &&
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
	c = criteria{key: strings.TrimSpace(rq.form.Get("key")), tag: rq.form.Get("tag")}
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

// searchCriteria parses the form of the message search.
func (rq *request) searchCriteria() (c criteria, fields []field, err error) {
	c, fields, err = rq.formCriteria(true)
	if name := strings.TrimSpace(rq.form.Get("topic")); name != "" && err == nil {
		c.topic, err = rq.findTopic(name)
		err = inField("topic", err)
	}
	return c, fields, err
}

func (rq *request) messages() (*page, error) {
	c, fields, err := rq.searchCriteria()
	f := &form{Action: "messages", Buttons: []button{{Text: i18n.T("Search")}}, Fields: append([]field{rq.topicField()}, fields...)}
	p := &page{Nav: "messages", Title: i18n.T("Messages"), Lead: i18n.T("Enter a topic, a message ID or a key."), Sections: []section{{Form: f}}}
	if c.topic != nil {
		p.Actions = []cell{{Text: i18n.T("Live tail"), Link: pageURL("tail", "topic", c.topic.Name, "key", c.key, "tag", c.tag, "text", c.text)}}
	}
	switch {
	case err != nil:
		rq.showError(p, f, err)
	case c.key != "":
		p.add(rq.queryIndex(c, nil))
	case c.topic != nil:
		p.add(rq.scanTopic(c))
	}
	if len(p.Sections) > 1 && len(p.Sections[1].Rows) > 0 {
		p.Actions = append(p.Actions, rq.exportLinks("messages", rq.form)...)
	}
	return p, nil
}

func messageTable() section {
	return section{Title: i18n.T("Messages"), Compact: true, Empty: i18n.T("No message was found."), Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Stored")), textColumn(i18n.T("Topic")), textColumn(i18n.T("Keys")), textColumn(i18n.T("Tag")),
	}}
}

// messageRow returns a row of messageTable. It does not keep the message's body in memory.
func (rq *request) messageRow(m *adminclient.Message) row {
	id, topic := messageLink(m), topicLink(m.Topic)
	id.Note, topic.Note = rq.excerpt(m), positionOf(m)
	return row{Expand: rq.contentURL(m), Cells: []cell{id, text(i18n.Instant(m.StoreTimestampMs)), topic, text(m.Keys()), text(m.Tags())}}
}

// hits collects search results, without their bodies.
type hits struct {
	mu   sync.Mutex
	rows map[string]hit             // the messages found, keyed by their page's URL to drop duplicates
	each func(*adminclient.Message) // if not nil, it is called once for each result, under mu
}

type hit struct {
	ms, offset int64
	id         string
	row        row
}

func (rq *request) addHit(h *hits, m *adminclient.Message) {
	r := rq.messageRow(m)
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, known := h.rows[r.Cells[0].Link]; !known && h.each != nil {
		h.each(m)
	}
	h.rows[r.Cells[0].Link] = hit{m.StoreTimestampMs, m.PhyOffset, strings.Clone(m.ID()), r}
}

func (h *hits) has(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(h.rows)), func(one hit) bool { return one.id == id })
}

// table lists the results, newest first.
func (h *hits) table() section {
	s := messageTable()
	for _, one := range slices.SortedFunc(maps.Values(h.rows), func(a, b hit) int { return cmp.Or(cmp.Compare(b.ms, a.ms), cmp.Compare(b.offset, a.offset)) }) {
		s.Rows = append(s.Rows, one.row)
	}
	return s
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

// topicsToSearch returns the topics to query. The system topics that hold delayed, scheduled and half messages come
// last.
func (rq *request) topicsToSearch(w criteria) []*doctor.Topic {
	topics := []*doctor.Topic{w.topic}
	if w.topic == nil {
		topics = slices.DeleteFunc(slices.Clone(rq.cluster.Topics), func(t *doctor.Topic) bool { return t.System || !rq.maySearch(t.Name) })
	}
	for _, name := range []string{message.ScheduleTopic, message.TimerTopic, message.HalfTopic} {
		if t := rq.cluster.Topic(name); t != nil && t != w.topic && rq.maySearch(name) {
			topics = append(topics, t)
		}
	}
	return topics
}

// showPending reports whether to list a delayed, scheduled or half message: only if its delivered copy was not found.
func (rq *request) showPending(w criteria, h *hits, m *adminclient.Message) bool {
	_, recalls := m.Property(message.PropTimerDelUniqKey)
	return !recalls && (w.topic == nil || w.topic.Name == realTopic(m)) && rq.maySearch(realTopic(m)) && !h.has(m.ID())
}

// queryIndex searches the key index. The index is per topic, so without a topic it queries each one until time runs
// out. The result has a Lead or Links if it is incomplete. each may be nil.
func (rq *request) queryIndex(w criteria, each func(*adminclient.Message)) section {
	h := &hits{rows: map[string]hit{}, each: each}
	if m, err := rq.messageByID("", "", w.key); err == nil {
		rq.addHit(h, m)
		return h.table()
	} else if errors.Is(err, adminclient.ErrUnreadable) {
		rq.failed("Broker", err)
		return h.table()
	}
	topics, keys := rq.topicsToSearch(w), strings.Split(w.key, message.KeySeparator) // each key is indexed separately
	var capped atomic.Bool
	next, inTime := int(min(rq.number("skip"), int64(len(topics)))), rq.searchBudget()
	for ; next < len(topics) && len(h.rows) < pageRows && inTime(); next++ {
		waiting := topics[next].System && topics[next] != w.topic
		adminclient.Each(topics[next].Parts, func(_ int, p doctor.Part) {
			for _, kind := range []string{adminclient.IndexedKeys, adminclient.IndexedIDs} {
				found, err := rq.QueryAt(p.Broker.Holder, adminclient.Query{Topic: topics[next].Name, Key: keys[0], Kind: kind, Most: maxByKey, FromMs: w.fromMs, ToMs: cmp.Or(w.toMs, math.MaxInt64)})
				rq.failed(p.Broker.Name, err)
				capped.CompareAndSwap(false, len(found) >= maxByKey)
				for _, m := range found {
					if rq.failed(p.Broker.Name, rq.Ctx.Err()) {
						return
					}
					if (!waiting || rq.showPending(w, h, m)) && rq.matches(w, m) {
						rq.addHit(h, m)
					}
				}
			}
		})
	}
	s := h.table()
	if capped.Load() {
		s.Lead = i18n.T("A Broker returns at most {1} messages per key. Narrow the time range to see others.", maxByKey)
	}
	if next < len(topics) {
		s.Links = []cell{text(i18n.T("Searched {1} of {2} topics.", next, len(topics))), {Text: i18n.T("Continue"), Link: rq.with("skip", decimal(next))}}
	}
	return s
}

// scanTopic searches a topic by reading its queues, newest messages first.
func (rq *request) scanTopic(c criteria) section {
	s := messageTable()
	s.Rows, s.Links = (&scanner{request: rq, criteria: c, ranges: topicRanges(c.topic), direction: newestFirst, maxRows: pageRows, render: rq.messageRow}).run()
	return s
}
