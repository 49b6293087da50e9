// SPDX-License-Identifier: Apache-2.0

// body.go: a message's body: decompressed, decoded for its page, shortened for lists, or downloaded.

package console

import (
	"encoding/hex"
	"net/http"
	"slices"
	"strings"

	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	maxShownBytes        = 64 << 10  // of a body that is shown as text, hex or base64
	maxParsedBytes       = 1 << 20   // of a body that is shown as JSON or Protobuf, which must be parsed as a whole
	maxDecodedBytes      = 256 << 10 // of the decoded text, which indentation can make many times longer than the body
	maxDecompressedBytes = 16 << 20
	excerptBytes         = 1 << 10 // how much of a body a list decodes
	excerptRunes         = 60      // how much of it the list shows
)

var noBodies = i18n.T("Bodies and properties are hidden because consoleBodies=false.")

// content is a body, or the start of one.
type content struct {
	bytes      []byte
	partial    bool // the body continues after bytes
	compressed bool // bytes are compressed, because decompression failed
}

func (c content) first(n int) content {
	return content{first(n, c.bytes), c.partial || len(c.bytes) > n, c.compressed}
}

func isCompressed(m *adminclient.Message) bool { return m.SysFlag&message.FlagCompressed != 0 }

// decompress decompresses a body, one at a time, because a few KiB can expand to many MiB.
func (rq *request) decompress(m *adminclient.Message, maxBytes int64) {
	if isCompressed(m) {
		defer rq.acquireCPU()()
		m.Unpack(maxBytes)
	}
}

// contentOf returns up to maxBytes of a decompressed body, and leaves m unchanged.
func (rq *request) contentOf(m *adminclient.Message, maxBytes int) content {
	unpacked := *m
	rq.decompress(&unpacked, int64(maxBytes)+1)
	return content{bytes: unpacked.Body, compressed: isCompressed(&unpacked)}.first(maxBytes)
}

// wholeBody returns the decompressed body, or the stored one if decompression fails or exceeds its limit.
func (rq *request) wholeBody(m *adminclient.Message) (body []byte, compressed bool) {
	if c := rq.contentOf(m, maxDecompressedBytes); !c.partial {
		return c.bytes, c.compressed
	}
	return m.Body, isCompressed(m)
}

// excerpt returns the start of the body as one line, or "" if consoleBodies is false. It names any format but UTF-8.
func (rq *request) excerpt(m *adminclient.Message) string {
	if !rq.cfg.ConsoleBodies {
		return ""
	}
	c := rq.contentOf(m, excerptBytes)
	d, decoded := guessFormat(c, textDecoder, gbkDecoder, protobufDecoder)
	if d == hexDecoder {
		decoded = "0x" + hex.EncodeToString(c.bytes)
	} else if d != textDecoder {
		decoded = i18n.English.Text(d.label) + ": " + decoded
	}
	if decoded = strings.Join(strings.Fields(decoded), " "); c.partial {
		decoded += "…"
	}
	return strings.Clone(i18n.Shorten(decoded, excerptRunes))
}

// contentURL returns the URL of the page that expands a message's row, or "" if it would show nothing.
func (rq *request) contentURL(m *adminclient.Message) string {
	if !rq.cfg.ConsoleBodies {
		return ""
	}
	return "content?" + messageValues(m).Encode()
}

// content is the page that an expanded row of a list shows.
func (rq *request) content() (*page, error) {
	m, err := rq.formMessage()
	if err != nil {
		return nil, err
	}
	return &page{Nav: "messages", Title: i18n.T("Message {1}", m.ID()), Sections: rq.contentSections(m)}, nil
}

func (rq *request) contentSections(m *adminclient.Message) []section {
	if !rq.cfg.ConsoleBodies {
		return []section{{Lead: noBodies}}
	}
	properties := propertiesSection(message.ParseProperties(m.Properties))
	properties.Folded = true
	return []section{rq.bodySection(m), properties}
}

// bodySection shows a body in the format that the parameter "as" names, or else in the most likely one.
func (rq *request) bodySection(m *adminclient.Message) section {
	c := rq.contentOf(m, maxDecompressedBytes)
	s := section{Title: i18n.T("Body, {1}", i18n.Bytes(len(c.bytes)))}
	if c.partial {
		s.Title = i18n.T("Body, more than {1}", i18n.Bytes(len(c.bytes)))
	}
	note := func(sentence i18n.Phrase) { s.Lead = i18n.T("{1} {2}", s.Lead, sentence) }
	if c.compressed {
		note(i18n.T("The body is flagged as compressed, but the console cannot decompress it. It is shown as stored."))
	}
	defer rq.acquireCPU()()
	d, decoded := guessFormat(c, jsonDecoder, textDecoder, gbkDecoder, protobufDecoder)
	if at := slices.IndexFunc(decoders, func(d *decoder) bool { return d.name == rq.form.Get("as") }); at >= 0 {
		switch chosen, valid := decoders[at].apply(c); {
		case valid || !decoders[at].structured:
			d, decoded = decoders[at], chosen
		case len(c.bytes) > maxParsedBytes:
			note(i18n.T("Only bodies of up to {1} can be shown as {2}.", i18n.Bytes(maxParsedBytes), decoders[at].label))
		default:
			note(i18n.T("The body cannot be decoded as {1}.", decoders[at].label))
		}
	} else if d == gbkDecoder || d == protobufDecoder {
		note(i18n.T("The format {1} is a guess.", d.label))
	}
	if d == protobufDecoder {
		note(i18n.T("Without a schema, fields have numbers instead of names, and their types are guessed."))
	}
	if !d.structured && len(c.bytes) > maxShownBytes {
		note(i18n.T("Only the first {1} are shown.", i18n.Bytes(maxShownBytes)))
	} else if d.structured && len(decoded) > maxDecodedBytes {
		decoded = strings.ToValidUTF8(decoded[:maxDecodedBytes], "")
		note(i18n.T("Only the first {1} of the decoded text are shown.", i18n.Bytes(maxDecodedBytes)))
	}
	if s.Code = i18n.Lines(decoded); d == jsonDecoder {
		s.Tokens = highlightJSON(decoded)
	}
	for _, other := range decoders {
		if s.Links = append(s.Links, text(other.label)); other != d {
			s.Links[len(s.Links)-1].Link = rq.with("as", other.name)
		}
	}
	s.Links = append(s.Links, cell{Text: i18n.T("Download"), Link: "body?" + messageValues(m).Encode()})
	return s
}

func (rq *request) body() (*page, error) {
	if !rq.cfg.ConsoleBodies {
		return nil, reject(http.StatusForbidden, noBodies)
	}
	m, err := rq.formMessage()
	if err != nil {
		return nil, err
	}
	body, compressed := rq.wholeBody(m)
	if compressed {
		return rq.download("body.packed", body)
	}
	return rq.download("body.bin", body)
}
