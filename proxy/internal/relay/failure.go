// SPDX-License-Identifier: Apache-2.0

// failure.go: reports a failure in a form that the client recognizes as one. Some clients take an error response for a
// result, and then skip or replay messages. Deviation: LEDGER proxy-remoting-errors.

package relay

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/clientrelay"
	"rocketd/internal/diagnostics"
	"rocketd/internal/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// offsetQueryTimeout plus maxOrderWait is less than the 5 s after which Java 4.x and C++ clients give up.
	offsetQueryTimeout = 3 * time.Second
	// cppQueryFailed is what the C++ client's readOffset returns for "try again"; -1 means "no offset".
	cppQueryFailed = "-2"
)

// brokerResponse is the Call.Note of a call whose response comes from a Broker.
type brokerResponse = diagnostics.Relayed

// misreadsOffsetErrors reports whether a client takes every error response to QUERY_CONSUMER_OFFSET for "the group has
// no offset", after which it applies consumeFromWhere and commits the result.
func misreadsOffsetErrors(req *protocol.Command) bool {
	return rpc.FromJava4(req) || req.Language == protocol.LangCPP
}

// adaptFailure replaces or withholds an error response that the client would misread. As a failure hook it also sees
// the rejections by access control and by the limits.
func (s *Server) adaptFailure(c *remoting.Call, resp *protocol.Command, _ bool) {
	req := c.Request()
	warn := func(text string) {
		s.warnings.Warn().Str("error", resp.Remark).Int32("code", resp.Code).Str("peer", c.RemoteAddr()).Msg(text)
	}
	_, fromBroker := c.Note.(brokerResponse)
	switch {
	case req.Code == protocol.QueryConsumerOffset && resp.Code != protocol.QueryNotFound && misreadsOffsetErrors(req):
		warn("cannot query a consumer offset; the client does not consume the queue until a later query succeeds")
		// Java fails to read a response without an offset, and retries. Withholding the response would be worse: on a
		// timeout Java closes its connection, which serves all Brokers, and C++ again assumes that there is no offset.
		resp.Code, resp.Fields = protocol.Success, nil
		if req.Language == protocol.LangCPP {
			resp.SetField("offset", cppQueryFailed)
		}
	case req.Code == protocol.ConsumerSendMsgBack:
		clientrelay.WithholdSendBackError(c, resp, &s.warnings)
	case req.Code == protocol.GetConsumerListByGroup && req.Language == protocol.LangGo && !fromBroker: // would take it for an empty group
		warn("cannot list the members of a consumer group; the Go client gets no response and keeps its queues")
		req.Flag |= protocol.FlagOneway
	}
}

// queryOffset forwards QUERY_CONSUMER_OFFSET, and fails early enough for adaptFailure's response to reach the client.
func queryOffset(ctx context.Context, r *request, _ *protocol.QueryConsumerOffsetHeader) (*protocol.Command, error) {
	if misreadsOffsetErrors(&r.cmd) {
		var cancel context.CancelFunc
		ctx, cancel = clockwork.WithTimeout(ctx, r.server.cfg.Clock, offsetQueryTimeout)
		defer cancel()
	}
	return r.toQueue(ctx, brokerTimeout)
}

// resolvePullOffset replaces the offset -1 in a pull with the group's offset. An orderly Java 4.x consumer pulls there
// after a failed offset query, and the Broker would move it to the start of the queue.
func (r *request) resolvePullOffset(ctx context.Context) error {
	if offset, _ := r.cmd.Field("queueOffset"); offset != "-1" || !rpc.FromJava4(&r.cmd) {
		return nil
	}
	query := *r
	query.cmd.Code = protocol.QueryConsumerOffset // its fields are a subset of the pull's
	switch resp, err := query.toQueue(ctx, brokerTimeout); {
	case err != nil:
		return err
	case resp.Code == protocol.Success:
		offset, _ := resp.Field("offset")
		r.cmd.SetField("queueOffset", offset)
	case resp.Code != protocol.QueryNotFound:
		return &protocol.Error{Code: resp.Code, Remark: resp.Remark}
	}
	return nil
}
