// SPDX-License-Identifier: Apache-2.0

// escape.go: client IDs, user names, keys, tags and bodies are untrusted. Their control characters are printed as
// escape sequences, so that they cannot control the terminal or forge an output line. Java prints them unchanged.

package mqadmin

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// multiline marks a printf argument whose line breaks must be kept.
type multiline string

// escape replaces control characters other than tabs by their Go escape sequences.
func escape(text string) string {
	needsEscape := func(r rune) bool { return r != '\t' && unicode.IsControl(r) }
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if needsEscape(r) {
			out.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// escapeLines is like escape, but keeps LF and CRLF.
func escapeLines(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		content, ended := strings.CutSuffix(line, "\n")
		if ended {
			content = strings.TrimSuffix(content, "\r")
		}
		out.WriteString(escape(content) + line[len(content):])
	}
	return out.String()
}

// escapedf is fmt.Sprintf with escaped arguments. It keeps the line breaks of a multiline, an error, a []byte (JSON),
// and of any argument if the format is just "%s" or "%v".
func escapedf(format string, args ...any) string {
	safe := make([]any, len(args))
	for i, arg := range args {
		text, clean := fmt.Sprint(arg), escape
		switch v := arg.(type) {
		case []byte:
			text, clean = string(v), escapeLines
		case multiline, error:
			clean = escapeLines
		}
		if format == "%s" || format == "%v" {
			clean = escapeLines
		}
		safe[i] = arg
		if escaped := clean(text); escaped != text {
			safe[i] = escaped
		}
	}
	return fmt.Sprintf(format, safe...)
}
