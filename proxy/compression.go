// SPDX-License-Identifier: Apache-2.0

// compression.go: converts message bodies between compression formats, with limits on memory and CPU time.

package proxy

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"hash/adler32"
	"hash/crc32"
	"io"
	"slices"

	"rocketd/protocol/compression"
)

const (
	zlibHeader = "\x78\x9c"
	gzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"

	zlibTrailerBytes = 4
	gzipTrailerBytes = 8

	maxWindowLog    = 23        // limits the zstd window to 8 MiB, enough for the levels up to 19
	maxDecompressed = 256 << 20 // limits the CPU time for one body
	maxGrowth       = 16 << 20  // how many bytes a conversion may add to a body, whose result is held in memory
)

// convertBody converts a compressed body to compression.Plain, compression.Zlib or compression.Gzip.
func convertBody(body []byte, to compression.Format) ([]byte, error) {
	switch from := compression.FormatOf(body); {
	case to == compression.Plain:
		return decompress(body, len(body)+maxGrowth)
	case from == to:
		if err := decompressTo(io.Discard, body); !errors.Is(err, compression.ErrTooLarge) {
			return body, err
		}
		return body, nil
	case from == compression.Zlib:
		return zlibToGzip(body)
	case from == compression.Gzip:
		return gzipToZlib(body)
	}
	return recompress(body, to)
}

// decompress returns the content of a compressed body, or compression.ErrTooLarge if it exceeds maxBytes.
func decompress(body []byte, maxBytes int) ([]byte, error) {
	out := &limitedBuffer{maxBytes: maxBytes}
	err := decompressTo(out, body)
	return out.buffer.Bytes(), err
}

func recompress(body []byte, to compression.Format) ([]byte, error) {
	out := &limitedBuffer{maxBytes: len(body) + maxGrowth}
	var compressor io.WriteCloser
	if to == compression.Gzip {
		compressor, _ = gzip.NewWriterLevel(out, gzip.BestSpeed) // fails only for an invalid level
	} else {
		compressor, _ = zlib.NewWriterLevel(out, zlib.BestSpeed)
	}
	if err := decompressTo(compressor, body); err != nil {
		return nil, err
	}
	err := compressor.Close()
	return out.buffer.Bytes(), err
}

// zlibToGzip replaces the header and the trailer. The DEFLATE data is the same in both formats.
func zlibToGzip(body []byte) ([]byte, error) {
	in := bytes.NewReader(body)
	plain, err := zlib.NewReader(in)
	if err != nil {
		return nil, err
	}
	sum := crc32.NewIEEE()
	size, err := copyLimited(sum, plain)
	if err != nil {
		return nil, err
	}
	end := len(body) - in.Len() - zlibTrailerBytes
	trailer := binary.LittleEndian.AppendUint32(nil, sum.Sum32())
	trailer = binary.LittleEndian.AppendUint32(trailer, uint32(size))
	return slices.Concat([]byte(gzipHeader), body[len(zlibHeader):end], trailer), nil
}

// gzipToZlib is the inverse of zlibToGzip.
func gzipToZlib(body []byte) ([]byte, error) {
	in := bytes.NewReader(body)
	plain, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	plain.Multistream(false)
	start, sum := len(body)-in.Len(), adler32.New()
	if _, err := copyLimited(sum, plain); err != nil {
		return nil, err
	}
	if in.Len() > 0 { // further gzip members follow
		return recompress(body, compression.Zlib)
	}
	return slices.Concat([]byte(zlibHeader), body[start:len(body)-gzipTrailerBytes], sum.Sum(nil)), nil
}

func decompressTo(out io.Writer, body []byte) error {
	size, err := compression.Copy(out, body, maxDecompressed+1, maxWindowLog)
	if size > maxDecompressed {
		return compression.ErrTooLarge
	}
	return err
}

func copyLimited(out io.Writer, plain io.Reader) (int64, error) {
	size, err := io.Copy(out, io.LimitReader(plain, maxDecompressed+1))
	if size > maxDecompressed {
		err = compression.ErrTooLarge
	}
	return size, err
}

// limitedBuffer is a buffer whose Write fails with compression.ErrTooLarge beyond maxBytes.
type limitedBuffer struct {
	buffer   bytes.Buffer
	maxBytes int
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.buffer.Len()+len(p) > b.maxBytes {
		return 0, compression.ErrTooLarge
	}
	return b.buffer.Write(p)
}
