// SPDX-License-Identifier: Apache-2.0

package stats

import (
	"strconv"
	"sync"
	"testing"
	"unsafe"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func TestCountersDoNotRetainTheRequestHeader(t *testing.T) {
	s := New(clockwork.NewFakeClock(), func(string) bool { return false })
	topic, group := "topic", "group"
	s.Get(topic, group, 1, 1)
	var got Taken
	s.EachGot(func(taken Taken) { got = taken })
	require.Equal(t, Taken{Topic: topic, Group: group, Messages: 1, Bytes: 1}, got)
	require.NotSame(t, unsafe.StringData(topic), unsafe.StringData(got.Topic))
	require.NotSame(t, unsafe.StringData(group), unsafe.StringData(got.Group))
}

// No count is lost while the map grows, and a callback of an iteration may delete counters.
func TestCountersAreCreatedConcurrently(t *testing.T) {
	const topics, writers = 2000, 4
	s := New(clockwork.NewFakeClock(), func(string) bool { return false })
	var running sync.WaitGroup
	for range writers {
		running.Go(func() {
			for i := range topics {
				s.Get(strconv.Itoa(i), "G", 1, 1)
			}
		})
	}
	running.Wait()
	seen := 0
	s.EachGot(func(taken Taken) {
		require.EqualValues(t, writers, taken.Messages, taken.Topic)
		if seen++; seen == 1 {
			s.Forget(taken.Topic)
			require.Zero(t, s.Delivered(taken.Topic, "G"))
		}
	})
	require.Equal(t, topics, seen)
}
