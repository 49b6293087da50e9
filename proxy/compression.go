// SPDX-License-Identifier: Apache-2.0

// compression.go: converts message bodies between compression formats, with limits on memory and CPU time. Java:
// CompressorFactory.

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

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4"
)

type bodyFormat int

const (
	formatPlain bodyFormat = iota
	formatZlib
	formatGzip
	formatLZ4
	formatZstd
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

var errTooLarge = errors.New("the decompressed body is too large")

// formatOf identifies a compressed body by its first bytes, because the sysFlag has no value for gzip.
func formatOf(body []byte) bodyFormat {
	switch {
	case bytes.HasPrefix(body, []byte("\x1f\x8b")):
		return formatGzip
	case bytes.HasPrefix(body, []byte("\x04\x22\x4d\x18")):
		return formatLZ4
	case bytes.HasPrefix(body, []byte("\x28\xb5\x2f\xfd")):
		return formatZstd
	}
	return formatZlib
}

// convertBody converts a compressed body to formatPlain, formatZlib or formatGzip.
func convertBody(body []byte, to bodyFormat) ([]byte, error) {
	switch from := formatOf(body); {
	case to == formatPlain:
		return decompress(body, len(body)+maxGrowth)
	case from == to:
		if err := decompressTo(io.Discard, body); !errors.Is(err, errTooLarge) {
			return body, err
		}
		return body, nil
	case from == formatZlib:
		return zlibToGzip(body)
	case from == formatGzip:
		return gzipToZlib(body)
	}
	return recompress(body, to)
}

// decompress returns the content of a compressed body, or errTooLarge if it exceeds maxBytes.
func decompress(body []byte, maxBytes int) ([]byte, error) {
	out := &limitedBuffer{maxBytes: maxBytes}
	err := decompressTo(out, body)
	return out.buffer.Bytes(), err
}

func recompress(body []byte, to bodyFormat) ([]byte, error) {
	out := &limitedBuffer{maxBytes: len(body) + maxGrowth}
	var compressor io.WriteCloser
	if to == formatGzip {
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
		return recompress(body, formatZlib)
	}
	return slices.Concat([]byte(zlibHeader), body[start:len(body)-gzipTrailerBytes], sum.Sum(nil)), nil
}

func decompressTo(out io.Writer, body []byte) (err error) {
	var plain io.Reader
	switch formatOf(body) {
	case formatZstd:
		return decompressZstd(out, body)
	case formatLZ4:
		plain = lz4.NewReader(bytes.NewReader(body))
	case formatGzip:
		plain, err = gzip.NewReader(bytes.NewReader(body))
	default:
		plain, err = zlib.NewReader(bytes.NewReader(body))
	}
	if err == nil {
		_, err = copyLimited(out, plain)
	}
	return err
}

func decompressZstd(out io.Writer, body []byte) error {
	// At the levels above 19, Java declares a window of up to 128 MiB even for a small body, and the decoder would
	// allocate it. A smaller window decodes every body that fits into it. See RFC 8878, 3.1.1.1.
	const flagsAt, windowAt, singleSegment, maxWindow = 4, 5, 0x20, (maxWindowLog - 10) << 3
	if len(body) > windowAt && body[flagsAt]&singleSegment == 0 && body[windowAt] > maxWindow {
		body = slices.Clone(body)
		body[windowAt] = maxWindow
	}
	plain, err := zstd.NewReader(bytes.NewReader(body),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(1<<maxWindowLog))
	if err != nil {
		return err
	}
	defer plain.Close()
	size, err := copyLimited(out, plain)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || (err != nil && size >= 1<<maxWindowLog) {
		return errTooLarge
	}
	return err
}

func copyLimited(out io.Writer, plain io.Reader) (int64, error) {
	size, err := io.Copy(out, io.LimitReader(plain, maxDecompressed+1))
	if size > maxDecompressed {
		err = errTooLarge
	}
	return size, err
}

// limitedBuffer is a buffer whose Write fails with errTooLarge beyond maxBytes.
type limitedBuffer struct {
	buffer   bytes.Buffer
	maxBytes int
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.buffer.Len()+len(p) > b.maxBytes {
		return 0, errTooLarge
	}
	return b.buffer.Write(p)
}
