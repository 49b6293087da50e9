// SPDX-License-Identifier: Apache-2.0

// forecast.go: predicts a queue's end offset, so that pulls can be sent before the messages exist. Learning of a
// message, requesting it and receiving it takes three one-way trips; while a queue grows steadily, the first can be
// saved.

package replicator

import (
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	minPredictRTT   = 20 * time.Millisecond // prediction is not worthwhile for a shorter round trip
	predictInterval = 10 * time.Millisecond
	minPerTrip      = 16  // minimum messages per round trip; slower traffic is too irregular to predict
	lookaheadRTTs   = 0.5 // how far ahead to predict, in round trips; a pull sent too early is wasted
)

type forecast struct {
	roundTrip time.Duration // shortest round-trip time of a pull so far
	newest    endSample
	measured  endSample  // start of the current growth measurement
	perSecond [2]float64 // the queue's last two measured growth rates, in messages per second
	predicted endSample
}

// endSample is a queue's end offset at a point in time.
type endSample struct {
	end int64
	at  time.Time
}

func (f *forecast) observe(a *pullResponse, end int64) {
	if took := a.receivedAt.Sub(a.sentAt); f.newest.at.IsZero() || took < f.roundTrip {
		f.roundTrip = took
	}
	f.newest = endSample{end, a.receivedAt}
	if passed := a.receivedAt.Sub(f.measured.at); passed > 2*max(f.roundTrip, minPredictRTT) {
		f.perSecond = [2]float64{f.perSecond[1], float64(end-f.measured.end) / passed.Seconds()}
		f.measured = f.newest
	}
	if a.predicted && a.next == a.span.from {
		f.perSecond[0] = 0
	}
}

// growth returns the queue's growth in messages per second, or 0 if prediction is not worthwhile.
func (f *forecast) growth() float64 {
	growth := min(f.perSecond[0], f.perSecond[1])
	if f.roundTrip < minPredictRTT || f.roundTrip > congestedAfter || growth*f.roundTrip.Seconds() < minPerTrip {
		return 0
	}
	return growth
}

// horizon returns the offset up to which a pull sent now will probably find messages.
func (f *forecast) horizon(now time.Time) (end int64, predicting bool) {
	growth := f.growth()
	if growth == 0 {
		return 0, false
	}
	if now.Sub(f.predicted.at) >= predictInterval {
		ahead := min(now.Sub(f.newest.at), f.roundTrip).Seconds() + lookaheadRTTs*f.roundTrip.Seconds()
		f.predicted = endSample{f.newest.end + int64(growth*ahead), now}
	}
	return f.predicted.end, true
}

// due returns a channel that fires when the predicted end offset should be updated, or nil if prediction is off.
func (f *forecast) due(clock clockwork.Clock) <-chan time.Time {
	if f.growth() == 0 {
		return nil
	}
	return clock.After(predictInterval - clock.Since(f.predicted.at))
}
