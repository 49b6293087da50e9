// SPDX-License-Identifier: Apache-2.0

// transaction.go: EndTransaction. Java: EndTransactionActivity, TransactionService. Deviation: the transaction id
// encodes the location of the half message, so a transaction can be ended at any time, even after a restart; Java's
// Proxy caches the location for 30 seconds.

package proxy

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

type transactionID struct {
	broker                 string
	id                     string // the message id
	queueOffset, logOffset int64  // consume queue and commit log offsets of the half message
}

const transactionSeparator = "@"

func (t transactionID) String() string {
	return strings.Join([]string{t.id, url.QueryEscape(t.broker), strconv.FormatInt(t.queueOffset, 10), strconv.FormatInt(t.logOffset, 10)}, transactionSeparator)
}

func parseTransactionID(text string) (t transactionID, err error) {
	invalid := reject(v2.Code_INVALID_TRANSACTION_ID, "transaction id is invalid")
	if isBlank(text) {
		return t, reject(v2.Code_INVALID_TRANSACTION_ID, "transaction id cannot be empty")
	}
	parts := strings.Split(text, transactionSeparator)
	n := len(parts) - 3
	if n < 1 {
		return t, invalid
	}
	// the client chooses the message id, so it may contain the separator
	t.id = strings.Join(parts[:n], transactionSeparator)
	var bad [3]error
	t.broker, bad[0] = url.QueryUnescape(parts[n])
	t.queueOffset, bad[1] = strconv.ParseInt(parts[n+1], 10, 64)
	t.logOffset, bad[2] = strconv.ParseInt(parts[n+2], 10, 64)
	if errors.Join(bad[:]...) != nil {
		return t, invalid
	}
	return t, nil
}

func (s *Server) EndTransaction(ctx context.Context, req *v2.EndTransactionRequest) (*v2.EndTransactionResponse, error) {
	return &v2.EndTransactionResponse{Status: statusOf(s.endTransaction(ctx, req))}, nil
}

func (s *Server) endTransaction(ctx context.Context, req *v2.EndTransactionRequest) error {
	topic, err := checkTopic(req.GetTopic())
	if err != nil {
		return err
	}
	t, err := parseTransactionID(req.GetTransactionId())
	if err != nil {
		return err
	}
	decision := protocol.TransactionCommit
	switch req.GetResolution() {
	case v2.TransactionResolution_COMMIT:
	case v2.TransactionResolution_ROLLBACK:
		decision = protocol.TransactionRollback
	default:
		return nil // unknown outcome: the Broker checks the transaction later
	}
	_, err = rpc.Check(request(ctx, s.client(ctx), t.broker, protocol.EndTransaction, &protocol.EndTransactionHeader{
		Topic: topic, ProducerGroup: topic, TranStateTableOffset: t.queueOffset, CommitLogOffset: t.logOffset, CommitOrRollback: decision,
		FromTransactionCheck: req.GetSource() == v2.TransactionSource_SOURCE_SERVER_CHECK, MsgID: t.id, TransactionID: t.id,
	}, nil))
	if failed, ok := errors.AsType[*protocol.Error](err); ok && (failed.Code == protocol.FlushDiskTimeout || failed.Code == protocol.FlushSlaveTimeout) {
		return errors.New("the commit or rollback is stored, but was not flushed or replicated in time: it may take effect, and a retry is safe")
	}
	if err == nil {
		s.traceTransaction(ctx, topic, t, req)
	}
	return err
}
