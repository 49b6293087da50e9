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
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func compress(t *testing.T, format string, body []byte) []byte {
	var packed bytes.Buffer
	var w io.WriteCloser
	var err error
	switch format {
	case "gzip":
		w, err = gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	case "zlib":
		w, err = zlib.NewWriterLevel(&packed, zlib.BestSpeed)
	case "lz4":
		w = lz4.NewWriter(&packed)
	case "zstd":
		w, err = zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1))
	}
	require.NoError(t, err)
	_, err = w.Write(body)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return packed.Bytes()
}

// bodyReader describes how the least capable version of an official client reads a body.
type bodyReader struct {
	language, version string
	format            string // what it takes the encoding GZIP for; empty if it ignores the encoding
	maxBytes          int
}

var bodyReaders = []bodyReader{
	{"JAVA", "5.0.7", "zlib", 1 << 30},
	{"CPP", "5.1.1", "zlib", 1 << 30},
	{"PYTHON", "5.1.2", "zlib", 1 << 30},
	{"GO", "5.0.1-rc1", "gzip", 4 << 20},
	{"DOTNET", "5.1.0.0", "gzip", 4 << 20},
	{"HTTP", "1.0.8", "gzip", 4 << 20},
	{"RUST", "5.0.0", "", 4 << 20},
	{"PHP", "5.0.0", "", 1 << 30}, // the application sets the limit
}

func (b bodyReader) dial(t *testing.T, endpoint string) *rawClient {
	r := dial(t, endpoint, b.language, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(b.maxBytes)))
	r.language, r.version = b.language, b.version
	return r
}

// requireBody checks the digest of m, and the body that the application gets.
func (b bodyReader) requireBody(t *testing.T, want []byte, m *v2.Message) {
	t.Helper()
	require.Equal(t, v2.DigestType_MD5, m.GetSystemProperties().GetBodyDigest().GetType())
	require.Equal(t, fmt.Sprintf("%X", md5.Sum(m.Body)), m.SystemProperties.BodyDigest.Checksum)
	var plain io.Reader = bytes.NewReader(m.Body)
	var err error
	switch encoding := m.SystemProperties.BodyEncoding; {
	case encoding != v2.Encoding_GZIP:
		require.Equal(t, v2.Encoding_IDENTITY, encoding)
	case b.format == "gzip":
		plain, err = gzip.NewReader(plain)
	case b.format == "zlib":
		plain, err = zlib.NewReader(plain)
	}
	require.NoError(t, err, b.language)
	got, err := io.ReadAll(plain)
	require.NoError(t, err, b.language)
	require.True(t, bytes.Equal(want, got), "%s gets %d bytes for %d", b.language, len(got), len(want))
}

func TestEveryClientReadsEveryCompressedBody(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	endpoint := serveLocal(t, srv)
	for _, format := range []string{"zlib", "gzip", "lz4", "zstd"} {
		for _, size := range []int{4 << 10, 4 << 20} {
			topic, body := fmt.Sprint(format, "-", size), bytes.Repeat([]byte("a book, "), size/8)
			t.Run(topic, func(t *testing.T) {
				srv.CreateTopic(topic, 1)
				deliver(t, srv, compressed(topic, compress(t, format, body)))
				for _, client := range bodyReaders {
					got := client.dial(t, endpoint).take(topic, client.language)
					if client.format == "" && size >= client.maxBytes {
						require.Empty(t, got, "%s must not take compressed bytes for the body", client.language)
						continue
					}
					require.Len(t, got, 1, client.language)
					client.requireBody(t, body, got[0])
				}
			})
		}
	}
}

func TestZstdBodyWithLargeWindowIsDecompressed(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	const header, rawBlock = "\x28\xb5\x2f\xfd\x00\x88", "\x31\x00\x00" // a window of 128 MiB, as at level 22
	deliver(t, srv, compressed("orders", []byte(header+rawBlock+"a book")))
	require.Equal(t, "a book", string(dial(t, serveLocal(t, srv), "c").take("orders", "billing")[0].Body))
}

func TestRemotingConsumersReadCompressedBodiesOfGRPCProducers(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r, body := dial(t, serveLocal(t, srv), "producer"), []byte(strings.Repeat("a book, ", 1000))
	twoMembers := append(compress(t, "gzip", body[:100]), compress(t, "gzip", body[100:])...)
	for i, packed := range [][]byte{compress(t, "zlib", body), compress(t, "gzip", body), twoMembers} {
		req := oneMessage("orders", string(packed))
		req.Messages[0].SystemProperties.BodyEncoding = v2.Encoding_GZIP
		sent, err := r.SendMessage(r.ctx(), req)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, sent.Status.Code)

		pulled := dialRemoting(t, srv.BrokerAddr(), "", "").expect(protocol.Success, protocol.PullMessage, fmt.Sprint(pullFields, i), "")
		var m message.Message
		require.NoError(t, message.DecodeRecord(pulled.Body, &m))
		require.Equal(t, message.FlagCompressed, m.SysFlag)
		plain, err := zlib.NewReader(bytes.NewReader(m.Body))
		require.NoError(t, err)
		got, err := io.ReadAll(plain)
		require.NoError(t, err)
		require.Equal(t, body, got)
	}
}

// The first response exceeds the connection's share of grpcMaxUnreadBytes only after it is decompressed.
func TestDecompressionWaitsForTheClientToRead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		cfg, body := proxy.DefaultConfig(), make([]byte, 2<<20)
		cfg.MaxUnreadBytes = 7 << 20
		r := dial(t, serveWith(t, srv, localBroker(srv), cfg), "slow", grpc.WithStaticStreamWindowSize(64<<10))
		for range 3 {
			deliver(t, srv, compressed("orders", compress(t, "zlib", body)))
		}
		unread := r.poll(r.ctx(), "orders", "billing")
		time.Sleep(time.Second)
		r.send("orders", "a second unread body would make the Proxy reject this call")
		got := r.all(unread)
		require.Len(t, got, 3)
		for _, m := range got {
			require.True(t, bytes.Equal(body, m.Body))
		}
	})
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
		r.language, r.version = "GO", "5.0.1-rc1"
		deliver(t, srv, compressed("orders", zstdOnly(t, 5)))
		require.Empty(t, r.receive("orders", "billing"), "the client takes 4 MiB")
		srv.WaitFor("another invisible time", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= 3 })
		advance(srv, 5*time.Second)
		large := dial(t, r.conn.Target(), "large", grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
		require.EqualValues(t, 2, large.receive("orders", "billing")[0].SystemProperties.GetDeliveryAttempt(), "otherwise it would be redelivered forever")

		huge := zstdOnly(t, 17)
		deliver(t, srv, compressed("orders", huge))
		large.language, large.version = "JAVA", "5.0.7"
		require.Empty(t, large.receive("orders", "billing"), "this version would take the zstd bytes for the body")
		advance(srv, 5*time.Second)
		large.version = "5.0.8"
		got := large.receive("orders", "billing")[0]
		require.True(t, bytes.Equal(huge, got.Body), "it stays as it is")
		require.EqualValues(t, 2, got.SystemProperties.GetDeliveryAttempt())
	})
}
