// SPDX-License-Identifier: Apache-2.0

// block.go: the blocks of a table. A block has prefix-compressed entries, restart offsets and their count. In the file
// it is compressed, and followed by compression:1 crc:4.

package rocksdb

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4"
)

const (
	blockTrailerBytes = 5
	hashIndexBit      = 1 << 31 // in the number of restart offsets

	// These limit what a damaged size can allocate. Data blocks have up to 128 KiB, and the largest block, the index,
	// has about a thousandth of a table's data.
	maxBlockBytes       = 256 << 20
	smallBlockBytes     = 4 << 20
	maxCompressionRatio = 256 // of blocks that are not small
)

const (
	compressionNone = iota
	compressionSnappy
	compressionZlib
	compressionBzip2
	compressionLZ4
	compressionLZ4HC
	_ // XPRESS exists only on Windows
	compressionZstd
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
	b, err := decompress(b[h.size], b[:h.size])
	if err == nil {
		b, err = trimRestarts(b)
	}
	if err != nil {
		return nil, fmt.Errorf("block at offset %d: %w", h.offset, err)
	}
	return b, nil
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

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
})

func decompress(compression byte, b []byte) (out []byte, err error) {
	if compression == compressionNone {
		return b, nil
	} else if compression > compressionLZ4HC && compression != compressionZstd {
		return nil, fmt.Errorf("unsupported compression type %d", compression)
	}
	d := decoder{rest: b}
	size := d.varint()
	if size == 0 || size > min(maxBlockBytes, max(smallBlockBytes, maxCompressionRatio*uint64(len(b)))) {
		return nil, fmt.Errorf("invalid uncompressed size %d", size)
	}
	out, n := make([]byte, size), 0
	switch compression {
	case compressionSnappy: // the size belongs to Snappy's own format
		return snappy.Decode(out, b)
	case compressionZlib:
		n, err = io.ReadFull(flate.NewReader(bytes.NewReader(d.rest)), out)
	case compressionBzip2:
		n, err = io.ReadFull(bzip2.NewReader(bytes.NewReader(d.rest)), out)
	case compressionLZ4, compressionLZ4HC:
		n, err = lz4.UncompressBlock(d.rest, out)
	case compressionZstd:
		var z *zstd.Decoder
		if z, err = zstdDecoder(); err == nil {
			out, err = z.DecodeAll(d.rest, out[:0])
			n = len(out)
		}
	}
	if err == nil && uint64(n) != size {
		err = fmt.Errorf("%d bytes after decompression, expected %d", n, size)
	}
	return out, err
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
