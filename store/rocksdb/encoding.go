// SPDX-License-Identifier: Apache-2.0

// encoding.go: RocksDB's numbers, strings, checksums and internal keys.

package rocksdb

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errMalformed = errors.New("malformed record")
)

func mask(crc uint32) uint32   { return bits.RotateLeft32(crc, -15) + 0xa282ead8 }
func checksum(b []byte) uint32 { return mask(crc32.Checksum(b, castagnoli)) }

// The kinds of entries in tables and WALs.
const (
	kindDelete      = 0
	kindPut         = 1
	kindRangeDelete = 15
)

// keyTrailerBytes is the size of sequence<<8|kind, which follows the user's key in an internal key.
const keyTrailerBytes = 8

// entry is one version of a key. The value of a range deletion is its exclusive end.
type entry struct {
	key, value []byte
	sequence   uint64
	kind       byte
}

func (e *entry) setInternalKey(key []byte) bool {
	n := len(key) - keyTrailerBytes
	if n < 0 {
		return false
	}
	e.key, e.sequence, e.kind = key[:n:n], le.Uint64(key[n:])>>8, key[n]
	return true
}

// decoder consumes a buffer. After the first error it is empty and returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) more() bool { return len(d.rest) > 0 }

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.rest, d.err = nil, err
	}
}

func (d *decoder) varint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail(errMalformed)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.fail(errMalformed)
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) string() []byte { return d.bytes(d.varint()) }
func (d *decoder) handle() handle { return handle{d.varint(), d.varint()} }

func appendVarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func appendString(b, s []byte) []byte { return append(appendVarints(b, uint64(len(s))), s...) }
