// SPDX-License-Identifier: Apache-2.0

// losstable.go: config/rewinds.json, which records where the commit log has lost its tail and which consumers have pulled
// since. It is saved because a consumer can stay offline, or miss the response, until the Broker has restarted again.

package offsetreset

import (
	"bufio"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol/message"
)

const (
	// maxLossReaders limits the consumer-queue pairs that are tracked after message loss. Further ones are not rewound.
	// Light queues come and go, so they may fill only half of the table.
	maxLossReaders = 1 << 18
	// maxPromptReaders is the size up to which the table is small enough to be saved during a pull.
	maxPromptReaders = 1000
	// maxLosses limits the recorded losses. Beyond it the two oldest are merged.
	maxLosses = 100
	// reconnectTime is the uptime within which running consumers return after a loss. It covers the timeout of a long
	// poll, a route refresh and a rebalance.
	reconnectTime = 2 * time.Minute
)

type lossFile struct {
	Count   int          `json:"count"`
	LogEnds []int64      `json:"logEnds"`
	Recent  bool         `json:"recent"`
	Readers []lossReader `json:"readers"`

	ReusedFrom *int64 `json:"reusedFrom,omitempty"`

	OfMaster bool `json:"ofMaster,omitempty"` // this is a static slave's copy
	Elected  bool `json:"elected,omitempty"`  // see lossrestore.go
}

type lossReader struct {
	Reader  string `json:"reader"`
	Topic   string `json:"topic"`
	QueueID int32  `json:"queueId"`
	Seen    int    `json:"seen"`

	Replay []int64 `json:"replay,omitempty"` // from and to
}

// loss tracks which consumers must be rewound after the commit log has lost its tail.
type loss struct {
	*jsontable.Kept
	lostTail   atomic.Bool // there are logEnds or unfinished replays
	persistent atomic.Bool // the losses are saved, and apply to clustering groups too
	emptyStore atomic.Bool // the store was empty at startup, so everything may have been lost

	mu      sync.Mutex
	count   int                 // the number of losses
	logEnds []int64             // the end of the commit log after each of the latest losses, oldest first
	recent  bool                // the Broker has not run for reconnectTime since the last loss
	seen    map[queueReader]int // count when the consumer last had a valid offset
	members map[queueReader]int // how many broadcast consumers of each group are in seen; keyed by group name and queue
	pullers map[puller]bool     // the connections that have pulled since a recent loss; not saved

	processes map[queueReader][]queueReader // the keys of seen, by the key without the process ID; see lossprocess.go

	// See lossorigin.go; not saved.
	queried    map[queueReader]offsetRange // the offsets that a broadcast push consumer's client has looked up before its first pull
	earlyPulls map[puller]int64            // the offset of each connection's first pull before its heartbeat, while recent

	reusedFrom *int64 // see NoteReuse; nil unless recent

	replays map[queueReader]map[string]*replay // by group and queue, then by "group@clientID"

	ofMaster lossFile // on a slave; see lossfollow.go
	onSlave  slaveReaders

	restoredAt  int      // on an elected master, count after the latest restore, or 0; see lossrestore.go
	restoreCopy lossFile // on its slaves

	restoreSnapshot restoreSnapshot
}

func newLoss(f *jsontable.File) *loss {
	l := new(loss)
	f.Dispensable = true
	l.Kept = jsontable.Keep(f, l.read, l.print)
	l.reset()
	return l
}

// LossTable returns the table of message losses, which the caller loads and saves.
func (t *Tracker) LossTable() *jsontable.Kept { return t.loss.Kept }

// MessagesLost records that the commit log may have lost messages beyond logEnd. An elected master passes
// persistent=false: it has all messages that consumers have seen, except after an unclean election or a restore.
func (t *Tracker) MessagesLost(logEnd int64, persistent bool) {
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.logEnds {
		l.logEnds[i] = min(l.logEnds[i], logEnd)
	}
	if l.logEnds = append(l.logEnds, logEnd); len(l.logEnds) > maxLosses {
		l.logEnds = slices.Delete(l.logEnds, 1, 2)
	}
	l.count, l.recent, l.pullers = l.count+1, true, map[puller]bool{}
	l.setMasterCopy(lossFile{})
	l.lostTail.Store(true)
	l.persistent.Store(persistent)
	l.changed()
}

