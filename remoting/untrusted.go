// SPDX-License-Identifier: Apache-2.0

// untrusted.go: responds to a client outside the trusted networks with NO_PERMISSION. Its connection never reaches the
// Mux or the hooks, and its request bodies are not buffered.

package remoting

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"rocketd/compat"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// UntrustedLifetime is how long the connection of an untrusted client stays open to deliver errors.
const UntrustedLifetime = 5 * time.Second

const (
	maxUntrustedConns    = 64       // per ConnLimiter; further ones are closed without a response
	maxUntrustedHeader   = 64 << 10 // bytes; the properties of a message have at most half of it
	maxUntrustedRequests = 64       // per connection
)

// rejectUntrusted responds to the requests that begin with first, until the deadline of nc or a shutdown.
func (s *Server) rejectUntrusted(nc net.Conn, first []byte, slot *ConnSlot, w *monitor) {
	defer context.AfterFunc(w.open, func() { _ = rawConn(nc).Close() })() // the failed read then ends the loop
	defer CloseGracefully(nc)
	in := io.MultiReader(bytes.NewReader(first), nc)
	for i := range maxUntrustedRequests {
		var req protocol.Command
		valid := readHeader(in, s.limits.maxFrame, &req)
		if i == 0 {
			cause, reason := diagnostics.Sniff(first) // a port scanner is not recorded as a client
			if valid || cause == diagnostics.CauseRemoting {
				cause, reason = diagnostics.CauseUntrusted, UntrustedReason
			}
			s.reject(nc, slot.Remote, cause, reason, nil)
		}
		if !valid {
			return
		}
		if req.IsOneway() || req.IsResponse() {
			continue
		}
		frame, err := protocol.Append(nil, &protocol.Command{
			Code: protocol.NoPermission, Remark: slot.Untrusted().Error(), Opaque: req.Opaque, Flag: protocol.FlagResponse,
			Language: protocol.LangJava, Version: compat.Version, Serialize: s.limits.serialize,
		})
		if err == nil {
			_, err = nc.Write(frame)
		}
		if err != nil {
			return
		}
	}
}

// readHeader decodes the header of the next frame and discards its body. It reports whether there was a valid frame.
func readHeader(in io.Reader, maxFrame int, req *protocol.Command) bool {
	frame, err := readMore(in, nil, prefixBytes+wordBytes)
	size, header := int64(binary.BigEndian.Uint32(frame)), int64(binary.BigEndian.Uint32(frame[prefixBytes:])<<8>>8)
	if err != nil || size > int64(maxFrame) || header > maxUntrustedHeader || !plausible(frame[prefixBytes:], size) {
		return false
	}
	if frame, err = readMore(in, frame, int(header)); err == nil {
		_, err = io.CopyN(io.Discard, in, size-wordBytes-header)
	}
	return err == nil && protocol.Decode(frame[prefixBytes:], req) == nil
}
