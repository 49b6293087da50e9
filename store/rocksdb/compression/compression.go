// SPDX-License-Identifier: Apache-2.0

// Package compression has RocksDB's block compressions. It is separate so that an embedded Broker, which reads only
// rocketd's uncompressed databases, does not depend on their modules.
package compression

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// These limit what a damaged size can allocate. Data blocks have up to 128 KiB.
const (
	maxBlockBytes       = 256 << 20
	smallBlockBytes     = 4 << 20
	maxCompressionRatio = 256 // of blocks that are not small
)

// The compression types.
const (
	None = iota
	Snappy
	Zlib
	Bzip2
	LZ4
	LZ4HC
	_ // XPRESS exists only on Windows
	Zstd
)

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
})

// Decompress returns the contents of a block of the given compression type.
func Decompress(kind byte, b []byte) (out []byte, err error) {
	if kind == None || kind > LZ4HC && kind != Zstd {
		return nil, fmt.Errorf("unsupported compression type %d", kind)
	}
	size, header := binary.Uvarint(b) // 0 after an error
	if size == 0 || size > min(maxBlockBytes, max(smallBlockBytes, maxCompressionRatio*uint64(len(b)))) {
		return nil, fmt.Errorf("invalid uncompressed size %d", size)
	}
	out, n := make([]byte, size), 0
	data := b[header:]
	switch kind {
	case Snappy: // the size belongs to Snappy's own format
		return snappy.Decode(out, b)
	case Zlib:
		n, err = io.ReadFull(flate.NewReader(bytes.NewReader(data)), out)
	case Bzip2:
		n, err = io.ReadFull(bzip2.NewReader(bytes.NewReader(data)), out)
	case LZ4, LZ4HC:
		n, err = lz4.UncompressBlock(data, out)
	case Zstd:
		var z *zstd.Decoder
		if z, err = zstdDecoder(); err == nil {
			out, err = z.DecodeAll(data, out[:0])
			n = len(out)
		}
	}
	if err == nil && uint64(n) != size {
		err = fmt.Errorf("%d bytes after decompression, expected %d", n, size)
	}
	return out, err
}

// CompressLZ4 compresses a block as Apache RocketMQ does for its consume queues, unless that saves nothing.
func CompressLZ4(block []byte) (kind byte, out []byte) {
	out = make([]byte, binary.MaxVarintLen64+len(block))
	header := binary.PutUvarint(out, uint64(len(block)))
	if n, err := lz4.CompressBlock(block, out[header:], nil); err == nil && n > 0 && header+n < len(block) {
		return LZ4, out[:header+n]
	}
	return None, block
}
