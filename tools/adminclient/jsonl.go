// SPDX-License-Identifier: Apache-2.0

// jsonl.go: writes messages in the lossless export format of the console and of `rocketd archive export`
// (docs/reference/console.md).

package adminclient

import (
	"cmp"
	"encoding/base64"
	"encoding/json" //nolint:depguard // an export is standard JSON, not fastjson's dialect
	"io"
	"unicode/utf8"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol/message"
)

// maxDecompressedBytes is the size beyond which WriteRecord leaves a body compressed.
const maxDecompressedBytes = 16 << 20

// WriteJSONL writes one line, with body in place of the message's.
func WriteJSONL(w io.Writer, m *Message, body []byte, compressed bool) error {
	return WriteDeadLetterJSONL(w, m, body, compressed, "")
}

// WriteDeadLetterJSONL is WriteJSONL with the state of a dead letter.
func WriteDeadLetterJSONL(w io.Writer, m *Message, body []byte, compressed bool, state deadletter.State) error {
	line := struct {
		MessageView
		PropertiesBase64 []byte           `json:"propertiesBase64,omitempty"` // the stored properties, if JSON strings cannot hold them
		DeadLetterState  deadletter.State `json:"deadLetterState,omitempty"`
	}{MessageView: m.View(false), DeadLetterState: state}
	line.BrokerName, line.BodyBase64, line.Properties = m.Holder.Name, base64.StdEncoding.EncodeToString(body), message.ParseProperties(m.Properties)
	line.MsgID = cmp.Or(line.Properties[message.PropUniqKey], line.MsgID)
	line.Tags, line.Keys = line.Properties[message.PropTags], line.Properties[message.PropKeys]
	if !compressed {
		line.SysFlag &^= message.FlagCompressed | message.CompressMask
	}
	if !utf8.ValidString(m.Properties) {
		line.PropertiesBase64 = []byte(m.Properties)
	}
	return json.NewEncoder(w).Encode(line)
}

// WriteRecordJSONL writes the line of a commit log record.
func WriteRecordJSONL(w io.Writer, record []byte, brokerName string) error {
	m := Message{Holder: Holder{Name: brokerName}}
	if err := message.DecodeRecord(record, &m.Message); err != nil {
		return err
	}
	unpacked := m
	if unpacked.Unpack(maxDecompressedBytes + 1); len(unpacked.Body) > maxDecompressedBytes {
		unpacked = m
	}
	return WriteJSONL(w, &m, unpacked.Body, unpacked.SysFlag&message.FlagCompressed != 0)
}
