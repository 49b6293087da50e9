// SPDX-License-Identifier: Apache-2.0

// export.go: downloading dead letters and search results. JSON Lines holds whole messages; CSV is for spreadsheets.

package console

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// Limits of an export, which is built in memory so that it is either complete or fails.
const (
	maxExportedMessages = 100_000
	maxExportedBytes    = 32 << 20
)

func (rq *request) exportLinks(path string, query url.Values) []cell {
	links := []cell{{Text: i18n.T("Export CSV"), Link: path + ".csv?" + query.Encode()}}
	if rq.cfg.ConsoleBodies {
		links = append(links, cell{Text: i18n.T("Export JSON Lines (lossless)"), Link: path + ".jsonl?" + query.Encode()})
	}
	return links
}

// export is a file of messages, in the format that the request's path names.
type export struct {
	*request
	dead     *deadScan // nil unless dead letters are exported
	isCSV    bool
	file     bytes.Buffer // writes to it cannot fail
	messages int
}

func (rq *request) newExport(dead *deadScan) (*export, error) {
	e := &export{request: rq, dead: dead, isCSV: strings.HasSuffix(rq.path, ".csv")}
	if e.isCSV {
		// Excel needs the byte order mark to read UTF-8.
		e.file.WriteString("\uFEFFtime,id,topic,tries,keys,tag,broker,offset,body,queue,bodyIsExcerpt")
		if dead != nil {
			e.file.WriteString(",state")
		}
		e.file.WriteString("\n")
	} else if !rq.cfg.ConsoleBodies {
		return nil, reject(http.StatusForbidden, noBodies)
	}
	return e, nil
}

func (e *export) full() bool {
	return e.messages > maxExportedMessages || e.file.Len() > maxExportedBytes
}

func (e *export) add(m *adminclient.Message) {
	if e.full() {
		return
	}
	if e.messages++; e.isCSV {
		e.addCSV(m)
		return
	}
	body, compressed := e.wholeBody(m)
	if e.dead != nil {
		_ = adminclient.WriteDeadLetterJSONL(&e.file, m, body, compressed, e.dead.state(m))
		return
	}
	_ = adminclient.WriteJSONL(&e.file, m, body, compressed)
}

// addCSV adds a row. The cell bodyIsExcerpt says whether the body's cell differs from the body, because it is cut or escaped.
func (e *export) addCSV(m *adminclient.Message) {
	topic, c := realTopic(m), content{partial: true}
	if e.dead != nil {
		topic = originTopic(m, e.dead.group)
	}
	if e.cfg.ConsoleBodies {
		c = e.contentOf(m, maxShownBytes)
	}
	body, isText := textDecoder.apply(c)
	if gbk, isGBK := gbkDecoder.apply(c); !isText && isGBK {
		body = gbk
	}
	cells := []string{
		time.UnixMilli(m.StoreTimestampMs).Format(time.RFC3339), m.ID(), topic, decimal(m.ReconsumeTimes), m.Keys(), m.Tags(), m.Holder.Name, decimal(m.QueueOffset), body,
	}
	for i, cell := range cells {
		// Prefix cells that a spreadsheet would run as a formula (CSV injection).
		if cells[i] = i18n.English.Text(i18n.Lines(cell)); strings.IndexAny(strings.TrimSpace(cell), "=+-@") == 0 {
			cells[i] = "'" + cells[i]
		}
	}
	isExcerpt := c.partial || c.compressed || cells[len(cells)-1] != string(c.bytes)
	if cells = append(cells, decimal(m.QueueID), strconv.FormatBool(isExcerpt)); e.dead != nil {
		cells = append(cells, string(e.dead.state(m)))
	}
	_ = csv.NewWriter(&e.file).WriteAll([][]string{cells})
}

// addMatches adds the matching messages of each range, queue by queue.
func (e *export) addMatches(c criteria, ranges []*queueRange) {
	s := &scanner{request: e.request}
	adminclient.Each(ranges, func(_ int, r *queueRange) { s.narrow(r, c.fromMs, c.toMs) })
	for _, r := range ranges {
		e.failed(r.mq.BrokerName, e.ReadAll(r.addr, r.mq, r.from, r.end, func(m *adminclient.Message) bool {
			if e.matches(c, m) {
				e.add(m)
			}
			return !e.full()
		}))
	}
}

// finish sends the file, or fails if messages are missing, because the file could not show that it is incomplete.
func (e *export) finish(name string, incomplete bool) (*page, error) {
	if e.unreadable != nil {
		return nil, reject(http.StatusConflict, i18n.T("Export failed: {1}. Choose a time range without it, or use mqadmin printMsg.", e.unreadable))
	}
	if e.failUnknownBrokers(); incomplete || len(e.failures) > 0 || e.full() {
		return nil, reject(http.StatusConflict, i18n.T(
			"Export failed: some messages cannot be read within {1}, or they exceed {2} messages or {3}. Narrow the filter, or use mqadmin printMsg.",
			pageTimeout, maxExportedMessages, i18n.Bytes(maxExportedBytes)))
	}
	if e.isCSV {
		return e.download(name+".csv", e.file.Bytes())
	}
	return e.download(name+".jsonl", e.file.Bytes())
}

func (rq *request) exportDeadLetters() (*page, error) {
	_, queues, err := rq.deadQueues()
	f, filterErr := rq.formDeadFilter()
	e, exportErr := rq.newExport(rq.newDeadScan(rq.form.Get("group"), queues, f))
	if err = cmp.Or(err, filterErr, exportErr); err != nil {
		return nil, err
	}
	e.addMatches(e.dead.criteria(), e.dead.ranges)
	return e.finish("dead-letters", false)
}

// exportMessages exports all results of a search, not only those of the current page.
func (rq *request) exportMessages() (*page, error) {
	c, _, err := rq.searchCriteria(true)
	e, exportErr := rq.newExport(nil)
	switch err = cmp.Or(err, exportErr); {
	case err != nil:
		return nil, err
	case c.key != "":
		rq.form.Del("skip")
		search := rq.searchByKey(c, e)
		if search.capped {
			return nil, reject(http.StatusConflict, i18n.T(
				"Export failed: a Broker returns at most {1} messages per key and second, and this key has more. Export by topic and time instead.", maxByKey))
		}
		if search.unindexed != nil {
			return nil, reject(http.StatusConflict, i18n.T("Export failed: {1} has messageIndexEnable=false. Export by topic and time instead.", search.unindexed[0]))
		}
		return e.finish("messages", false)
	case c.topic == nil:
		return nil, reject(http.StatusBadRequest, i18n.T("Enter a topic, a message ID or a key."))
	}
	e.addMatches(c, topicRanges(c.topic))
	return e.finish("messages", false)
}
