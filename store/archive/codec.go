// SPDX-License-Identifier: Apache-2.0

// codec.go: the compression of blocks, which package zstd provides. A program without it writes uncompressed blocks.

package archive

import "errors"

// Encoder appends the compressed src to dst.
type Encoder interface{ EncodeAll(src, dst []byte) []byte }

// Decoder appends the decompressed src to dst, within its capacity. It is safe for concurrent use, and needs no closing.
type Decoder interface {
	DecodeAll(src, dst []byte) ([]byte, error)
}

// Codec implements zstd.
type Codec interface {
	NewEncoder() Encoder
	NewDecoder() Decoder
}

var codec Codec = noCodec{}

// RegisterCodec must be called during the program's initialization.
func RegisterCodec(c Codec) { codec = c }

var errNoCodec = errors.New("the object is compressed, and only the rocketd command can read it")

type noCodec struct{}

func (noCodec) NewEncoder() Encoder                   { return noCodec{} }
func (noCodec) NewDecoder() Decoder                   { return noCodec{} }
func (noCodec) EncodeAll(src, dst []byte) []byte      { return append(dst, src...) }
func (noCodec) DecodeAll(_, _ []byte) ([]byte, error) { return nil, errNoCodec }
