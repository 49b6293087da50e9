// SPDX-License-Identifier: Apache-2.0

// receipt.go: the receipt handle with which a client acknowledges a message. Java: ReceiptHandle.

package proxy

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy/internal/lite"
)

// receipt is the POP receipt of one message plus its commit log offset.
type receipt struct {
	protocol.PopReceipt
	logOffset int64  // commit log offset, or -1 if unknown
	liteTopic string // if set, QueueID and Offset refer to this lite topic
	trace     string // if set, the delivery is traced; see traces.Delivery
}

func (r receipt) String() string {
	text := r.PopReceipt.String() + " " + strconv.FormatInt(r.logOffset, 10)
	if r.liteTopic != "" || r.trace != "" { // not all clients repeat the lite topic in their requests; Java's Proxy ignores this field
		text += " " + url.PathEscape(r.liteTopic)
	}
	if r.trace != "" { // so that any Proxy can record the outcome
		text += " " + r.trace
	}
	return text
}

func (r *receipt) visibleAt() time.Time { return time.UnixMilli(r.PopTimeMs + r.InvisibleMs) }

// topicOf returns the topic that the message was popped from: topic itself or one of its retry topics.
func (r *receipt) topicOf(topic, group string) string {
	switch r.Retry {
	case protocol.PopFromRetry:
		return message.PopRetryTopic(topic, group)
	case protocol.PopFromRetryV2:
		return message.PopRetryTopicV2(topic, group)
	}
	return topic
}

// names reports whether m is the message that r was issued for.
func (r *receipt) names(m *message.Message, topic, group string) bool {
	if r.liteTopic != "" {
		return lite.IsAt(m, topic, r.liteTopic, r.Offset)
	}
	return m.Topic == r.topicOf(topic, group) && m.QueueID == r.QueueID && m.QueueOffset == r.Offset
}

var errReceipt = reject(v2.Code_INVALID_RECEIPT_HANDLE, "receipt handle is invalid")

// parseReceipt parses a receipt handle and rejects it if it has expired.
func (s *Server) parseReceipt(text string) (*receipt, error) {
	const fields = 8 // number of fields in a POP receipt
	parts := slices.AppendSeq(make([]string, 0, fields+1), strings.SplitSeq(text, " "))
	pop, err := protocol.ParsePopReceipt(text)
	if err != nil || len(parts) < fields {
		return nil, errReceipt
	}
	r := &receipt{PopReceipt: pop, logOffset: -1}
	if len(parts) > fields {
		if r.logOffset, err = strconv.ParseInt(parts[fields], 10, 64); err != nil {
			return nil, errReceipt
		}
	}
	if len(parts) > fields+1 {
		if r.liteTopic, err = url.PathUnescape(parts[fields+1]); err != nil {
			return nil, errReceipt
		}
	}
	if len(parts) > fields+2 {
		r.trace = parts[fields+2]
	}
	if err := s.checkNotExpired(r); err != nil {
		return nil, err
	}
	return r, nil
}

// checkNotExpired rejects a receipt whose invisible time is over, because the message may have been redelivered.
func (s *Server) checkNotExpired(r *receipt) error {
	if !s.Clock.Now().Before(r.visibleAt()) {
		return reject(v2.Code_INVALID_RECEIPT_HANDLE, "receipt handle is expired")
	}
	return nil
}