// NoteReuse follows MessagesLost unless only the process has crashed. The loss then limits former owners of queues until the Broker
// has run for reconnectTime, even after further crashes.
func (t *Tracker) NoteReuse(logEnd int64) {
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reusedFrom == nil || logEnd < *l.reusedFrom {
		l.reusedFrom = &logEnd
		l.changed()
	}
}

// MayBeReused reports whether a lost message may have had this commit log offset.
func (t *Tracker) MayBeReused(phyOffset int64) bool {
	t.loss.mu.Lock()
	defer t.loss.mu.Unlock()
	return len(t.loss.logEnds) > 0 && phyOffset >= t.loss.logEnds[0]
}

// ForgetLosses drops the saved losses, because another Broker may serve the consumers or has done so. A static slave
// keeps its copy of the master's table.
func (t *Tracker) ForgetLosses(keepCopy bool) {
	t.loss.mu.Lock()
	defer t.loss.mu.Unlock()
	if t.loss.reset(); !keepCopy {
		t.loss.setMasterCopy(lossFile{})
	}
}

// reset forgets all losses. Like changed, isSaved and isFull, it requires mu.
func (l *loss) reset() {
	l.changed()
	l.lostTail.Store(false)
	l.persistent.Store(false)
	l.reusedFrom, l.restoredAt = nil, 0
	l.queried, l.earlyPulls, l.processes = map[queueReader]offsetRange{}, map[puller]int64{}, map[queueReader][]queueReader{}
	l.count, l.logEnds, l.recent, l.pullers = 0, nil, false, map[puller]bool{}
	l.seen, l.replays, l.members = map[queueReader]int{}, map[queueReader]map[string]*replay{}, map[queueReader]int{}
}

func (l *loss) changed() {
	if l.isSaved() {
		l.Changed()
	}
}

func (l *loss) isSaved() bool { return l.persistent.Load() || l.restoredAt > 0 }

func (l *loss) isFull(r queueReader) bool {
	if strings.HasPrefix(r.topic, message.LMQPrefix) {
		return len(l.seen) >= maxLossReaders/2
	}
	return len(l.seen) >= maxLossReaders
}

func (l *loss) active() bool { return l.lostTail.Load() || l.emptyStore.Load() }

// isRecent reports whether consumers may still return from before a saved loss.
func (l *loss) isRecent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recent && l.persistent.Load()
}

// expire stops rewinding consumers once retention has deleted all messages from before the last loss.
func (l *loss) expire(logStart int64, uptime time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent && uptime >= reconnectTime {
		l.recent, l.reusedFrom, l.pullers, l.earlyPulls = false, nil, map[puller]bool{}, map[puller]int64{}
		l.changed()
	}
	for len(l.logEnds) > 0 && l.logEnds[0] < logStart {
		l.logEnds = l.logEnds[1:]
		l.changed()
	}
	l.expireRestores()
	if l.active() && len(l.logEnds) == 0 && logStart > 0 {
		if l.emptyStore.Store(false); !l.hasReplays() { // a quiet queue may not have reused all lost offsets yet
			l.reset()
		}
	}
}

// ignores reports whether r is not tracked. Of a light queue only identified consumers are, and only after the commit
// log has lost its tail.
func (l *loss) ignores(r queueReader) bool {
	group, client, broadcast := strings.Cut(r.reader, "@")
	unidentified := group == "" || (broadcast && client == "")
	return strings.HasPrefix(r.topic, message.LMQPrefix) && (!l.lostTail.Load() || unidentified)
}

