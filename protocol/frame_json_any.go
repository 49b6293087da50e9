// SPDX-License-Identifier: Apache-2.0

// The lenient JSON header decoder. It accepts what Java accepts: numbers and booleans in place of strings and vice
// versa, null anywhere, unknown members, and nested values, which are kept as text.

package protocol

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	jsoniter "github.com/json-iterator/go"

	"rocketd/compat/fastjson"
)

// maxDialectHeaderBytes limits the headers that are rewritten as strict JSON, which can make them six times as long. The
// properties of a message have at most 32 KiB.
const maxDialectHeaderBytes = 64 << 10

// decodeDialectJSON also reads what only fastjson accepts, such as trailing commas and raw control characters in strings.
func decodeDialectJSON(header []byte, c *Command, fields []Field) error {
	err := decodeAnyJSON(header, c, fields)
	if err == nil || len(header) > maxDialectHeaderBytes {
		return err
	}
	var strict fastjson.Raw
	if fastjson.Unmarshal(header, &strict) != nil {
		return err
	}
	return decodeAnyJSON(strict, c, fields)
}

func decodeAnyJSON(header []byte, c *Command, fields []Field) error {
	// The scanner may have filled part of c before it gave up.
	*c = Command{Serialize: c.Serialize, Body: c.Body}
	iter := jsoniter.ConfigDefault.BorrowIterator(header)
	defer jsoniter.ConfigDefault.ReturnIterator(iter)
	if iter.WhatIsNext() != jsoniter.ObjectValue {
		return &FrameError{Reason: "the header is not a JSON object"}
	}
	complete := iter.ReadObjectCB(func(iter *jsoniter.Iterator, key string) bool {
		readAnyMember(iter, key, c, fields)
		return intact(iter)
	})
	if !complete || iter.Error != nil {
		return &FrameError{Reason: "JSON header", Err: iter.Error}
	}
	// Only whitespace may follow the value, so the next peek must hit EOF.
	iter.WhatIsNext()
	if !errors.Is(iter.Error, io.EOF) {
		return &FrameError{Reason: "text after the JSON header"}
	}
	return nil
}

// intact reports whether the JSON iterator has no error other than EOF, which the caller reports if it expects more.
func intact(iter *jsoniter.Iterator) bool {
	return iter.Error == nil || errors.Is(iter.Error, io.EOF)
}

var headerMembers = []string{"code", "flag", "opaque", "version", "language", "remark", "extFields"}

// headerMember returns the member that fastjson 1 reads from a key, or "". It ignores case, '_' and '-'.
func headerMember(key string) string {
	i := fastjson.Ordinal(headerMembers, key)
	if i < 0 || strings.ContainsAny(key, "0123456789") { // a key is not an ordinal
		return ""
	}
	return headerMembers[i]
}

func readAnyMember(iter *jsoniter.Iterator, key string, c *Command, fields []Field) {
	switch key = headerMember(key); key {
	case "code":
		c.Code = readAnyInt32(iter, key)
	case "flag":
		c.Flag = readAnyInt32(iter, key)
	case "opaque":
		c.Opaque = readAnyInt32(iter, key)
	case "version":
		c.Version = readAnyInt32(iter, key)
	case "language":
		c.Language = readAnyLanguage(iter)
	case "remark":
		c.Remark, _ = readAnyText(iter)
	case "extFields":
		c.Fields = readAnyFields(iter, fields[:0])
	default:
		iter.Skip()
	}
}

// readAnyText returns a value as text, or false for null.
func readAnyText(iter *jsoniter.Iterator) (string, bool) {
	switch iter.WhatIsNext() {
	case jsoniter.StringValue:
		return iter.ReadString(), true
	case jsoniter.NilValue:
		iter.Skip()
		return "", false
	default:
		return strings.TrimSpace(string(iter.SkipAndReturnBytes())), true
	}
}

func readAnyInt32(iter *jsoniter.Iterator, key string) int32 {
	text, ok := readAnyText(iter)
	if !ok || text == "" || text == "false" {
		return 0
	}
	if text == "true" {
		return 1
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err == nil {
		return int32(n)
	}
	f, err := strconv.ParseFloat(text, 64)
	if f = math.Trunc(f); err != nil || f != float64(int32(f)) {
		iter.ReportError("header", fmt.Sprintf("%s is not a number", key))
		return 0
	}
	return int32(f)
}

func readAnyLanguage(iter *jsoniter.Iterator) Language {
	ordinal := iter.WhatIsNext() == jsoniter.NumberValue
	text, ok := readAnyText(iter)
	if !ok {
		return LangJava // Java's default, as when the member is missing
	}
	if !ordinal {
		return ParseLanguage(text)
	}
	if n, err := strconv.ParseUint(text, 10, 8); err == nil && int(n) < len(languageNames) {
		return Language(n)
	}
	return LangUnknown
}

// readAnyFields reads the extension fields. It returns nil for null or an empty string.
func readAnyFields(iter *jsoniter.Iterator, fields []Field) []Field {
	switch iter.WhatIsNext() {
	case jsoniter.ObjectValue:
	case jsoniter.NilValue:
		iter.Skip()
		return nil
	case jsoniter.StringValue:
		if iter.ReadString() != "" {
			iter.ReportError("header", "extFields is text")
		}
		return nil
	default:
		iter.ReportError("header", "extFields is not an object")
		return nil
	}
	iter.ReadObjectCB(func(iter *jsoniter.Iterator, key string) bool {
		value, ok := readAnyText(iter)
		if len(fields) == MaxFields {
			iter.ReportError("header", fmt.Sprintf("more than %d extension fields", MaxFields))
		}
		if ok && intact(iter) {
			fields = addField(fields, key, value)
		}
		return intact(iter)
	})
	return someFields(fields)
}
