// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/md5"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"rocketd/internal/testparts"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
)

// RocketMQ 4 producers compress with zlib, LZ4 or zstd, but the Node.js client and others can only read gzip.
func TestCompressedBodiesAreConvertedToGzip(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	endpoint := serveLocal(t, srv)
	for name, compressor := range map[string]func(w io.Writer) io.WriteCloser{
		"gzip": func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
		"zlib": func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) },
		"lz4":  func(w io.Writer) io.WriteCloser { return lz4.NewWriter(w) },
		"zstd": func(w io.Writer) io.WriteCloser {
			z, err := zstd.NewWriter(w)
			require.NoError(t, err)
			return z
		},
	} {
		t.Run(name, func(t *testing.T) {
			srv.CreateTopic(name, 1)
			body := strings.Repeat("many books ", 1000)
			var packed bytes.Buffer
			w := compressor(&packed)
			_, err := w.Write([]byte(body))
			require.NoError(t, err)
			require.NoError(t, w.Close())
			deliver(t, srv, compressed(name, packed.Bytes()))
			got := dial(t, endpoint, "node").receive(name, "billing")
			require.Len(t, got, 1)
			require.Equal(t, v2.Encoding_GZIP, got[0].SystemProperties.BodyEncoding)
			require.Equal(t, fmt.Sprintf("%X", md5.Sum(got[0].Body)), got[0].SystemProperties.BodyDigest.Checksum)
			plain, err := gzip.NewReader(bytes.NewReader(got[0].Body))
			require.NoError(t, err)
			read, err := io.ReadAll(plain)
			require.NoError(t, err)
			require.Equal(t, body, string(read))
		})
	}
}

// compressed builds a send request whose body is flagged as compressed.
func compressed(topic string, body []byte) *protocol.Command {
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "old", Topic: topic, SysFlag: message.FlagCompressed})
	req.Body = body
	return req
}

// A corrupt body is delivered as uncompressed. Otherwise the Node.js client would drop the whole response on every
// delivery.
func TestCorruptCompressedBodyIsDeliveredAsIs(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	bodies := []string{"a book", "\x1f\x8b", "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xffa book", "\x78\x9ca book", "\x04\x22\x4d\x18a book", "\x28\xb5\x2f\xfda book"}
	for _, body := range bodies {
		deliver(t, srv, compressed("orders", []byte(body)))
	}
	got := dial(t, serveLocal(t, srv), "node").receive("orders", "billing")
	require.Len(t, got, len(bodies))
	for i, m := range got {
		require.Equal(t, bodies[i], string(m.Body))
		require.Equal(t, v2.Encoding_IDENTITY, m.SystemProperties.BodyEncoding, "%q", m.Body)
	}
}

// deliver sends a request directly to the Broker, like a remoting client.
func deliver(t *testing.T, srv *rmqtest.Server, req *protocol.Command) {
	t.Helper()
	resp, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, req)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}

// Remoting clients can send properties that are not UTF-8, which gRPC cannot carry.
func TestInvalidUTF8InPropertiesIsReplaced(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "old", Topic: "orders",
		Properties: message.EncodeProperties(map[string]string{"city": "M\xfcnchen", message.PropKeys: "\xfc"})})
	req.Body = []byte("a book")
	deliver(t, srv, req)

	got := dial(t, serveLocal(t, srv), "new").receive("orders", "billing")
	require.Len(t, got, 1)
	require.Equal(t, "M\ufffdnchen", got[0].UserProperties["city"])
}

// zstdOnly returns mib MiB of data compressed with zstd. Its repeats are too far apart for gzip to compress.
func zstdOnly(t *testing.T, mib int) []byte {
	noise := make([]byte, 128<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	z, err := zstd.NewWriter(nil)
	require.NoError(t, err)
	return z.EncodeAll(bytes.Repeat(noise, 8*mib), nil)
}

func TestBodiesThatGrowAsGzip(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "small", grpc.WithInitialWindowSize(16<<20), grpc.WithInitialConnWindowSize(16<<20))
		deliver(t, srv, compressed("orders", zstdOnly(t, 5)))
		require.Empty(t, r.receive("orders", "billing"), "the client takes 4 MiB")
		srv.WaitFor("another invisible time", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= 3 })
		advance(srv, 5*time.Second)
		large := dial(t, r.conn.Target(), "large", grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
		require.EqualValues(t, 2, large.receive("orders", "billing")[0].SystemProperties.GetDeliveryAttempt(), "otherwise it would be redelivered forever")

		huge := zstdOnly(t, 17)
		deliver(t, srv, compressed("orders", huge))
		require.True(t, bytes.Equal(huge, large.receive("orders", "billing")[0].Body), "it stays as it is")
	})
}
