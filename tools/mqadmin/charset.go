// SPDX-License-Identifier: Apache-2.0

// charset.go: decodes message bodies as text. Java: java.nio.charset.Charset.

package mqadmin

import (
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"rocketd/tools/adminclient"
)

// charsets lists the names that Java interprets differently from web browsers. Other names are looked up in the WHATWG
// index.
var charsets = map[string]encoding.Encoding{
	"": unicode.UTF8, "UTF8": unicode.UTF8, "ASCII": unicode.UTF8, "US-ASCII": unicode.UTF8,
	"LATIN1": charmap.ISO8859_1, "ISO-8859-1": charmap.ISO8859_1, "UTF-16": unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	"UTF-32": utf32.UTF32(utf32.BigEndian, utf32.UseBOM), "UTF-32BE": utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
	"UTF-32LE": utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM),
}

// charsetOf returns the decoder for a character set name.
func charsetOf(name string) (*encoding.Decoder, error) {
	if known := charsets[strings.ToUpper(name)]; known != nil {
		return known.NewDecoder(), nil
	}
	found, err := htmlindex.Get(name)
	if err != nil || found == encoding.Replacement {
		found, err = ianaindex.IANA.Encoding(name)
	}
	if err != nil || found == nil {
		return nil, adminclient.Exception("java.nio.charset.UnsupportedCharsetException", name+" (UTF-8, UTF-16, GBK, GB18030, Big5, Shift_JIS, EUC-KR and ISO-8859-1 are among the supported character sets)")
	}
	return found.NewDecoder(), nil
}

// textOf decodes a body, replacing invalid bytes with U+FFFD. A nil charset means UTF-8.
func textOf(body []byte, charset *encoding.Decoder) string {
	if charset == nil {
		charset = unicode.UTF8.NewDecoder()
	}
	text, _ := charset.Bytes(body) // decoders replace invalid input instead of failing
	return string(text)
}
