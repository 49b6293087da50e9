// SPDX-License-Identifier: Apache-2.0

// log.go: the record format of manifests and WALs. A file consists of blocks, and a record of fragments, each of which
// is crc:4 length:2 type:1 data.

package rocksdb

import (
	"bytes"
	"fmt"
	"hash/crc32"
)

const (
	logBlockBytes       = 32 << 10
	fragmentHeaderBytes = 7
	fragmentTypeAt      = 6

	fragmentWhole, fragmentFirst, fragmentMiddle, fragmentLast = 1, 2, 3, 4
)

// readLog visits the records of a file. It ignores what a crash can leave at the end: an incomplete record, or zeros.
func readLog(f *file, visit func(record []byte) error) error {
	var record []byte
	var inRecord, inZeros bool
	buffer := make([]byte, min(logBlockBytes, f.size))
	for start := int64(0); start < f.size; start += logBlockBytes {
		block := buffer[:min(logBlockBytes, f.size-start)]
		if err := f.read(block, start); err != nil {
			return err
		}
		for at := 0; len(block)-at >= fragmentHeaderBytes; {
			b, offset := block[at:], start+int64(at)
			if len(bytes.TrimLeft(b, "\x00")) == 0 {
				inZeros = true
				break
			}
			kind, end := b[fragmentTypeAt], fragmentHeaderBytes+int(le.Uint16(b[4:]))
			known := kind >= fragmentWhole && kind <= fragmentLast
			switch {
			case inZeros:
				return fmt.Errorf("records before offset %d are overwritten with zeros", offset)
			case known && end > len(b) && at+end <= logBlockBytes && !hasDamagedLength(b):
				return nil
			case end > len(b) || le.Uint32(b) != checksum(b[fragmentTypeAt:end]):
				return fmt.Errorf("checksum mismatch at offset %d", offset)
			case !known || inRecord != (kind >= fragmentMiddle):
				return fmt.Errorf("unexpected record type %d at offset %d", kind, offset)
			}
			record, at = append(record, b[fragmentHeaderBytes:end]...), at+end
			if inRecord = kind == fragmentFirst || kind == fragmentMiddle; inRecord {
				continue
			}
			if err := visit(record); err != nil {
				return fmt.Errorf("offset %d: %w", offset, err)
			}
			record, f.torn = record[:0], start+int64(at) < f.size
		}
	}
	return nil
}

// hasDamagedLength reports whether a fragment that seems to end beyond the file is complete according to its checksum.
func hasDamagedLength(b []byte) bool {
	crc := uint32(0)
	for i := fragmentTypeAt; i < len(b); i++ {
		if crc = crc32.Update(crc, castagnoli, b[i:i+1]); mask(crc) == le.Uint32(b) {
			return true
		}
	}
	return false
}

// appendRecord appends a record to the contents of a file.
func appendRecord(log, record []byte) []byte {
	partial, final := byte(fragmentFirst), byte(fragmentWhole)
	for {
		room := logBlockBytes - len(log)%logBlockBytes
		if room < fragmentHeaderBytes {
			log, room = append(log, make([]byte, room)...), logBlockBytes
		}
		n, kind := room-fragmentHeaderBytes, partial
		if n >= len(record) {
			n, kind = len(record), final
		}
		data := append([]byte{kind}, record[:n]...)
		log = append(le.AppendUint16(le.AppendUint32(log, checksum(data)), uint16(n)), data...)
		if kind == final {
			return log
		}
		record, partial, final = record[n:], fragmentMiddle, fragmentLast
	}
}
