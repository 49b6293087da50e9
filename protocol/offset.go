// SPDX-License-Identifier: Apache-2.0

// QUERY_CONSUMER_OFFSET(14), UPDATE_CONSUMER_OFFSET(15), SEARCH_OFFSET_BY_TIMESTAMP(29), GET_MAX_OFFSET(30),
// GET_MIN_OFFSET(31), GET_EARLIEST_MSG_STORETIME(32), GET_ALL_CONSUMER_OFFSET(43). Java: the header classes of those
// names, BoundaryType, ConsumerOffsetSerializeWrapper.

package protocol

// Values of SearchOffsetHeader.BoundaryType, case-insensitive; absent means BoundaryLower.
const (
	BoundaryLower = "LOWER"
	BoundaryUpper = "UPPER"
)

type QueryConsumerOffsetHeader struct {
	ConsumerGroup     string `rmq:"consumerGroup" names:"group"`
	Topic             string `rmq:"topic,required" names:"topic"`
	QueueID           int32  `rmq:"queueId,required"`
	SetZeroIfNotFound *bool  `rmq:"setZeroIfNotFound"`
	RPC
}

type QueryConsumerOffsetResult struct {
	Offset int64 `rmq:"offset"`
}

type UpdateConsumerOffsetHeader struct {
	ConsumerGroup string `rmq:"consumerGroup" names:"group"`
	Topic         string `rmq:"topic,required" names:"topic"`
	QueueID       int32  `rmq:"queueId"`
	CommitOffset  int64  `rmq:"commitOffset"`
	RPC
}

type SearchOffsetHeader struct {
	Topic        string `rmq:"topic,required" names:"topic"`
	LiteTopic    string `rmq:"liteTopic,omitempty"`
	QueueID      int32  `rmq:"queueId,required"`
	TimestampMs  int64  `rmq:"timestamp,required"`
	BoundaryType string `rmq:"boundaryType,omitempty"`
	RPC
}

type SearchOffsetResult struct {
	Offset int64 `rmq:"offset"`
}

type GetMaxOffsetHeader struct {
	Topic     string `rmq:"topic,required" names:"topic"`
	QueueID   int32  `rmq:"queueId,required"`
	Committed *bool  `rmq:"committed"` // count only replicated (confirmed) messages; true if absent
	RPC
}

type GetMaxOffsetResult struct {
	Offset int64 `rmq:"offset"`
}

type GetMinOffsetHeader struct {
	Topic   string `rmq:"topic,required" names:"topic"`
	QueueID int32  `rmq:"queueId,required"`
	RPC
}

type GetMinOffsetResult struct {
	Offset int64 `rmq:"offset"`
}

type EarliestStoreTimeHeader struct {
	Topic   string `rmq:"topic,required" names:"topic"`
	QueueID int32  `rmq:"queueId,required"`
	RPC
}

type EarliestStoreTimeResult struct {
	TimestampMs int64 `rmq:"timestamp"`
}

// ConsumeTimeSpanHeader is the header of QUERY_CONSUME_TIME_SPAN(303).
type ConsumeTimeSpanHeader struct {
	Topic string `rmq:"topic,required" names:"topic"`
	Group string `rmq:"group" names:"group"`
	RPC
}

type ConsumeTimeSpans struct {
	ConsumeTimeSpanSet []QueueTimeSpan `json:"consumeTimeSpanSet"`
}

// QueueTimeSpan holds the times of a queue's first and last message, and the time up to which the group has consumed.
// The texts are the same times as Java prints them.
type QueueTimeSpan struct {
	ConsumeTimeStampMs int64        `json:"consumeTimeStamp"`
	ConsumeTimeText    string       `json:"consumeTimeStampStr"`
	DelayTimeMs        int64        `json:"delayTime"`
	MaxTimeStampMs     int64        `json:"maxTimeStamp"`
	MaxTimeText        string       `json:"maxTimeStampStr"`
	MessageQueue       MessageQueue `json:"messageQueue"`
	MinTimeStampMs     int64        `json:"minTimeStamp"`
	MinTimeText        string       `json:"minTimeStampStr"`
}

// CorrectionOffsetHeader is the header of QUERY_CORRECTION_OFFSET(308).
type CorrectionOffsetHeader struct {
	FilterGroups string `rmq:"filterGroups,omitempty" names:"groups"` // consumer groups to leave out, separated by commas
	CompareGroup string `rmq:"compareGroup" names:"group"`
	Topic        string `rmq:"topic,required" names:"topic"`
	RPC
}

type CorrectionOffsets struct {
	CorrectionOffsets map[int32]int64 `json:"correctionOffsets"`
}

// CloneOffsetHeader is the header of CLONE_GROUP_OFFSET(314).
type CloneOffsetHeader struct {
	SrcGroup  string `rmq:"srcGroup"`
	DestGroup string `rmq:"destGroup" names:"group"`
	Topic     string `rmq:"topic,omitempty" names:"topic"`
	Offline   bool   `rmq:"offline"`
	RPC
}
