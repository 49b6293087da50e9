// SPDX-License-Identifier: Apache-2.0

// fsyncload.go: detects that callers wait for frequent small fsyncs of the commit log, as with SYNC_FLUSH or an elected
// master. The disk's latency then matters more than its throughput. Java has no counterpart.

package store

import "sync/atomic"

const (
	// Fsyncs are frequent if a sample of sampleFsyncs takes at most maxSampleMs. That excludes those that the timer and
	// other background services request with ASYNC_FLUSH.
	sampleFsyncs = 16
	maxSampleMs  = 2000
	// smallFsyncBytes is the largest average size of small fsyncs. Volumes and SSDs transfer that much in less time than
	// a journal commit takes.
	smallFsyncBytes = 64 << 10
)

type fsyncLoad struct {
	// the current sample; commit log flusher only
	fsyncs         int
	bytes, beganMs int64

	confirmedMs atomic.Int64 // when the last sample ended, if its fsyncs were frequent and small; otherwise 0
}

// add counts an fsync that a caller has requested.
func (f *fsyncLoad) add(nowMs, bytes int64) {
	if f.fsyncs == 0 {
		f.beganMs, f.bytes = nowMs, 0
	}
	f.bytes += bytes
	if f.fsyncs++; f.fsyncs < sampleFsyncs {
		return
	}
	f.fsyncs = 0
	if nowMs-f.beganMs <= maxSampleMs && f.bytes <= sampleFsyncs*smallFsyncBytes {
		f.confirmedMs.Store(nowMs)
	} else {
		f.confirmedMs.Store(0)
	}
}

// latencyBound reports whether the requested fsyncs are currently frequent and small.
func (f *fsyncLoad) latencyBound(nowMs int64) bool {
	at := f.confirmedMs.Load()
	return at != 0 && nowMs >= at && nowMs-at <= maxSampleMs
}
