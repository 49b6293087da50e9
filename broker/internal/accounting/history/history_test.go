// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/stats"
	"rocketd/internal/model/timeseries"
	"rocketd/internal/testing/testkit"
)

// load is a Broker on which topic i and group i have the given rate.
type load struct {
	*Recorder
	clock   *clockwork.FakeClock
	names   []string
	rate    int64
	seconds int64
	slave   bool
	deleted string
}

func newLoad(names int) *load {
	l := &load{clock: clockwork.NewFakeClockAt(time.Unix(1_800_000_000, 0)), rate: 7}
	for i := range names {
		l.names = append(l.names, fmt.Sprintf("a-name-of-forty-characters-for-one-%05d", i))
	}
	exists := func(name string) bool { return name != l.deleted }
	l.Recorder = New(Deps{
		Clock: l.clock, IsTopic: exists, IsGroup: exists, IsMaster: func() bool { return !l.slave },
		OriginalTopic: func(topic, _ string) string { return topic }, DiskUsed: func() (float64, error) { return 0.25, nil },
		Increases: func(fn func(stats.Increase)) {
			for _, name := range l.names {
				n := l.rate * l.seconds
				fn(stats.Increase{Topic: name, Produced: n, Bytes: 100 * n})
				fn(stats.Increase{Topic: name, Group: name, Delivered: n, Failed: n / 7})
			}
		},
		Positions: func(fn func(timeseries.Position)) {
			for _, name := range l.names {
				fn(timeseries.Position{Topic: name, Group: name, Lag: 10 * l.rate})
			}
		},
	})
	return l
}

func (l *load) run(total, every time.Duration) {
	for range total / every {
		l.clock.Advance(every)
		l.seconds = int64(every / time.Second)
		l.Sample()
	}
}

func (l *load) topic(i int, seconds int64) *timeseries.History {
	return l.History(timeseries.Query{Topic: l.names[i], Seconds: seconds})
}

func repeated(value float32, count int) []float32 { return slices.Repeat([]float32{value}, count) }

// A series has its full size from its first sample, so a few samples show the memory of a whole day.
func TestTenThousandTopicsAndGroupsFitIn20MB(t *testing.T) {
	before := testkit.HeapBytes()
	l := newLoad(maxSeries + 1)
	l.run(5*time.Minute, time.Minute)
	used := testkit.HeapBytes() - before
	t.Logf("%d topics and %d groups take %.1f MB", len(l.topics.series), len(l.groups.series), float64(used)/1e6)
	require.Less(t, used, int64(20e6))

	overLimit := 0
	for i := range l.names {
		if h := l.topic(i, 3600); h.OverLimit {
			overLimit++
			require.Empty(t, h.Points)
		} else {
			require.Equal(t, repeated(7, int(300/h.Step)), h.Points[timeseries.In])
		}
	}
	require.Equal(t, 1, overLimit)
	require.True(t, l.Rates().OverLimit)
	require.InEpsilon(t, 7*len(l.names), l.Rates().Total[timeseries.In], 0.001, "the total includes the topic over the limit")
	runtime.KeepAlive(l)
}

func TestEveryRangeAfterTheRingsHaveWrapped(t *testing.T) {
	l := newLoad(maxFineSeries)
	l.run(time.Hour, 5*time.Minute)
	l.names = append(l.names[:1], "coarse")
	l.run(20*time.Hour, 5*time.Minute)
	l.names[0], l.names[1] = l.names[1], l.names[0]
	l.run(5*time.Hour+30*time.Minute, 5*time.Minute)
	l.rate = 21
	l.run(30*time.Minute, 10*time.Second)
	const coarseTopic, fineTopic = 0, 1
	for _, c := range []struct {
		topic         int
		seconds, step int64
		in, lag       []float32
	}{
		{fineTopic, 3600, 10, append(repeated(7, 180), repeated(21, 180)...), append(repeated(70, 180), repeated(210, 180)...)},
		{fineTopic, 86400, 300, append(repeated(7, 282), repeated(21, 6)...), append(repeated(70, 282), repeated(210, 6)...)},
		{coarseTopic, 3600, 300, append(repeated(7, 6), repeated(21, 6)...), append(repeated(70, 6), repeated(210, 6)...)},
		{coarseTopic, 86400, 3600, append(repeated(7, 23), 14), append(repeated(70, 23), 210)},
	} {
		h := l.topic(c.topic, c.seconds)
		require.Equal(t, []int64{l.clock.Now().Unix() - c.seconds, c.step}, []int64{h.Start, h.Step})
		require.Equal(t, c.in, h.Points[timeseries.In])
		require.Equal(t, c.lag, h.Points[timeseries.Lag])
	}
	require.Len(t, l.topics.series, 2, "the topics that have been idle for a day are gone")
}

func TestTimeThatWasNotRecordedIsNotZero(t *testing.T) {
	l := newLoad(1)
	require.Empty(t, l.topic(0, 3600).Points[timeseries.In])
	require.Nil(t, l.Rates().Total)
	l.run(20*time.Second, 10*time.Second)
	l.run(10*time.Minute, 10*time.Minute) // the machine was suspended
	l.names = append(l.names, "new")
	l.run(10*time.Second, 10*time.Second)
	require.Equal(t, slices.Concat(repeated(7, 2), repeated(timeseries.Gap, 60), repeated(7, 1)), l.topic(0, 3600).Points[timeseries.In])
	require.Equal(t, slices.Concat(repeated(0, 2), repeated(timeseries.Gap, 60), repeated(7, 1)), l.topic(1, 3600).Points[timeseries.In])
	require.InDelta(t, 7, l.Rates().Topics["new"], 0)

	l.clock.Advance(-time.Hour)
	l.Sample()
	l.run(10*time.Second, 10*time.Second)
	h := l.topic(0, 3600)
	require.Equal(t, l.clock.Now().Unix(), h.Start+h.Step*int64(len(h.Points[timeseries.In])), "after the clock was set back")
	require.Equal(t, repeated(7, 1), h.Points[timeseries.In][len(h.Points[timeseries.In])-1:])
}

func TestADeletedTopicLosesItsHistory(t *testing.T) {
	l := newLoad(1)
	l.run(10*time.Second, 10*time.Second)
	l.deleted = l.names[0]
	l.run(10*time.Second, 10*time.Second)
	require.Empty(t, l.topics.series)
	require.Zero(t, l.topics.fine)
}

func TestASlaveReportsOnlyItsOwnWork(t *testing.T) {
	l := newLoad(1)
	l.slave = true
	l.run(10*time.Second, 10*time.Second)
	h := l.History(timeseries.Query{Seconds: 60})
	require.False(t, h.Master)
	require.Equal(t, map[timeseries.Metric][]float32{"delivered": {7}, "failed": {1}, "rejected": {0}, "disk": {25}}, h.Points)
}

func TestPointsKeepThreeDigits(t *testing.T) {
	for n := range 2049 {
		require.InDelta(t, n, encode(float32(n)).decode(), 0)
	}
	for v := float32(2e-6); v < 1e13; v *= 1.37 {
		require.InEpsilon(t, v, encode(v).decode(), 0.0005)
	}
	require.Positive(t, encode(1e30).decode())
}

func TestRunTakesASampleThatWasDueBeforeItStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoad(1)
		l.seconds = 60
		l.clock.Advance(time.Minute)
		done := make(chan error)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { done <- l.Run(ctx) }()
		testkit.Eventually(t, func() bool { return len(l.topic(0, 3600).Points[timeseries.In]) == 6 }, "the minute is recorded")
		cancel()
		require.NoError(t, <-done)
	})
}
