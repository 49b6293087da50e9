// SPDX-License-Identifier: Apache-2.0

// Package zstd makes the archive compress its blocks. Import it for that effect. It is separate so that rmqtest, which embeds a
// Broker, does not depend on a compression module.
package zstd

import (
	"github.com/klauspost/compress/zstd"

	"rocketd/store/archive"
)

const (
	windowBytes = 1 << 20 // the size of a block
	decoders    = 4       // blocks that are decompressed at the same time
)

func init() { archive.RegisterCodec(codec{}) }

type codec struct{}

func (codec) NewEncoder() archive.Encoder {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), // the options are valid
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(windowBytes))
	return encoder
}

func (codec) NewDecoder() archive.Decoder {
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(decoders), zstd.WithDecodeAllCapLimit(true)) // the options are valid
	return decoder
}
