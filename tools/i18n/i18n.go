// SPDX-License-Identifier: Apache-2.0

// Package i18n implements i18n: it formats sentences with numbers, times and names in English or Chinese. The English
// sentence is the key of its translation in zh.txt.
package i18n

import (
	"cmp"
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"rocketd/compat"
	"rocketd/tools/adminclient"
)

// Phrase is a sentence with its arguments, not yet translated.
type Phrase struct {
	format string
	values []any
}

// T returns a Phrase. In format, which must be a literal, {1} stands for the first value, and {1|queue|queues} selects
// the singular or plural for it. Values can be of any type that Language.Text accepts.
func T(format string, values ...any) Phrase { return Phrase{format, values} }

// IsZero reports whether the phrase is empty.
func (p Phrase) IsZero() bool { return p.format == "" }

// Value types with their own formatting.
type (
	Bytes   int64
	Instant int64  // Unix time in milliseconds, shown with milliseconds
	List    []any  // values that are shown separated by commas
	Lines   string // multi-line text that is shown in full, with its line breaks and tabs
)

// Language is a BCP 47 language tag.
type Language string

const (
	English Language = "en"
	Chinese Language = "zh-Hans"
)

//go:embed zh.txt
var chineseFile string

// chinese maps English sentences to their translations. It is parsed on first use, to keep start-up fast.
var chinese = sync.OnceValue(func() map[string]string {
	forms := map[string]string{}
	for line := range strings.Lines(chineseFile) {
		if english, translated, ok := strings.Cut(strings.TrimSpace(line), " => "); ok {
			forms[english] = translated
		}
	}
	return forms
})

// maxNameRunes limits the displayed length of a string, because untrusted clients choose names, keys and remarks.
const maxNameRunes = 500

// Text formats a value. Invisible characters, terminal controls and bidirectional overrides are shown as code points.
func (l Language) Text(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case Phrase:
		return l.render(v)
	case string:
		return escapeInvisible(Shorten(v, maxNameRunes), "")
	case Lines:
		return escapeInvisible(strings.ReplaceAll(string(v), "\r\n", "\n"), "\n\t")
	case List:
		texts := make([]string, len(v))
		for i, item := range v {
			texts[i] = l.Text(item)
		}
		return strings.Join(texts, ", ")
	case error:
		reason, _, _ := strings.Cut(adminclient.ReasonOf(v), "\nSee http")
		return l.Text(reason)
	case int, int32, int64:
		return groupThousands(fmt.Sprint(v))
	case float64:
		if v > 0 && v < 10 {
			return strconv.FormatFloat(v, 'f', 1, 64)
		}
		return groupThousands(strconv.FormatFloat(v, 'f', 0, 64))
	case Bytes:
		return compat.HumanBytes(int64(v))
	case time.Duration:
		return l.render(roundDuration(v))
	case time.Time:
		return v.Format(time.DateTime)
	case Instant:
		return time.UnixMilli(int64(v)).Format(time.DateTime + ".000")
	}
	return l.Text(fmt.Sprint(value))
}

func (l Language) render(p Phrase) string {
	rest := p.format
	if l == Chinese {
		rest = cmp.Or(chinese()[rest], rest)
	}
	var out strings.Builder
	for {
		before, after, found := strings.Cut(rest, "{")
		out.WriteString(before)
		if !found {
			return out.String()
		}
		var slot string
		slot, rest, _ = strings.Cut(after, "}")
		text := l.Text(p.values[slot[0]-'1'])
		switch words := strings.Split(slot, "|"); {
		case len(words) == 1:
			out.WriteString(text)
		case text == "1":
			out.WriteString(words[1])
		default:
			out.WriteString(words[2])
		}
	}
}

func groupThousands(digits string) string {
	for at := len(digits) - 3; at > 0 && digits[at-1] != '-'; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

func roundDuration(d time.Duration) Phrase {
	const day = 24 * time.Hour
	switch {
	case d < 2*time.Minute:
		return T("{1} s", int64(max(d, 0)/time.Second))
	case d < 2*time.Hour:
		return T("{1} min", int64(d/time.Minute))
	case d < 2*day:
		return T("{1} h", int64(d/time.Hour))
	}
	return T("{1} days", int64(d/day))
}

// Zone returns the UTC offset of a time, such as "UTC+08:00".
func Zone(at time.Time) string { return at.Format("UTC-07:00") }

// Shorten truncates a text to the given number of characters and appends "…" if it was longer.
func Shorten(text string, runes int) string {
	for at := range text {
		if runes--; runes < 0 {
			return text[:at] + "…"
		}
	}
	return text
}

func escapeInvisible(text, kept string) string {
	var out strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, "<0x%02X>", text[0])
		case unicode.IsGraphic(r) || strings.ContainsRune(kept, r):
			out.WriteRune(r)
		default:
			fmt.Fprintf(&out, "<%U>", r)
		}
		text = text[size:]
	}
	return out.String()
}

// Command returns an mqadmin command line with the arguments quoted for a POSIX shell.
func Command(words ...string) string {
	special := func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("%+,-./:@_", r)
	}
	line := "mqadmin"
	for _, word := range words {
		if word == "" || strings.ContainsFunc(word, special) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		line += " " + word
	}
	return line
}
