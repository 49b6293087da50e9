// SPDX-License-Identifier: Apache-2.0

// Records the checks of a cell, and compares them with those on Apache RocketMQ.

package clients

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/tools/doctor"
)

type result struct {
	mu       sync.Mutex
	checks   map[string]bool // false if the check has ever failed
	failures []string

	falseAlarms []doctor.Finding // set after the cell has ended
}

// check records a check, and returns ok. Its name must be the same on both kinds of servers.
func (r *result) check(name string, ok bool, details ...any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.checks == nil {
		r.checks = map[string]bool{}
	}
	if earlier, seen := r.checks[name]; seen && !earlier {
		return ok
	}
	r.checks[name] = ok
	if !ok {
		r.failures = append(r.failures, strings.TrimSpace(fmt.Sprintf("%q %.300s", name, fmt.Sprint(details...))))
	}
	return ok
}

// discard makes the cell count as not run.
func (r *result) discard() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checks, r.failures = nil, nil
}

func (r *result) ran() bool { return r != nil && len(r.checks) > 0 }

func (r *result) passed() bool { return r.ran() && len(r.failures) == 0 }

func (r *result) String() string {
	switch {
	case !r.ran():
		return "not run"
	case r.passed():
		return "passed"
	}
	return fmt.Sprintf("failed %d of %d checks, first %s", len(r.failures), len(r.checks), r.failures[0])
}

type verdict string

const (
	passed      verdict = "✅"
	failsOnBoth verdict = "⚠️"
	worse       verdict = "❌"
	lacking     verdict = "–"
	notRun      verdict = "?"
)

// judge accepts a failure only if Apache RocketMQ fails too, and passes no check that rocketd does not pass.
func judge(rocketd, java *result) verdict {
	switch {
	case !rocketd.ran():
		return notRun
	case rocketd.passed():
		return passed
	case !java.ran() || java.passed():
		return worse
	}
	for name, ok := range java.checks {
		if ok && !rocketd.checks[name] {
			return worse
		}
	}
	return failsOnBoth
}

func TestAFailureIsAcceptedOnlyIfJavaDoesNoBetter(t *testing.T) {
	// "+a" passes the check a, and "-a" fails it.
	record := func(checks string) *result {
		r := new(result)
		for check := range strings.FieldsSeq(checks) {
			r.check(check[1:], check[0] == '+')
		}
		return r
	}
	for _, row := range []struct {
		rocketd, java string
		want          verdict
	}{
		{"", "", notRun},
		{"+a", "", passed},
		{"-a", "", worse},
		{"-a", "+a", worse},
		{"-a +a", "+a -b", worse},
		{"-a", "-a +b", worse},
		{"+a -b", "-a +b", worse},
		{"+a -b", "+a -b", failsOnBoth},
		{"+a -b", "-a", failsOnBoth},
	} {
		require.Equal(t, row.want, judge(record(row.rocketd), record(row.java)), "%+v", row)
	}
}
