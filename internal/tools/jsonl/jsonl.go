// SPDX-License-Identifier: Apache-2.0

// Package jsonl writes messages in the lossless export format of the console and of `rocketd archive export`
// (docs/reference/console.md).
package jsonl

import (
	"cmp"
	"encoding/base64"
	"encoding/json" //nolint:depguard // an export is standard JSON, not fastjson's dialect
	"io"
	"unicode/utf8"

	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// maxDecompressedBytes is the size beyond which WriteRecord leaves a body compressed.
const maxDecompressedBytes = 16 << 20

// Write writes one line, with body in place of the message's.
func Write(w io.Writer, m *adminclient.Message, body []byte, compressed bool) error {
	line := struct {
		adminclient.MessageView
		PropertiesBase64 []byte `json:"propertiesBase64,omitempty"` // the stored properties, if JSON strings cannot hold them
	}{MessageView: m.View(false)}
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

// WriteRecord writes the line of a commit log record.
func WriteRecord(w io.Writer, record []byte, brokerName string) error {
	m := adminclient.Message{Holder: adminclient.Holder{Name: brokerName}}
	if err := message.DecodeRecord(record, &m.Message); err != nil {
		return err
	}
	unpacked := m
	if unpacked.Unpack(maxDecompressedBytes + 1); len(unpacked.Body) > maxDecompressedBytes {
		unpacked = m
	}
	return Write(w, &m, unpacked.Body, unpacked.SysFlag&message.FlagCompressed != 0)
}
