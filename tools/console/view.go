// SPDX-License-Identifier: Apache-2.0

// view.go: the building blocks of pages. A field of type any holds a value that i18n.Language.Text can format. All
// values are plain text; only assets/page.html contains markup.

package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

type page struct {
	status    int    // the HTTP status; 0 means 200
	Nav       string // the entry of navLinks to highlight
	Title     any
	Lead      any
	Level     doctor.Level // severity icon of the title
	Live      bool         // the browser refreshes the page periodically
	RefreshMs int64        // the refresh interval of a live page; 0 means the default
	Narrow    bool
	Actions   []cell
	Notices   []cell
	Findings  []doctor.Finding
	ungrouped bool // findings of the same kind are listed singly instead of in one card
	Coverage  coverage
	Tiles     []tile
	Charts    *chartsBox
	Sections  []section
}

func (p *page) add(sections ...section) { p.Sections = append(p.Sections, sections...) }

// notice adds a banner, unless the page already has the same one.
func (p *page) notice(level doctor.Level, text any) {
	if !slices.ContainsFunc(p.Notices, func(c cell) bool { return i18n.English.Text(c.Text) == i18n.English.Text(text) }) {
		p.Notices = append(p.Notices, cell{Text: text, Level: level})
	}
}

// tile is a labelled value.
type tile struct {
	Label any
	Value cell
}

// section is a card on a page. Its non-empty parts are rendered in this order.
type section struct {
	Title, Lead any
	Folded      bool
	Facts       []tile
	Columns     []column
	Rows        []row
	Compact     bool  // on a phone, rows omit the column labels
	Empty       any   // the text to show if the table has no rows
	Form        *form // the section's form, which also submits the rows' checkboxes
	Code        i18n.Lines
	Tokens      []token // highlighted code, shown instead of Code
	Links       []cell
}

func (s *section) add(cells ...cell) { s.Rows = append(s.Rows, row{Cells: cells}) }

// token is a piece of highlighted code.
type token struct {
	Class string
	Text  i18n.Lines
}

type column struct {
	Label  any
	Number bool
	Link   string // URL that sorts by this column
	Sorted bool
}

func textColumn(label i18n.Phrase) column   { return column{Label: label} }
func numberColumn(label i18n.Phrase) column { return column{Label: label, Number: true} }

type row struct {
	Pick   string // value of the row's checkbox
	Picked bool
	Expand string // URL of the page whose sections script.js shows below the row on request
	Cells  []cell
}

type cell struct {
	Text  any
	Link  string
	Level doctor.Level
	Note  any        // small print below the text
	ID    bool       // the text is an ID, shown in monospace with a copy button
	Meter int        // if not 0, the cell shows a bar that is filled to this percentage
	Plan  url.Values // if set, the cell is a button that submits these values to preview a change
	More  []cell
	live  bool // see live
}

func text(value any) cell { return cell{Text: value} }

var (
	dash    = text("–")
	unknown = cell{Text: i18n.T("unknown"), Level: doctor.Warning}
)

func groupLink(name string) cell { return cell{Text: name, Link: pageURL("group", "name", name)} }
func topicLink(name string) cell { return cell{Text: name, Link: pageURL("topic", "name", name)} }

func queueName(mq protocol.MessageQueue) string {
	return fmt.Sprintf("%s/%d", mq.BrokerName, mq.QueueID)
}

// age shows how long ago a Unix time in milliseconds was, or a dash for 0.
func (rq *request) age(ms int64) cell {
	if ms <= 0 {
		return live(dash)
	}
	return live(text(i18n.T("{1} ago", rq.Clock.Since(time.UnixMilli(ms)))))
}

type form struct {
	Post    bool
	Action  string
	Hidden  url.Values
	Fields  []field
	Buttons []button
	Cancel  string // URL of the Cancel link
	Grid    bool   // lays the fields out in columns, with the buttons below
	Danger  bool   // the first button is red
}

type field struct {
	Label, Hint  any
	Error        any // why the submitted value was rejected
	Name, Value  string
	Type         string // an input type, "textarea" or "checkboxes"
	Options      []option
	Checked      map[string]bool // the checked option values of a "checkboxes" field
	Suggestions  []string
	Required     bool
	Autocomplete string
}

