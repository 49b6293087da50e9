// SPDX-License-Identifier: Apache-2.0

// Empty and compressed bodies, which each library must get in a form that it decodes.

package workload

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	// propSubject identifies a message whose body is empty.
	propSubject = "subject"
	// hugeBody is within the limits of all clients, but too large for the Proxy to deliver decompressed.
	hugeBody = 4<<20 - 64<<10
	// compressGzip extends the formats of the sysFlag.
	compressGzip int32 = -1
)

func bodies(l *load) {
	l.watch(1, "")
	formats := []int32{message.CompressZLIB}
	switch producer := l.producers.sdk; {
	case producer.grpc && producer.language != protocol.LangCPP:
		formats = []int32{compressGzip}
	case producer.language == protocol.LangJava && l.consumers.sdk != golang: // which decodes only zlib
		formats = append(formats, message.CompressLZ4, message.CompressZSTD)
	}
	// Only a Proxy converts bodies. The Rust client would get all 4 MiB, for which the simulated network takes too long.
	converted := l.consumers.sdk.grpc && l.consumers.sdk.language != protocol.LangRust
	l.produce(2*time.Second, func(c *client) {
		m := c.newMessage()
		switch {
		case c.oneIn(2):
			m.with(propSubject, m.Subject).body = nil
		case converted && c.oneIn(10):
			m.compress(pick(c.random, formats...), hugeBody)
		default:
			m.compress(pick(c.random, formats...), 4<<10+c.intN(60<<10))
		}
		c.send(m)
	})
}

// compress replaces the body by a compressed one of the given original size.
func (m *outgoing) compress(format int32, size int) {
	var out bytes.Buffer
	var w io.WriteCloser
	var err error
	switch format {
	case message.CompressLZ4:
		frames := lz4.NewWriter(&out)
		w, err = frames, frames.Apply(lz4.BlockSizeOption(lz4.Block64Kb))
	case message.CompressZSTD:
		w, err = zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(64<<10))
	case compressGzip:
		w, err = gzip.NewWriterLevel(&out, gzip.BestSpeed)
	default:
		w, err = zlib.NewWriterLevel(&out, zlib.BestSpeed)
	}
	must(err)
	plain := bytes.Repeat([]byte(" "), size)
	copy(plain, m.Subject)
	_, err = w.Write(plain)
	must(errors.Join(err, w.Close()))
	m.body, m.sysFlag = out.Bytes(), message.FlagCompressed|max(format, 0)
}

func decompress(format int32, body []byte) []byte {
	var r io.Reader
	var err error
	switch in := bytes.NewReader(body); format {
	case message.CompressLZ4:
		r = lz4.NewReader(in)
	case message.CompressZSTD:
		r, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1)) // which starts no goroutines
	case compressGzip:
		r, err = gzip.NewReader(in)
	default:
		r, err = zlib.NewReader(in)
	}
	must(err)
	plain, err := io.ReadAll(r)
	must(err)
	return plain
}

// SubjectIn returns the subject of a stored message.
func SubjectIn(m *message.Message) string {
	switch {
	case len(m.Body) == 0:
		subject, _ := m.Property(propSubject)
		return subject
	case m.SysFlag&message.FlagCompressed != 0:
		return subjectOf(decompress(m.SysFlag&message.CompressMask, m.Body))
	}
	return subjectOf(m.Body)
}

// grpcSubject returns the subject of a message that a gRPC client has received. The libraries disagree on the meaning of GZIP.
func (c *client) grpcSubject(m *v2.Message) string {
	if sum := fmt.Sprintf("%X", md5.Sum(m.Body)); sum != m.SystemProperties.BodyDigest.GetChecksum() {
		must(fmt.Errorf("the body of message %s does not match its digest", m.SystemProperties.MessageId))
	}
	switch language := c.sdk.language; {
	case len(m.Body) == 0:
		return m.UserProperties[propSubject]
	case m.SystemProperties.BodyEncoding != v2.Encoding_GZIP, language == protocol.LangRust:
		return subjectOf(m.Body)
	case language == protocol.LangJava, language == protocol.LangCPP, language == protocol.LangPython:
		return subjectOf(decompress(message.CompressZLIB, m.Body))
	}
	return subjectOf(decompress(compressGzip, m.Body))
}
