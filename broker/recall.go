// SPDX-License-Identifier: Apache-2.0

// RECALL_MESSAGE(370): a producer cancels a scheduled (timer) message before it is due, using the recall handle from
// the send response. The Broker stores a delete marker for the same time. Java: RecallMessageProcessor.
// Outcomes: Success, whether or not such a message is pending; NoPermission unless recallMessageEnable=true;
// SlaveNotAvailable on a slave; ServiceNotAvailable; TopicNotExist; IllegalOperation if the handle is invalid, belongs
// to another topic or Broker, or has expired; SystemError if the marker cannot be stored.
// Deviation: if the marker is not flushed or replicated in time, the response is FlushDiskTimeout or FlushSlaveTimeout,
// as for a send. With enableSlaveActingMaster an asynchronous master waits for its slave, too.

package broker

import (
	"context"
	"strconv"

	"rocketd/broker/internal/stats"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const recallTag = "_RECALL_TAG_"

var recallTagsCode = message.TagsCode(recallTag)

func (b *Broker) recallMessage(_ context.Context, c *remoting.Call, h *protocol.RecallMessageHeader) (*protocol.RecallMessageResult, error) {
	cfg := b.cfg.Load()
	c.SetField(protocol.ExtRegion, cfg.RegionID)
	handle, err := b.checkRecall(cfg, h)
	if err != nil {
		return nil, err
	}
	c.SetStatus(protocol.Success, unsetRemark)
	return nil, remoting.Detach(func() (any, error) { // the append may block
		var end int64
		put := func() { end, err = b.putRecallMarker(c, cfg, h, handle) }
		if b.timer != nil {
			b.timer.WhileRecalling(put)
		} else {
			put() // fails with the reason
		}
		if err != nil {
			b.log.Warn().Err(err).Str("topic", h.Topic).Str("uniqKey", handle.UniqKey).Msg("failed to recall a scheduled message")
			return nil, protocol.Errorf(protocol.SystemError, "recall failed, execute error")
		}
		b.accounting.Discard(diagnostics.Discard{Topic: h.Topic, Cause: diagnostics.CauseRecalled, Client: c.RemoteAddr(),
			Remark: "the scheduled message was recalled", Count: 1},
			diagnostics.Place{MessageID: handle.UniqKey})
		result := &protocol.RecallMessageResult{MsgID: handle.UniqKey}
		if missing := b.replication.CancelDurability(); missing != 0 {
			b.replication.ParkUntilDurable(c, missing, end, result)
			return nil, remoting.Parked
		}
		return result, nil
	})
}

func (b *Broker) checkRecall(cfg *Config, h *protocol.RecallMessageHeader) (handle protocol.RecallHandle, err error) {
	reject := func(code int32, reason string) (protocol.RecallHandle, error) {
		return handle, protocol.Errorf(code, "recall failed, %s", reason)
	}
	switch {
	case !cfg.RecallMessageEnable:
		return handle, failure.RecallDisabled.Errorf(protocol.NoPermission, "recall failed, operation is forbidden")
	case !b.replication.AcceptsWrites():
		return reject(protocol.SlaveNotAvailable, "broker service not available")
	case b.nowMs() < cfg.StartAcceptSendRequestTimeMs, cfg.BrokerPermission&protocol.PermWrite == 0 && !cfg.AllowRecallWhenBrokerNotWriteable:
		return reject(protocol.ServiceNotAvailable, "broker service not available")
	}
	if err := b.replication.CheckWritable(); err != nil {
		return handle, err
	}
	if _, known := b.topics.Get(h.Topic); !known {
		return reject(protocol.TopicNotExist, "the topic["+h.Topic+"] not exist")
	}
	if handle, err = protocol.ParseRecallHandle(h.RecallHandle); err != nil {
		return handle, protocol.Errorf(protocol.IllegalOperation, "%v", err)
	}
	timeMs, err := strconv.ParseInt(handle.TimeText, 10, 64)
	left := timeMs - b.nowMs()
	switch {
	case handle.Topic != h.Topic:
		return reject(protocol.IllegalOperation, "topic not match")
	case handle.BrokerName != cfg.BrokerName:
		return reject(protocol.IllegalOperation, "broker service not available")
	case err != nil || timeMs < 0 || left <= 0 || left >= int64(cfg.TimerMaxDelaySec)*1000:
		return reject(protocol.IllegalOperation, "timestamp invalid")
	}
	return handle, nil
}

// putRecallMarker stores the delete marker and returns its end offset in the commit log.
func (b *Broker) putRecallMarker(c *remoting.Call, cfg *Config, h *protocol.RecallMessageHeader, handle protocol.RecallHandle) (end int64, err error) {
	nowMs := b.nowMs()
	m := message.Message{
		Topic: handle.Topic, BornTimestampMs: nowMs, BornHost: bornHost(c), StoreHost: b.storeHost, Body: []byte("0"),
	}
	var text []byte
	for _, pair := range [...][2]string{
		{message.PropTags, recallTag}, {message.PropTimerDelUniqKey, handle.UniqKey}, {message.PropUniqKey, handle.UniqKey},
		{message.PropTimerDeliverMs, handle.TimeText}, {"BORN_TIMESTAMP", strconv.FormatInt(nowMs, 10)}, {message.PropProducerGroup, h.ProducerGroup},
	} {
		if pair[1] != "" {
			text = message.AppendProperty(text, pair[0], pair[1])
		}
	}
	m.Properties = string(text)
	if err := b.scheduleByTimer(&m, &timerProps{deliverMs: handle.TimeText, isRecall: true}); err != nil {
		return 0, err
	}
	b.dedup.Window.Recalled(handle.UniqKey)
	receipt, err := b.store.Put(&m)
	if err != nil {
		return 0, err
	}
	b.stats.Put(m.Topic, stats.Internal, 1, int64(receipt.Size))
	return receipt.EndOffset, nil
}
