// SPDX-License-Identifier: Apache-2.0

// limiter.go: the token buckets. A request matches up to four buckets and is charged to all of them or to none.

package ratelimit

import (
	"fmt"
	"hash/maphash"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// burst is how much unused rate a bucket can accumulate.
	burst = time.Second
	// maxDebt caps how far a bucket can be overdrawn, which prevents overflow at very low rates.
	maxDebt = 24 * time.Hour
	// maxNames limits the per-name buckets of one rule. Further names share one bucket.
	maxNames = 1 << 16
)

// bucket is a token bucket, stored as the time at which it will be full again, for requests and for bytes.
type bucket [measures]time.Duration

type buckets struct {
	shared  bucket
	perName map[uint64]*bucket // a bucket for each name under a "*" rule, keyed by hash to bound memory
	swept   time.Duration
}

// of returns the bucket of a name. Full buckets are evicted, because they are equivalent to new ones.
func (b *buckets) of(name uint64, now time.Duration) *bucket {
	if named := b.perName[name]; named != nil {
		return named
	}
	if now-b.swept >= burst {
		b.swept = now
		maps.DeleteFunc(b.perName, func(_ uint64, named *bucket) bool { return max(named[requests], named[bytes]) <= now })
	}
	if len(b.perName) >= maxNames {
		return &b.shared
	}
	if b.perName == nil {
		b.perName = map[uint64]*bucket{}
	}
	b.perName[name] = new(bucket)
	return b.perName[name]
}

// Who identifies the topic, group, user and address that a request is charged to. An empty name matches no rule.
type Who struct {
	Topic, Group, User string
	Addr               netip.Addr
}

func (w *Who) name(kind int) string {
	if kind == address {
		return w.Addr.String()
	}
	return [...]string{topic: w.Topic, group: w.Group, user: w.User}[kind]
}

// Limiter enforces the rate limit rules of one configuration key.
type Limiter struct {
	key   string
	clock clockwork.Clock
	start time.Time
	seed  maphash.Seed
	on    atomic.Bool

	mu      sync.Mutex
	rules   map[string]*rule
	indexes [kinds]index
}

// NewLimiter returns a limiter without rules.
func NewLimiter(key string, clock clockwork.Clock) *Limiter {
	return &Limiter{key: key, clock: clock, start: clock.Now(), seed: maphash.MakeSeed()}
}

// Key returns the configuration key that holds the rules.
func (l *Limiter) Key() string { return l.key }

// On reports whether there is any rule.
func (l *Limiter) On() bool { return l.on.Load() }

// Set applies rules that Check has accepted. Unchanged rules keep the state of their buckets.
func (l *Limiter) Set(text string) {
	rules, _ := parse(l.key, text)
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, r := range rules {
		if old := l.rules[name]; old != nil {
			r.exceeded = old.exceeded
			if old.perSecond == r.perSecond {
				r.buckets = old.buckets
			}
		}
	}
	l.rules = rules
	for kind := range l.indexes {
		l.indexes[kind] = indexOf(rules, kind)
	}
	l.on.Store(len(rules) > 0)
}

// match is a rule that applies to a request, with the bucket to charge. A nil rule means no limit.
type match struct {
	rule   *rule
	bucket *bucket
}

func (l *Limiter) matches(who *Who, now time.Duration) (all [kinds]match) {
	for kind := range all {
		var r *rule
		if kind == address {
			r = l.indexes[kind].ofAddress(who.Addr)
		} else {
			r = l.indexes[kind].ofName(who.name(kind))
		}
		switch {
		case r == nil:
		case r.name != wildcard:
			all[kind] = match{r, &r.shared}
		case kind == address:
			all[kind] = match{r, r.of(maphash.Comparable(l.seed, who.Addr.As16()), now)}
		default:
			all[kind] = match{r, r.of(maphash.String(l.seed, who.name(kind)), now)}
		}
	}
	return all
}

func (a match) limits(measure int) bool { return a.rule != nil && a.rule.perSecond[measure] > 0 }

// fullAt returns when the bucket would be full again after charging n more units.
func (a match) fullAt(measure, n int, now time.Duration) time.Duration {
	cost := time.Duration(n) * time.Second / time.Duration(a.rule.perSecond[measure])
	return min(max(a.bucket[measure], now)+cost, now+maxDebt)
}

func (a match) charge(measure, n int, now time.Duration) {
	if a.limits(measure) {
		a.bucket[measure] = a.fullAt(measure, n, now)
	}
}

// Turn says how long a request must wait to stay within its rate limits.
type Turn struct {
	Wait time.Duration // 0 if the request is within all limits

	rule    *rule // the rule that causes the longest wait
	measure int
}

// Admit returns how long a request must wait, and charges it unless the wait exceeds maxWait. One available byte admits
// a message of any size, so no message is too large for a limit; later requests wait correspondingly longer.
func (l *Limiter) Admit(who *Who, sizeBytes int, maxWait time.Duration) (turn Turn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Since(l.start) // read under the lock, so that time never goes backwards for a bucket
	matches := l.matches(who, now)
	for _, a := range matches {
		for measure := range measures {
			if !a.limits(measure) {
				continue
			}
			if wait := a.fullAt(measure, 1, now) - now - burst; wait > turn.Wait {
				turn = Turn{wait, a.rule, measure}
			}
		}
	}
	if turn.Wait > 0 {
		turn.rule.exceeded++
	}
	if turn.Wait <= maxWait {
		for _, a := range matches {
			a.charge(requests, 1, now)
			a.charge(bytes, sizeBytes, now)
		}
	}
	return turn
}

// Charge charges the bytes of a response, whose size was unknown when the request was admitted.
func (l *Limiter) Charge(who *Who, sizeBytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Since(l.start)
	for _, a := range l.matches(who, now) {
		a.charge(bytes, sizeBytes, now)
	}
}

// Why returns the error text that names the rate limit which a request exceeded.
func (l *Limiter) Why(who *Who, turn Turn) string {
	r := turn.rule
	return fmt.Sprintf("[LIMIT]%s %.255s is over its limit of %d %s a second (%s in %s)",
		kindNames[r.kind], who.name(r.kind), r.perSecond[turn.measure], measureNames[turn.measure], r, l.key)
}

// Exceeded returns the number of requests that exceeded each rule.
func (l *Limiter) Exceeded() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := make(map[string]int64, len(l.rules))
	for name, r := range l.rules {
		counts[name] = r.exceeded
	}
	return counts
}