type option struct {
	Value string
	Text  any
}

// plainOptions returns form options whose labels equal their values.
func plainOptions(values ...string) (options []option) {
	for _, value := range values {
		options = append(options, option{value, value})
	}
	return options
}

func findOption(options []option, value string) (option, bool) {
	if at := slices.IndexFunc(options, func(o option) bool { return o.Value == value }); at >= 0 {
		return options[at], true
	}
	return option{}, false
}

type button struct {
	Text   any
	Change string // the kind of change that the button previews: a key of planners
}

// values builds url.Values from alternating names and values, omitting empty values.
func values(pairs ...string) url.Values {
	all := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			all.Add(pair[0], pair[1])
		}
	}
	return all
}

func pageURL(path string, pairs ...string) string { return path + "?" + values(pairs...).Encode() }

// with returns this page's URL with some parameters replaced. Sort order and filter stay in the URL, so links can be
// shared.
func (rq *request) with(pairs ...string) string {
	query := maps.Clone(rq.form)
	query.Del("page")
	maps.Copy(query, values(pairs...))
	return rq.path + "?" + query.Encode()
}

func decimal[N int | int32 | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// number returns a form value as a non-negative integer, or 0 if it is invalid.
func (rq *request) number(name string) int64 {
	n, _ := strconv.ParseInt(rq.form.Get(name), 10, 64)
	return max(n, 0)
}

// timeField returns an input for formTime. Its label names the server's time zone, which often differs from the user's.
func (rq *request) timeField(label i18n.Phrase, name, value string) field {
	return field{Label: i18n.T("{1} ({2})", label, i18n.Zone(rq.Clock.Now())), Name: name, Value: value, Type: "datetime-local"}
}

// formTime parses a form value in the server's time zone as Unix milliseconds. An empty value gives 0.
func (rq *request) formTime(name string) (int64, error) {
	given := strings.Replace(strings.TrimSpace(rq.form.Get(name)), "T", " ", 1)
	if given == "" {
		return 0, nil
	}
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04"} {
		if at, err := time.ParseInLocation(layout, given, time.Local); err == nil {
			return max(at.UnixMilli(), 1), nil
		}
	}
	return 0, invalid(name, i18n.T("{1} is not a time such as 2026-01-31 13:00:00.", given))
}

const pageRows = 100

// pageRange returns the range of rows on the current page, and adds pagination links to the section.
func (rq *request) pageRange(s *section, rows int64) (from, end int64) {
	n := min(rq.number("page"), max(rows-1, 0)/pageRows)
	from, end = n*pageRows, min((n+1)*pageRows, rows)
	if rows > pageRows {
		s.Links = append(s.Links, text(i18n.T("{1} to {2} of {3}", from+1, end, rows)))
	}
	if from > 0 {
		s.Links = append(s.Links, cell{Text: i18n.T("Previous"), Link: rq.with("page", decimal(n-1))})
	}
	if end < rows {
		s.Links = append(s.Links, cell{Text: i18n.T("Next"), Link: rq.with("page", decimal(n+1))})
	}
	return from, end
}

func paged[T any](rq *request, s *section, all []T) []T {
	from, end := rq.pageRange(s, int64(len(all)))
	return all[from:end]
}

func first[T any](n int, all []T) []T { return all[:min(n, len(all))] }

// sortable turns a column heading into a sort link. The default order is by lag.
func (rq *request) sortable(c *column, order string) {
	c.Link, c.Sorted = rq.with("sort", order), cmp.Or(rq.form.Get("sort"), "lag") == order
}

// filter returns a form that filters a list by name, and the matching predicate.
func (rq *request) filter(more ...field) (section, func(name string) bool) {
	part := strings.ToLower(strings.TrimSpace(rq.form.Get("q")))
	return section{Form: &form{
		Action: rq.path, Hidden: values("sort", rq.form.Get("sort")), Buttons: []button{{Text: i18n.T("Filter")}},
		Fields: append([]field{{Label: i18n.T("Name contains"), Name: "q", Value: rq.form.Get("q")}}, more...),
	}}, func(name string) bool { return strings.Contains(strings.ToLower(name), part) }
}
