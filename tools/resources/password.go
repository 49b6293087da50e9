// SPDX-License-Identifier: Apache-2.0

// password.go: finds passwords that YAML has changed, by comparing them with the text of the file.

package resources

import (
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
	unicodetext "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// lineBreaks are the characters that end a line for the YAML parser.
const lineBreaks = "\r\n\u0085\u2028\u2029"

// source is the text of a file, addressed by the lines and columns of its nodes.
type source struct {
	text    []rune
	starts  []int32             // of each line in text
	aliased map[*yaml.Node]bool // the nodes that an alias refers to
}

func newSource(raw []byte, document *yaml.Node) *source {
	text, _, _ := transform.Bytes(unicodetext.BOMOverride(transform.Nop), raw) // the parser has accepted the encoding
	s := &source{text: []rune(strings.ReplaceAll(string(text), "\r\n", "\n")), starts: []int32{0}, aliased: map[*yaml.Node]bool{}}
	for i, r := range s.text {
		if strings.ContainsRune(lineBreaks, r) {
			s.starts = append(s.starts, int32(i+1))
		}
	}
	s.findAliases(document)
	return s
}

func (s *source) findAliases(n *yaml.Node) {
	if n.Alias != nil {
		s.aliased[n.Alias] = true
	}
	for _, child := range n.Content {
		s.findAliases(child)
	}
}

// at returns the text of a scalar, and the start of what follows it in its line.
func (s *source) at(n *yaml.Node) string {
	const margin = 80 // a line may hold the whole file
	if n.Line > len(s.starts) {
		return ""
	}
	rest := s.text[min(int(s.starts[n.Line-1])+n.Column-1, len(s.text)):]
	line, _, _ := strings.Cut(string(rest[:min(len(rest), len(n.Anchor)+len(n.Value)+margin)]), "\n")
	return line
}

// checkPassword returns why a scalar may differ from the password that was typed, or "".
func (s *source) checkPassword(n *yaml.Node) (problem string) {
	const delimited = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	written := s.at(n)
	if s.aliased[n] {
		written = strings.TrimSpace(strings.TrimPrefix(written, "&"+n.Anchor))
	}
	rest, intact := strings.CutPrefix(strings.TrimPrefix(written, "!!str "), n.Value)
	comment, hasComment := strings.CutPrefix(strings.TrimSpace(rest), "#")
	isEscape := func(r rune) bool { return !unicode.IsPrint(r) && !strings.ContainsRune(written, r) }
	switch {
	case strings.ContainsAny(n.Value, lineBreaks):
		return "contains a line break; write it on one line, in single quotes"
	case n.Style&yaml.DoubleQuotedStyle != 0 && strings.ContainsFunc(n.Value, isEscape):
		return "needs single quotes, because a backslash in double quotes starts an escape sequence"
	case n.Style&delimited != 0:
		return ""
	case !intact || (n.Anchor != "" && !s.aliased[n]) || (n.Value == "" && strings.HasPrefix(written, "!")):
		return "needs quotes and a single line, because YAML removes a part of it"
	case hasComment && comment != "" && comment[0] != ' ':
		return "needs quotes, because # starts a comment"
	}
	return ""
}
