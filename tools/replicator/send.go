// SPDX-License-Identifier: Apache-2.0

// send.go: sends copies to the target, one batch at a time to preserve their order.

package replicator

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	maxBatchBytes    = 2 << 20 // half of a Broker's default maxMessageSize
	minBatchBytes    = 1 << 10
	maxBatchMessages = 2048
	maxBatchSpanMs   = 1000 // maximum spread of born timestamps in a batch, whose copies all get the same one

	// 4.x Brokers add properties to batched messages without checking that the length still fits its field.
	maxBatchPropsBytes = message.MaxPropertiesBytes - 512
	stopTimeout        = 5 * time.Second
)

// rejectedError marks a failed send that definitely stored nothing.
type rejectedError struct{ error }

var errMessageRejected = errors.New("the message is too large or invalid for the target")

// bodyPool recycles the request bodies of batches.
var bodyPool = sync.Pool{New: func() any { return new([]byte) }}

func (qc *queueCopier) send(ctx context.Context, target *queueConn, records []record) error {
	t := qc.dest.topic
	if len(records) > 0 && qc.route.clock.Since(qc.sentAt) > idleGap {
		if err := qc.checkNewest(ctx, target); err != nil {
			return err
		}
	}
	for limit := qc.batchBytes; len(records) > 0; {
		batch, bytes := firstBatch(records, limit)
		err := qc.store(ctx, target, batch, true)
		if errors.Is(err, errMessageRejected) && len(batch) > 1 {
			limit = bytes / 2
			continue
		}
		if errors.Is(err, errMessageRejected) {
			limit = qc.batchBytes                     // this message was the problem, not the batch size
			err = qc.store(ctx, target, batch, false) // a single message may be slightly larger outside a batch
		}
		switch {
		case err == nil:
			qc.sentAt = qc.route.clock.Now()
			qc.lastCopied.Store(batch[len(batch)-1].offset + 1)
			t.copied.Add(int64(len(batch)))
			t.copiedBytes.Add(int64(bytes))
		case isRateLimited(err):
			continue
		case !errors.Is(err, errMessageRejected):
			return err
		case qc.route.cfg.Refused == rejectedWait:
			return &rejectedError{fmt.Errorf("the message at offset %d, of %d bytes, blocks the queue (set refused=skip to skip it): %w", batch[0].offset, len(batch[0].body), err)}
		default:
			qc.route.skippedRejected.Add(1)
			t.unpublishedRefused.Add(1)
			qc.log.Error().Err(err).Int64("offset", batch[0].offset).Str("id", batch[0].key).Msg("cross-cluster replication is skipping a message that the target cluster rejected")
		}
		qc.copiedUpTo.Store(new(batch[len(batch)-1].after()))
		if records = records[len(batch):]; len(records) == 0 {
			// slowly raise the batch size, in case the target's size limit was raised
			qc.batchBytes = min(max(limit+limit/64, minBatchBytes), maxBatchBytes)
		}
	}
	return nil
}

// firstBatch returns the longest prefix of records that can be sent as one batch. It has at least one record.
func firstBatch(records []record, maxBytes int) (batch []record, bytes int) {
	first := &records[0]
	for i := range records {
		m := &records[i]
		if i > 0 && (i == maxBatchMessages || bytes+m.bytes > maxBytes || m.sysFlag != first.sysFlag || max(m.bornMs-first.bornMs, first.bornMs-m.bornMs) > maxBatchSpanMs) {
			return records[:i], bytes
		}
		bytes += m.bytes
	}
	return records, bytes
}

// callUncancelled waits for the response even if ctx ends, because a batch stored after the next search for copies
// would be duplicated. On shutdown it waits at most stopTimeout.
func (q *queueConn) callUncancelled(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	unwatch := context.AfterFunc(ctx, func() {
		if errors.Is(context.Cause(ctx), context.Canceled) {
			q.cluster.clock.AfterFunc(stopTimeout, cancel)
		}
	})
	defer unwatch()
	return q.call(callCtx, req)
}

// store sends records in one request. If asBatch is false, there must be exactly one record.
func (qc *queueCopier) store(ctx context.Context, target *queueConn, records []record, asBatch bool) error {
	// Brokers leave it to clients to respect a topic's write permission and writeQueueNums.
	queues := *qc.dest.topic.targetLayout.Load()
	if d, listed := queues[target.Broker]; listed && d.Perm&protocol.PermWrite == 0 {
		return &rejectedError{target.errorf("%s has no write permission", target.topic)}
	}
	if queues.closed(target.Queue) {
		when := "in about a minute"
		if qc.Former.Broker != "" {
			when = fmt.Sprintf("once readQueueNums has taken %s away", qc.Former)
		}
		return &rejectedError{target.errorf("writeQueueNums has closed queue %d; another takes over %s", target.ID, when)}
	}
	body := bodyPool.Get().(*[]byte)
	*body = (*body)[:0]
	first := &records[0]
	var props []byte
	for i := range records {
		props = records[i].appendCopyProps(props[:0], qc.origin, first.bornMs)
		if len(props) > message.MaxPropertiesBytes || asBatch && len(props) > maxBatchPropsBytes {
			return fmt.Errorf("%w: its properties leave no room for %s", errMessageRejected, propRouteFrom)
		}
		*body = message.AppendBatchItem(*body, records[i].flag, records[i].body, string(props))
	}
	h := protocol.SendHeader{
		ProducerGroup: qc.route.progressGroup(), Topic: target.topic, QueueID: target.ID, SysFlag: first.sysFlag, BornTimestampMs: first.bornMs,
		DefaultTopic: target.topic, // prevents the send from auto-creating the topic
		Batch:        asBatch, Properties: message.SetProperty("", message.PropWait, "true"),
	}
	req := protocol.NewRequest(protocol.SendBatchMessage, &protocol.Empty{})
	if req.Body = *body; !asBatch {
		req.Code, req.Body, h.Flag, h.Properties = protocol.SendMessageV2, first.body, first.flag, string(props)
	}
	req.Fields = protocol.CodecOf[protocol.SendHeader]("v2").Append(req.Fields, &h)
	if err := qc.dest.checkLock(); err != nil {
		return err
	}
	switch resp, err := target.callUncancelled(ctx, req); {
	case err == nil:
		bodyPool.Put(body) // only after a response: until then the connection may still be writing the buffer
		text, _ := resp.Field("queueOffset")
		if offset, err := strconv.ParseInt(text, 10, 64); err == nil && offset >= 0 {
			qc.newestInTarget.Store(&position{offset + 1, first.fingerprint()})
		}
		return nil
	case rpc.Rejected(err, protocol.FlushDiskTimeout, protocol.FlushSlaveTimeout, protocol.SlaveNotAvailable):
		return nil // the message was stored; a Broker that loses it also drops the connection
	case rpc.Rejected(err, protocol.MessageIllegal), failure.Of(err) == failure.TooLarge:
		return fmt.Errorf("%w: %w", errMessageRejected, err)
	case rpc.Rejected(err, protocol.NoPermission):
		return &rejectedError{err}
	default:
		return err
	}
}
