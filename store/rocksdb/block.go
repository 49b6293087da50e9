// SPDX-License-Identifier: Apache-2.0

// block.go: the blocks of a table. A block has prefix-compressed entries, restart offsets and their count. In the file
// it is compressed, and followed by compression:1 crc:4.

package rocksdb

import "fmt"

const (
	blockTrailerBytes = 5
	hashIndexBit      = 1 << 31 // in the number of restart offsets

	uncompressed = 0
	// maxBlockBytes limits what a damaged size can allocate. The largest block, the index, has about a thousandth of a
	// table's data.
	maxBlockBytes = 256 << 20
)

// handle locates a block, without its trailer.
type handle struct{ offset, size uint64 }

// readBlock returns the entries of a block.
func (f *file) readBlock(h handle) ([]byte, error) {
	if size := uint64(f.size); h.size > maxBlockBytes || h.offset > size || h.offset+h.size+blockTrailerBytes > size {
		return nil, fmt.Errorf("invalid block of %d bytes at offset %d", h.size, h.offset)
	}
	b := make([]byte, h.size+blockTrailerBytes)
	if err := f.read(b, int64(h.offset)); err != nil {
		return nil, err
	}
	if checksum(b[:h.size+1]) != le.Uint32(b[h.size+1:]) {
		return nil, fmt.Errorf("checksum mismatch in the block at offset %d", h.offset)
	}
	b, err := f.db.decompress(b[h.size], b[:h.size])
	if err == nil {
		b, err = trimRestarts(b)
	}
	if err != nil {
		return nil, fmt.Errorf("block at offset %d: %w", h.offset, err)
	}
	return b, nil
}

func (db *DB) decompress(kind byte, b []byte) ([]byte, error) {
	switch {
	case kind == uncompressed:
		return b, nil
	case db.Decompress == nil:
		return nil, fmt.Errorf("unsupported compression type %d", kind)
	}
	return db.Decompress(kind, b)
}

func trimRestarts(block []byte) ([]byte, error) {
	end := int64(len(block)) - 4
	if end < 2 {
		return nil, errMalformed
	}
	restarts := le.Uint32(block[end:])
	if restarts&hashIndexBit != 0 {
		end -= 2 + int64(le.Uint16(block[end-2:]))
	}
	if end -= 4 * int64(restarts&^hashIndexBit); end < 0 {
		return nil, errMalformed
	}
	return block[:end], nil
}

// blockReader iterates over the entries of any block but the index.
type blockReader struct {
	decoder
	key, value []byte
}

func (r *blockReader) next() bool {
	if !r.more() {
		return false
	}
	shared, unshared, valueBytes := r.varint(), r.varint(), r.varint()
	if shared > uint64(len(r.key)) {
		r.fail(errMalformed)
		return false
	}
	r.key, r.value = append(r.key[:shared], r.bytes(unshared)...), r.bytes(valueBytes)
	return r.err == nil
}