// markCurrent records that r needs no rewind, because its offset is from after the last loss.
func (l *loss) markCurrent(r queueReader) {
	if l.ignores(r) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.active() || l.isCurrentLocked(r) {
		return
	}
	_, known := l.seen[r]
	if l.persistent.Load() || l.awaitsRestoreRewind(r) {
		l.Changed()
	}
	l.setSeen(r.clone(), l.count)
	delete(l.queried, r)
	if group := r.group(); group != r && group.reader != "" && !known {
		l.members[group]++
	}
}

// setSeen requires mu.
func (l *loss) setSeen(r queueReader, count int) {
	if _, known := l.seen[r]; !known {
		l.noteProcess(r)
	}
	l.seen[r] = count
}

// accept is markCurrent for a pull. It saves a small table at once, because another crash would repeat the rewind.
func (l *loss) accept(r queueReader) {
	l.markCurrent(r)
	l.saveIfSmall()
}

func (l *loss) saveIfSmall() {
	l.mu.Lock()
	prompt := len(l.seen) <= maxPromptReaders && l.isSaved()
	l.mu.Unlock()
	if prompt {
		_ = l.Save() // the periodic save retries, and logs the error
	}
}

// clone copies the names, which may keep a whole request in memory.
func (r queueReader) clone() queueReader {
	return queueReader{strings.Clone(r.reader), strings.Clone(r.topic), r.queueID}
}

func (l *loss) isCurrent(r queueReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isCurrentLocked(r)
}

func (l *loss) isCurrentLocked(r queueReader) bool {
	if seen, known := l.seen[r]; known {
		return seen == l.count
	}
	return l.isFull(r) // a consumer that cannot be tracked would be rewound at every pull
}

// firstUnseen returns the end of the commit log after the first loss since r last had a valid offset.
func (l *loss) firstUnseen(r queueReader) (logEnd int64, recent, lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	unseen := min(l.count-l.seen[r], len(l.logEnds))
	if unseen <= 0 {
		return 0, false, false
	}
	return l.logEnds[len(l.logEnds)-unseen], l.recent, true
}

// firstReused returns the end of the commit log after the first of the losses that consumers may have missed in a row.
func (l *loss) firstReused() (logEnd int64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reusedFrom == nil {
		return 0, false
	}
	return *l.reusedFrom, true
}

func (l *loss) read(text []byte) error {
	var content lossFile
	if err := fastjson.Unmarshal(text, &content); err != nil || len(content.LogEnds)+len(content.Readers) == 0 {
		return err
	}
	if content.Elected {
		l.restoreCopy = content
		return nil
	}
	if content.OfMaster {
		l.setMasterCopy(content)
	}
	l.load(content)
	l.persistent.Store(true)
	return nil
}

func (l *loss) load(content lossFile) {
	l.count, l.logEnds, l.recent, l.reusedFrom = content.Count, content.LogEnds, content.Recent, content.ReusedFrom
	for _, r := range content.Readers {
		key := queueReader{r.Reader, r.Topic, r.QueueID}
		l.setSeen(key, r.Seen)
		if len(r.Replay) == 2 {
			l.setReplay(key, r.Replay[0], r.Replay[1])
		}
	}
	l.lostTail.Store(true)
}

func (l *loss) content() lossFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.persistent.Load():
		return lossFile{Count: l.count, LogEnds: slices.Clone(l.logEnds), Recent: l.recent, ReusedFrom: l.reusedFrom, Readers: l.readers()}
	case l.restoredAt > 0:
		return l.restoreContent()
	case l.restoreCopy.Elected:
		return l.restoreCopy
	}
	return l.ofMaster
}

// readers requires mu.
func (l *loss) readers() (all []lossReader) {
	for r, seen := range l.seen {
		entry := lossReader{Reader: r.reader, Topic: r.topic, QueueID: r.queueID, Seen: seen}
		if p := l.replays[r.group()][r.reader]; p != nil && p.from < p.to {
			entry.Replay = []int64{p.from, p.to}
		}
		all = append(all, entry)
	}
	return all
}

func (l *loss) print(w *bufio.Writer) error {
	text, err := fastjson.Marshal(l.content())
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}
