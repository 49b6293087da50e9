// SPDX-License-Identifier: Apache-2.0

// Package compression decompresses message bodies, for the Proxy and the admin tools. The Broker stores bodies as it
// gets them, so rmqtest does not link these libraries. Java: CompressorFactory.
package compression

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Format is the encoding of a body.
type Format int

const (
	Plain Format = iota
	Zlib
	Gzip // of gRPC clients
	LZ4
	Zstd
)

// ErrTooLarge is the error for a body that needs more memory than its reader allows.
var ErrTooLarge = errors.New("the decompressed body is too large")

// FormatOf identifies a compressed body by its first bytes, because the sysFlag has no value for gzip.
func FormatOf(body []byte) Format {
	switch {
	case bytes.HasPrefix(body, []byte("\x1f\x8b")):
		return Gzip
	case bytes.HasPrefix(body, []byte("\x04\x22\x4d\x18")):
		return LZ4
	case bytes.HasPrefix(body, []byte("\x28\xb5\x2f\xfd")):
		return Zstd
	}
	return Zlib
}

// Copy writes the content of a compressed body to out, up to maxBytes, and returns the number of bytes written. A zstd
// body gets a window of at most 2^windowLog bytes, and fails with ErrTooLarge if it needs more.
func Copy(out io.Writer, body []byte, maxBytes int64, windowLog byte) (size int64, err error) {
	var plain io.Reader
	switch FormatOf(body) {
	case Zstd:
		return copyZstd(out, body, maxBytes, windowLog)
	case LZ4:
		plain = lz4.NewReader(bytes.NewReader(body))
	case Gzip:
		plain, err = gzip.NewReader(bytes.NewReader(body))
	default:
		plain, err = zlib.NewReader(bytes.NewReader(body))
	}
	if err != nil {
		return 0, err
	}
	return io.Copy(out, io.LimitReader(plain, maxBytes))
}

func copyZstd(out io.Writer, body []byte, maxBytes int64, windowLog byte) (int64, error) {
	// At the levels above 19, Java declares a window of up to 128 MiB even for a small body, and the decoder would
	// allocate it. A smaller window decodes every body that fits into it. See RFC 8878, 3.1.1.1.
	const flagsAt, windowAt, singleSegment = 4, 5, 0x20
	if maxWindow := (windowLog - 10) << 3; len(body) > windowAt && body[flagsAt]&singleSegment == 0 && body[windowAt] > maxWindow {
		body = slices.Clone(body)
		body[windowAt] = maxWindow
	}
	plain, err := zstd.NewReader(bytes.NewReader(body),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(1<<windowLog))
	if err != nil {
		return 0, err
	}
	defer plain.Close()
	size, err := io.Copy(out, io.LimitReader(plain, maxBytes))
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || (err != nil && size >= 1<<windowLog) {
		return size, ErrTooLarge
	}
	return size, err
}
