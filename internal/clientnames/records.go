// SPDX-License-Identifier: Apache-2.0

// records.go: translates the messages in a body: stored records, and the items of a batch send.

package clientnames

import (
	"encoding/binary"
	"fmt"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// stripRecords returns records with the client's names. Offsets and the body's CRC stay as stored, so a client still detects a
// damaged body. A changed record loses the checksums that cover its names, which no client verifies.
func (n *names) stripRecords(records []byte) ([]byte, error) {
	out := make([]byte, 0, len(records))
	var v message.View
	for ; len(records) > 0; records = records[v.Size:] {
		if err := v.Parse(records, false); err != nil {
			return nil, fmt.Errorf("cannot translate a message of the namespace %s: %w", n.ns, err)
		}
		storedProperties := v.UnsealedProperties()
		topic, properties := n.topic(string(v.Topic)), n.properties(storedProperties)
		if topic == string(v.Topic) && properties == storedProperties {
			out = append(out, records[:v.Size]...)
		} else {
			out = appendRenamed(out, records, &v, topic, message.RemoveProperty(properties, message.PropCRC32))
		}
	}
	return out, nil
}

// appendRenamed appends the record at the start of records, which v has parsed, with another topic and other properties.
func appendRenamed(out, records []byte, v *message.View, topic, properties string) []byte {
	be, start := binary.BigEndian, len(out)
	bodyEnd := int(v.Size) - len(v.Properties) - 2 - len(v.Topic) - 1
	if v.Magic == message.MagicV2 {
		bodyEnd--
	}
	out = append(out, records[:bodyEnd]...)
	if len(topic) > message.MaxTopicBytes { // it has not grown, so the record has MagicV2
		out = be.AppendUint16(out, uint16(len(topic)))
	} else {
		be.PutUint32(out[start+4:], message.MagicV1)
		out = append(out, byte(len(topic)))
	}
	out = append(be.AppendUint16(append(out, topic...), uint16(len(properties))), properties...)
	be.PutUint32(out[start:], uint32(len(out)-start))
	return out
}

// batchBody translates the properties of each message, if a send is a batch. It copies the body only if one changes.
func batchBody(n *names, req *protocol.Command) ([]byte, error) {
	if !isBatch(req) {
		return req.Body, nil
	}
	changes := false
	_ = message.DecodeBatch(req.Body, func(_ int32, _ []byte, properties string) error { // the handler rejects a malformed batch
		changes = changes || n.properties(properties) != properties
		return nil
	})
	if !changes || n.err != nil {
		return req.Body, n.err
	}
	out := make([]byte, 0, len(req.Body))
	err := message.DecodeBatch(req.Body, func(flag int32, body []byte, properties string) error {
		if properties = n.properties(properties); len(properties) > message.MaxPropertiesBytes {
			return protocol.Errorf(protocol.MessageIllegal, "with the namespace %s in its names, %v", n.ns, message.ErrPropertiesTooLarge)
		}
		out = message.AppendBatchItem(out, flag, body, properties)
		return nil
	})
	return out, err
}

func isBatch(req *protocol.Command) bool {
	key := "m"
	if req.Code == protocol.SendMessage {
		key = "batch"
	}
	value, _ := req.Field(key)
	return strings.EqualFold(value, "true")
}
