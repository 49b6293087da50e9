// SPDX-License-Identifier: Apache-2.0

package compression

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"
)

func TestABodyIsCopiedWholeOrUpToTheLimitOrFails(t *testing.T) {
	content := strings.Repeat("amount=100;", 20_000)
	var packed bytes.Buffer
	zstdWriter, err := zstd.NewWriter(&packed)
	require.NoError(t, err)
	lz4Writer := lz4.NewWriter(&packed)
	require.NoError(t, lz4Writer.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false))) // Java writes no checksum
	for format, w := range map[Format]io.WriteCloser{Zlib: zlib.NewWriter(&packed), Gzip: gzip.NewWriter(&packed), LZ4: lz4Writer, Zstd: zstdWriter} {
		packed.Reset()
		_, err := io.WriteString(w, content)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		body := packed.Bytes()
		require.Equal(t, format, FormatOf(body))

		for _, maxBytes := range []int{10, len(content), len(content) + 1} {
			var out strings.Builder
			_, err = Copy(&out, body, int64(maxBytes), 23)
			require.NoError(t, err, format)
			require.Equal(t, content[:min(maxBytes, len(content))], out.String(), format)
		}
		for end := range len(body) {
			size, err := Copy(io.Discard, body[:end], int64(len(content)+1), 23)
			require.True(t, err != nil || size == int64(len(content)), "format %d: %d of %d bytes pass for a body", format, end, len(body))
		}
	}
}
