// SPDX-License-Identifier: Apache-2.0

// QUERY_MESSAGE(12), VIEW_MESSAGE_BY_ID(33). Java: QueryMessageRequestHeader, QueryMessageResponseHeader,
// ViewMessageRequestHeader.

package protocol

// QueryMessageHeader queries messages by key; the extension field ExtUniqueKeyQuery selects the index.
type QueryMessageHeader struct {
	Topic            string `rmq:"topic" names:"topic"`
	Key              string `rmq:"key"`
	MaxNum           int32  `rmq:"maxNum,required"`
	BeginTimestampMs int64  `rmq:"beginTimestamp,required"`
	EndTimestampMs   int64  `rmq:"endTimestamp,required"`
	IndexType        string `rmq:"indexType,omitempty"` // the index to search: "K" (keys), "U" (unique id) or "T" (tags)
	LastKey          string `rmq:"lastKey,omitempty"`
	RPC
}

type QueryMessageResult struct {
	IndexLastUpdateTimestampMs int64 `rmq:"indexLastUpdateTimestamp"`
	IndexLastUpdatePhyOffset   int64 `rmq:"indexLastUpdatePhyoffset"`
	// Damaged describes a matching record that is left out, because it is damaged.
	Damaged string `rmq:"rocketdDamaged,omitempty"`
}

// ViewMessageHeader requests the message at a commit log offset.
type ViewMessageHeader struct {
	Topic     string `rmq:"topic,omitempty" names:"topic"`
	PhyOffset int64  `rmq:"offset,required"`
	// Raw requests the record even if its body is damaged. A slave compares it with its own copy.
	Raw bool `rmq:"rocketdRaw,omitempty"`
}

// ViewMessageResult is the header of the error response for a damaged record. Other responses have no header.
type ViewMessageResult struct {
	Damaged string `rmq:"rocketdDamaged,omitempty"` // describes the record
}
