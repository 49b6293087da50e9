// SPDX-License-Identifier: Apache-2.0

// decode.go: the formats in which the console shows a body.

package console

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json" //nolint:depguard // message bodies are standard JSON, not fastjson's dialect
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding/simplifiedchinese"
	"google.golang.org/protobuf/encoding/protowire"

	"rocketd/tools/i18n"
)

// maxDepth limits the nesting of JSON and Protobuf, because each level indents all lines below it.
const maxDepth = 20

type decoder struct {
	name       string // the value of the parameter "as"
	label      any
	structured bool // the format can be decoded only as a whole
	decode     func(c content) (text string, valid bool)
}

var (
	jsonDecoder     = &decoder{"json", "JSON", true, decodeJSON}
	protobufDecoder = &decoder{"protobuf", "Protobuf", true, decodeProtobuf}
	textDecoder     = &decoder{"text", "UTF-8", false, func(c content) (string, bool) { return checkText(string(c.bytes), c.partial) }}
	gbkDecoder      = &decoder{"gbk", "GBK", false, decodeGBK}
	hexDecoder      = &decoder{"bytes", i18n.T("Hex"), false, func(c content) (string, bool) { return hex.Dump(c.bytes), true }}
	base64Decoder   = &decoder{"base64", "Base64", false, func(c content) (string, bool) { return base64.StdEncoding.EncodeToString(c.bytes), true }}

	decoders = []*decoder{jsonDecoder, textDecoder, gbkDecoder, protobufDecoder, hexDecoder, base64Decoder}
)

func (d *decoder) apply(c content) (text string, valid bool) {
	if !d.structured {
		return d.decode(c.first(maxShownBytes))
	}
	if c.partial || len(c.bytes) > maxParsedBytes {
		return "", false
	}
	return d.decode(c)
}

// guessFormat decodes c with the first candidate for which it is valid. Failing that, it chooses UTF-8 for text with
// control characters, and hex for anything else.
func guessFormat(c content, candidates ...*decoder) (*decoder, string) {
	for _, d := range candidates {
		if text, valid := d.apply(c); valid {
			return d, text
		}
	}
	if text, _ := textDecoder.apply(c); utf8.ValidString(text) {
		return textDecoder, text
	}
	text, _ := hexDecoder.apply(c)
	return hexDecoder, text
}

// checkText reports whether text has only valid characters and no controls but tabs and line breaks. From partial text it
// removes a last character that was cut in two.
func checkText(text string, partial bool) (string, bool) {
	for range utf8.UTFMax - 1 {
		if r, size := utf8.DecodeLastRuneInString(text); partial && r == utf8.RuneError {
			text = text[:len(text)-size]
		}
	}
	return text, !strings.ContainsFunc(text, func(r rune) bool {
		return r == utf8.RuneError || unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r)
	})
}

func decodeGBK(c content) (string, bool) {
	decoded, _ := simplifiedchinese.GBK.NewDecoder().Bytes(c.bytes) // never fails: invalid bytes become U+FFFD
	text, valid := checkText(string(decoded), c.partial)
	return text, valid && !utf8.Valid(c.bytes)
}

func decodeJSON(c content) (string, bool) {
	var indented bytes.Buffer
	valid := isShallowJSON(c.bytes) && json.Indent(&indented, c.bytes, "", "  ") == nil
	return indented.String(), valid
}

func decodeProtobuf(c content) (string, bool) {
	text, valid := appendProtobuf(nil, c.bytes, 0)
	return string(text), valid
}

// appendProtobuf appends the fields of a message like protoc --decode_raw. Bytes are shown as text if they are text, or
// else as a nested message if they are one. Groups, which only proto2 has, are invalid.
func appendProtobuf(out, data []byte, depth int) (_ []byte, valid bool) {
	indent := strings.Repeat("  ", depth)
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeTag(data)
		if n < 0 || kind == protowire.StartGroupType {
			return out, false
		}
		value := data[n:]
		if n = protowire.ConsumeFieldValue(number, kind, value); n < 0 {
			return out, false
		}
		data, out = value[n:], fmt.Appendf(out, "%s%d", indent, number)
		switch kind {
		case protowire.VarintType:
			v, _ := protowire.ConsumeVarint(value)
			out = fmt.Appendf(out, ": %d\n", int64(v))
		case protowire.Fixed32Type:
			v, _ := protowire.ConsumeFixed32(value)
			out = fmt.Appendf(out, ": 0x%08x (float %g)\n", v, math.Float32frombits(v))
		case protowire.Fixed64Type:
			v, _ := protowire.ConsumeFixed64(value)
			out = fmt.Appendf(out, ": 0x%016x (double %g)\n", v, math.Float64frombits(v))
		default:
			v, _ := protowire.ConsumeBytes(value)
			// A nested message often starts with field 1 as a string, whose tag is a line break.
			text, isText := checkText(string(v), false)
			if depth < maxDepth && (!isText || strings.HasPrefix(text, "\n")) {
				if nested, ok := appendProtobuf(append(out, " {\n"...), v, depth+1); ok {
					out = append(nested, indent+"}\n"...)
					continue
				}
			}
			if isText {
				out = fmt.Appendf(out, ": %q\n", v)
			} else {
				out = fmt.Appendf(out, ": 0x%x\n", v)
			}
		}
	}
	return out, true
}

// jsonToken matches a string with an optional colon, which makes it a key, or a number or literal.
var jsonToken = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`"(?:[^"\\]|\\.)*":?|[-+.\w]+`) })

// highlightJSON splits valid JSON into tokens without changing a character, so numbers and key order stay as sent.
func highlightJSON(text string) (tokens []token) {
	end := 0
	for _, at := range jsonToken().FindAllStringIndex(text, -1) {
		class := cmp.Or(map[byte]string{':': "key", '"': "string"}[text[at[1]-1]], "literal")
		tokens, end = append(tokens, token{"", i18n.Lines(text[end:at[0]])}, token{class, i18n.Lines(text[at[0]:at[1]])}), at[1]
	}
	return append(tokens, token{"", i18n.Lines(text[end:])})
}

// isShallowJSON reports whether body is JSON whose nesting is shallow enough to indent.
func isShallowJSON(body []byte) bool {
	tokens := json.NewDecoder(bytes.NewReader(body))
	for depth := 0; depth <= maxDepth; {
		switch token, err := tokens.Token(); {
		case err != nil:
			return errors.Is(err, io.EOF)
		case token == json.Delim('['), token == json.Delim('{'):
			depth++
		case token == json.Delim(']'), token == json.Delim('}'):
			depth--
		}
	}
	return false
}
