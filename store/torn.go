// SPDX-License-Identifier: Apache-2.0

// torn.go: detects torn writes. A record's checksum covers only its body, so an unwritten end shows only as zeros in
// topic or properties. A producer can also put zeros into properties; this file distinguishes the two cases.

package store

import (
	"errors"
	"maps"
	"strings"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// sectorBytes is the smallest unit that a disk writes atomically.
const sectorBytes = 512

// avoidTrailingZero returns equivalent properties whose last byte is not zero, so that the record does not look torn.
// It appends the optional final separator or, if that would exceed the size limit, moves the first property to the end.
func avoidTrailingZero(properties string) string {
	if !strings.HasSuffix(properties, "\x00") {
		return properties
	}
	if first, rest, ok := strings.Cut(properties, "\x02"); ok && len(properties) == message.MaxPropertiesBytes {
		moved := rest + "\x02" + first
		if !strings.HasSuffix(moved, "\x00") && maps.Equal(message.ParseProperties(moved), message.ParseProperties(properties)) {
			return moved
		}
	}
	return properties + "\x02"
}

// torn reports whether the end of record v was never written. b is the segment from the record's position pos on. Zeros
// in the middle of the properties prove nothing, and truncating there would lose all later messages.
func (r *recovery) torn(b []byte, v *message.View, pos int64) bool {
	endsWithZero := func(text []byte) bool { return len(text) > 0 && text[len(text)-1] == 0 }
	size := int64(v.Size)
	switch {
	case r.shutdown == shutdownClean, r.markerValid && v.PhyOffset+size <= r.oldMarker.flushed:
		return false
	case !endsWithZero(v.Properties):
		return endsWithZero(v.Topic)
	}
	// Java and earlier releases store a trailing zero unchanged, so it is no proof by itself. On a master, a kill or a
	// power loss tears a write at a sector boundary. A slave receives chunks that can end at any byte, and fetches a
	// truncated record again.
	zerosIn := func(from, to int64) bool { return from >= 0 && zeros(b[from:min(to, int64(len(b)))]) }
	sector := size - 1 - (pos+size-1)%sectorBytes
	replica := r.markerValid && r.oldMarker.replica || r.s.config().BrokerRole == Slave
	return zerosIn(sector, sector+sectorBytes) || replica && zerosIn(size, size+message.FillerBytes)
}

var errHole = errors.New("unwritten space is followed by data")

// logTruncation warns if recovery is about to remove data after end. stop is why the scan ended there; nil means that
// it found zeros.
func (r *recovery) logTruncation(end int64, stop error) {
	if corrupt, ok := errors.AsType[*CorruptError](stop); ok {
		stop = corrupt.Err
	}
	if stop == nil && r.shutdown == shutdownCrashed && r.dataAfter(end) {
		stop = errHole
	}
	if stop != nil {
		r.s.deps.Log.Warn().Str("file", r.s.log.nameAt(end)).Int64("offset", end).Str("reason", stop.Error()).
			Msg("truncating the commit log after its last valid record")
	}
}

// dataAfter reports whether the commit log has data within the maximum record size after end, or at the start of a
// later segment.
func (r *recovery) dataAfter(end int64) (found bool) {
	_ = vfs.Guard(func() error { // I/O errors are ignored: the page is truncated anyway
		for _, seg := range r.s.log.segments() {
			if from := max(end-seg.base, 0); from < seg.size && !found {
				_, found = firstNonZero(seg.data()[from:min(from+int64(r.s.config().MaxMessageSize)+maxExtraBytes, seg.size)])
			}
		}
		return nil
	})
	return found
}
