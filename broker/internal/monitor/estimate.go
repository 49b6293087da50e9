// SPDX-License-Identifier: Apache-2.0

// estimate.go: the number of messages that a group's filter matches, for all lag metrics. Each scrape counts within a budget, keeps
// its counts for the next one, and extrapolates the rest. So the result becomes exact, and one matching message is found behind any
// number of others. Java: ConsumerLagCalculator.calculateMessageCount, which samples each queue again in every scrape.

package monitor

import (
	"cmp"
	"math"
	"slices"
	"time"

	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const (
	// countBudget is the work that one scrape may spend on counting, in units of one consume queue entry: about 0.1 s of CPU time
	// (BenchmarkScrapeOfLaggingFilters). countTimeout limits it on a slow disk.
	countBudget  = 10_000_000
	countTimeout = time.Second

	costOfStep      = 32
	costOfRead      = 256
	costOfHistogram = 2   // for each entry
	costOfTag       = 16  // for each distinct tag in a histogram, which also limits their memory
	costOfRecord    = 200 // to evaluate an SQL92 expression

	// blockEntries is the size of an aligned block of entries, which a scrape reads once for all tag filters.
	blockEntries = store.MaxTagCodes
	// recordsPerStep is small, because each record can be a disk read.
	recordsPerStep = 64
	// enoughRecordMatches ends the counting of a queue for an SQL92 expression, so that a large backlog is not read from disk twice.
	enoughRecordMatches = 1000
)

// lagFilter is the union of a group's subscription and its declared tags. The zero value stands for all messages.
type lagFilter struct{ tags, declaredTags, sql string }

// estimate has the counts of a group in a topic.
type estimate struct {
	filter  lagFilter
	topic   *protocol.TopicConfig // a re-created topic, whose offsets begin again, has another one
	codes   []int32               // the sorted hashes of the tags
	sql     *filter.Expression
	tallies map[int32]*tally

	share float64 // of the matching messages among those that are counted
}

// newEstimate returns nil if every message counts. That includes an invalid filter, for which the consumers get an error.
func newEstimate(f lagFilter, topic *protocol.TopicConfig) *estimate {
	if f == (lagFilter{}) {
		return nil
	}
	e := &estimate{filter: f, topic: topic, tallies: map[int32]*tally{}}
	for _, expression := range []string{f.tags, f.declaredTags} {
		if expression == "" {
			continue
		}
		sub, err := filter.ParseTags(topic.TopicName, expression) // the hashes in the C++ client's heartbeat are wrong
		if err != nil || sub.SubString == protocol.SubscribeAll {
			return nil
		}
		e.codes = append(e.codes, sub.CodeSet...)
	}
	slices.Sort(e.codes)
	if e.codes = slices.Compact(e.codes); f.sql != "" {
		var err error
		if e.sql, err = filter.Compile(f.sql); err != nil {
			return nil
		}
	}
	return e
}

// tally returns the counts of a queue.
func (e *estimate) tally(queueID int32) *tally {
	if e.tallies[queueID] == nil {
		e.tallies[queueID] = &tally{queueID: queueID}
	}
	return e.tallies[queueID]
}

// updateShare assumes that every message matches until some are counted.
func (e *estimate) updateShare() {
	var entries, matches int64
	for _, t := range e.tallies {
		n, m := t.counted(t.from)
		entries, matches = entries+n, matches+m
	}
	if e.share = 1; entries > 0 {
		e.share = float64(matches) / float64(entries)
	}
}

// matching returns how many messages of a queue match from an offset on, which is a bound of the tally's range.
func (e *estimate) matching(t *tally, from int64) int64 {
	from = min(max(from, t.from), t.end)
	entries, matches := t.counted(from)
	matches += int64(math.Ceil(e.share * float64(t.end-from-entries)))
	if archived := min(t.local, t.end); from < archived && entries < t.end-from {
		return max(matches, 1) // only a consumer can find out, so a group without any must get one
	}
	return matches
}

// block identifies blockEntries entries of a queue.
type block struct {
	topic   string
	queueID int32
	from    int64
}

// histogram counts the entries of a block.
type histogram struct {
	byCode  map[int32]int64
	unknown int64 // those that every tag filter passes
}

// counter spends the budget of one scrape.
type counter struct {
	store      *store.Store
	budget     int
	histograms map[block]histogram
	buffer     []store.TagCode
}

// countJob is a queue with a gap in its counts.
type countJob struct {
	*estimate
	*tally
}

// run counts one step of each job in turn, beginning with those that have waited longest, until the budget is spent or stop is true.
func (c *counter) run(jobs []countJob, scrape int64, stop func() bool) {
	slices.SortStableFunc(jobs, func(a, b countJob) int {
		return cmp.Or(cmp.Compare(a.servedAt, b.servedAt), cmp.Compare(a.queueID, b.queueID))
	})
	for len(jobs) > 0 {
		unfinished := jobs[:0]
		for _, j := range jobs {
			if c.budget <= 0 || stop() {
				return
			}
			if j.servedAt = scrape; c.step(j) {
				unfinished = append(unfinished, j)
			}
		}
		jobs = unfinished
	}
}

// step counts the beginning of a job's first gap, and reports whether another step can follow.
func (c *counter) step(j countJob) bool {
	c.budget -= costOfStep
	from, to := j.gap()
	if from == to {
		return false
	}
	at := block{j.topic.TopicName, j.queueID, from}
	if to = min(to, from-from%blockEntries+blockEntries); j.sql != nil {
		if _, matches := j.counted(j.from); matches >= enoughRecordMatches {
			return false
		}
		to = min(to, from+recordsPerStep)
	}
	if to-from == blockEntries {
		if h, ok := c.histogram(at); ok {
			c.budget -= len(j.codes)
			j.add(span{from, to, h.matching(j.codes)})
			return true
		}
	}
	entries, matches := c.read(at, to-from), int64(0)
	for _, entry := range entries {
		if c.matches(j.estimate, entry) {
			matches++
		}
	}
	if len(entries) > 0 {
		j.add(span{from, from + int64(len(entries)), matches})
	}
	return len(entries) > 0
}

func (c *counter) read(at block, entries int64) []store.TagCode {
	if c.buffer == nil {
		c.buffer = make([]store.TagCode, blockEntries)
	}
	c.budget -= costOfRead + int(entries)
	return c.store.ReadTagCodes(at.topic, at.queueID, at.from, c.buffer[:entries])
}

func (c *counter) matches(e *estimate, entry store.TagCode) bool {
	if _, found := slices.BinarySearch(e.codes, entry.Code); found || (entry.Unknown && len(e.codes) > 0) {
		return true
	}
	if e.sql == nil || entry.PhyOffset < 0 {
		return false
	}
	c.budget -= costOfRecord
	return c.store.MatchRecord(entry.PhyOffset, func(rec []byte) bool { return e.sql.Matches(message.RecordProperties(rec)) })
}

// histogram returns false if a part of the block is unreadable.
func (c *counter) histogram(at block) (histogram, bool) {
	if h, ok := c.histograms[at]; ok {
		return h, true
	}
	entries, h := c.read(at, blockEntries), histogram{byCode: map[int32]int64{}}
	if len(entries) < blockEntries {
		return h, false
	}
	for _, entry := range entries {
		if entry.Unknown {
			h.unknown++
		} else {
			h.byCode[entry.Code]++
		}
	}
	c.budget -= costOfHistogram*blockEntries + costOfTag*len(h.byCode)
	c.histograms[at] = h
	return h, true
}

func (h histogram) matching(codes []int32) int64 {
	matches := h.unknown
	for _, code := range codes {
		matches += h.byCode[code]
	}
	return matches
}
