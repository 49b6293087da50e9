// SPDX-License-Identifier: Apache-2.0

// rejections.go: a bounded table of recently rejected requests.

package diagnostics

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rocketd/internal/model/failure"
)

const (
	// MaxRejections limits the entries of a table. Further topics and groups share one entry for each cause.
	MaxRejections = 1000
	// KeepRejections is how long an entry is kept after its last rejection.
	KeepRejections = 10 * time.Minute

	streakGap      = time.Minute // a longer pause between two rejections starts a new streak
	maxNameBytes   = 255
	maxRemarkBytes = 400
	maxClients     = 3           // the most recent clients that an entry names
	streakLogGap   = time.Minute // between two log lines about one entry
)

type streakKey struct{ kind, request, cause, topic, group, subject, variant string }

// details describe the most recent rejection of a streak.
type details struct {
	denial  Denial
	oneway  bool
	failure failure.Cause
}

type streak struct {
	details
	remark              string
	firstFailure        failure.Cause // belongs to remark
	clients             []string
	count, seconds      int64
	first, last, logged time.Time
}

// Rejections counts rejected requests by topic, consumer group and cause. The zero value is ready to use.
type Rejections struct {
	mu      sync.Mutex
	streaks map[streakKey]*streak
	swept   time.Time
}

// Add records one rejection. It copies the strings that it keeps, because they may be slices of a large request.
func (r *Rejections) Add(now time.Time, topic, group, cause, remark string) {
	r.add(now, streakKey{cause: cause, topic: topic, group: group}, "", details{}, func() string { return remark })
}

// add returns the number of rejections in the streak if a log line is due, and otherwise 0. It calls remark only for
// the first rejection of a streak.
func (r *Rejections) add(now time.Time, key streakKey, client string, latest details, remark func() string) (logCount int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, shared := r.streaks[key], streakKey{kind: key.kind, request: key.request, cause: key.cause}
	if s == nil {
		r.sweep(now)
		if key != shared && (len(r.streaks) >= MaxRejections || max(len(key.topic), len(key.group), len(key.subject)) > maxNameBytes) {
			key, remark = shared, func() string { return "" }
		}
		if s = r.streaks[key]; s == nil {
			s = new(streak)
			key.topic, key.group, key.subject = strings.Clone(key.topic), strings.Clone(key.group), strings.Clone(key.subject)
			r.streaks[key] = s
		}
	}
	if s.count == 0 || now.Sub(s.last) > streakGap {
		*s = streak{remark: firstLine(remark()), firstFailure: latest.failure, first: now}
	}
	if s.count == 0 || now.Unix() != s.last.Unix() {
		s.seconds++
	}
	s.count, s.last, s.details = s.count+1, now, latest
	if client != "" && !slices.Contains(s.clients, client) {
		s.clients = append(s.clients[max(len(s.clients)+1-maxClients, 0):], strings.Clone(client))
	}
	if s.count > 1 && now.Sub(s.logged) < streakLogGap {
		return 0
	}
	s.logged = now
	return s.count
}

// sweep drops old entries, at most once a second. The caller holds mu.
func (r *Rejections) sweep(now time.Time) {
	if r.streaks == nil {
		r.streaks = map[streakKey]*streak{}
	}
	if now.Sub(r.swept) >= time.Second {
		r.swept = now
		maps.DeleteFunc(r.streaks, func(_ streakKey, s *streak) bool { return now.Sub(s.last) > KeepRejections })
	}
}

// Report returns all entries, in no particular order.
func (r *Rejections) Report(now time.Time) (all []Rejection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sweep(now)
	for key, s := range r.streaks {
		all = append(all, Rejection{
			Topic: key.topic, Group: key.group, Cause: key.cause, Failure: s.firstFailure, Remark: s.remark, Count: s.count, Seconds: s.seconds,
			Kind: key.kind, Request: key.request, Subject: key.subject, Clients: slices.Clone(s.clients), Denial: s.denial, Oneway: s.oneway,
			FirstMs: now.Sub(s.first).Milliseconds(), LastMs: now.Sub(s.last).Milliseconds(),
		})
	}
	return all
}
