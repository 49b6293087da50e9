// SPDX-License-Identifier: Apache-2.0

// threads.go: reorders a consumer's thread dump, so that the threads that are running a message listener come first.

package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// sortThreads returns the dump with the group's busy threads first, then its idle ones, and the number of busy threads.
// It understands the Java clients' dumps and Go's, in all of which an empty line ends a thread.
func sortThreads(dump, group string) (sorted string, busy int) {
	const maxGroupInName = 100 // the Java client truncates the group in a thread name
	// The group is optional: gRPC clients, and remoting clients before 4.9.3, omit it from thread names.
	consumerThread := regexp.MustCompile(`^(ConsumeMessageThread_(` + regexp.QuoteMeta(strings.ToValidUTF8(group[:min(len(group), maxGroupInName)], "")) +
		`_)?\d+|RocketmqMessageConsumption[-\d]*)(\s|TID)`)
	const isBusy, isIdle, isOther = 0, 1, 2
	type thread struct {
		text string
		rank int
	}
	var threads []thread
	for text := range strings.SplitSeq(strings.Trim(strings.ReplaceAll(dump, "\r\n", "\n"), "\n"), "\n\n") {
		t := thread{text, isOther}
		switch own := consumerThread.MatchString(text); {
		case own && strings.Contains(text, "ThreadPoolExecutor.getTask"):
			t.rank = isIdle
		case own, strings.Contains(text, "(*pushConsumer).consumeInner"):
			t.rank, busy = isBusy, busy+1
		}
		threads = append(threads, t)
	}
	slices.SortStableFunc(threads, func(a, b thread) int { return cmp.Compare(a.rank, b.rank) })
	texts := make([]string, len(threads))
	for i, t := range threads {
		texts[i] = t.text
	}
	return strings.Join(texts, "\n\n"), busy
}
