// SPDX-License-Identifier: Apache-2.0

// tail.go: the live tail of a topic. Each refresh reads the newest messages again, so the console keeps no state for it.

package console

import (
	"cmp"
	"time"

	"rocketd/tools/i18n"
)

const (
	tailRows    = 20 // about two screens of a phone; a link shows pageRows
	tailRefresh = 2 * time.Second
)

func (rq *request) tail() (*page, error) {
	t, err := rq.findTopic(rq.form.Get("topic"))
	c, fields, criteriaErr := rq.formCriteria(false)
	if err = cmp.Or(err, criteriaErr); err != nil {
		return nil, err
	}
	rows := int(min(max(rq.number("rows"), tailRows), pageRows))
	p := &page{
		Nav: "topics", Title: i18n.T("Live tail of {1}", t.Name), Live: !rq.form.Has("paused"), RefreshMs: tailRefresh.Milliseconds(),
		Lead: i18n.T("The newest {1} messages, refreshed every {2}. No consumer offset changes.", rows, tailRefresh),
	}
	toggle := cell{Text: i18n.T("Pause"), Link: rq.with("paused", "1")}
	if !p.Live {
		toggle = cell{Text: i18n.T("Resume"), Link: pageURL("tail", "topic", t.Name, "key", c.key, "tag", c.tag, "text", c.text, "rows", rq.form.Get("rows"))}
	}
	p.Actions = []cell{toggle, {Text: i18n.T("Show the topic"), Link: topicLink(t.Name).Link}}
	s := messageTable()
	s.Title, s.Form = nil, &form{Action: "tail", Hidden: values("topic", t.Name, "rows", rq.form.Get("rows")), Fields: fields, Buttons: []button{{Text: i18n.T("Filter")}}}
	var links []cell
	s.Rows, links = (&scanner{request: rq, criteria: c, ranges: topicRanges(t), direction: newestFirst, maxRows: rows, render: rq.messageRow}).run()
	if s.Links = first(1, links); len(s.Rows) == rows { // show "Scanned 1 to N" only if the filter matched few messages
		if s.Links = nil; rows < pageRows {
			s.Links = []cell{{Text: i18n.T("Show the newest {1}", pageRows), Link: rq.with("rows", decimal(pageRows))}}
		}
	}
	p.add(s)
	return p, nil
}
