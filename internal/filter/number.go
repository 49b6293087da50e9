// SPDX-License-Identifier: Apache-2.0

// number.go: number parsing compatible with Java's Integer.valueOf, Long.valueOf and Double.valueOf, and the ordering
// of Double.compareTo.

package filter

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"unicode"
)

// numeric is a smaller form of value that holds only a number.
type numeric struct {
	kind valueKind
	i    int64
	f    float64
}

func (v value) number() numeric { return numeric{v.kind, v.i, v.f} }
func (n numeric) value() value  { return value{kind: n.kind, i: n.i, f: n.f} }

// compare works like Java's compareTo. Both numbers must have the same kind.
func (n numeric) compare(with numeric) int {
	if n.kind == double {
		return compareDouble(n.f, with.f)
	}
	return cmp.Compare(n.i, with.i)
}

// parseNumber parses s as a number of the given kind.
func parseNumber(s string, kind valueKind) (n numeric, ok bool) {
	n.kind = kind
	if kind == double {
		n.f, ok = parseDouble(s)
	} else {
		n.i, ok = parseInteger(s, kind)
	}
	return n, ok
}

// parseAs is parseNumber for callers that need a value and an error.
func parseAs(s string, kind valueKind) (value, error) {
	n, ok := parseNumber(s, kind)
	if !ok {
		return value{}, errIncomparable
	}
	return n.value(), nil
}

// parseInteger parses an optional sign and Unicode digits, as Java does. It fails if the number overflows kind.
func parseInteger(s string, kind valueKind) (n int64, ok bool) {
	negative := false
	if s != "" && (s[0] == '-' || s[0] == '+') {
		negative = s[0] == '-'
		s = s[1:]
	}
	if n, ok = plainDigits(s); ok {
		if negative {
			n = -n
		}
	} else if n, ok = anyDigits(s, negative); !ok {
		return 0, false
	}
	return n, kind == long || n == int64(int32(n))
}

// anyDigits parses Unicode decimal digits into a 64-bit integer.
func anyDigits(s string, negative bool) (n int64, ok bool) {
	for _, r := range s { // accumulates a negative number, because MinInt64 has no positive counterpart
		d, ok := digitValue(r)
		if !ok || n < (math.MinInt64+d)/10 {
			return 0, false
		}
		n = n*10 - d
	}
	if negative {
		return n, s != ""
	}
	return -n, s != "" && n != math.MinInt64
}

// plainDigits is the fast path for short strings of ASCII digits.
func plainDigits(s string) (n int64, ok bool) {
	const maxDigits = 18 // 18 digits cannot overflow
	if s == "" || len(s) > maxDigits {
		return 0, false
	}
	for i := range len(s) {
		if !isDigit(s[i]) {
			return 0, false
		}
		n = n*10 + int64(s[i]-'0')
	}
	return n, true
}

// digitValue returns the value of a Unicode decimal digit. Java works on UTF-16 code units, so only digits in the Basic
// Multilingual Plane are accepted.
func digitValue(r rune) (int64, bool) {
	if r >= '0' && r <= '9' {
		return int64(r - '0'), true
	}
	if r < 0x80 {
		return 0, false
	}
	for _, decades := range unicode.Nd.R16 {
		if r >= rune(decades.Lo) && r <= rune(decades.Hi) {
			return int64(r-rune(decades.Lo)) % 10, true
		}
	}
	return 0, false
}

// parseDouble parses a double like Java. It accepts surrounding whitespace, NaN, Infinity, hexadecimal numbers with an
// exponent, and the suffixes d and f.
func parseDouble(s string) (float64, bool) {
	for s != "" && s[0] <= ' ' {
		s = s[1:]
	}
	for s != "" && s[len(s)-1] <= ' ' {
		s = s[:len(s)-1]
	}
	if !doubleForm(&s) {
		return 0, false
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil || errors.Is(err, strconv.ErrRange)
}

// doubleForm applies the syntax rules in which Java is stricter than strconv, and strips a d or f suffix from *s.
func doubleForm(s *string) bool {
	t := *s
	if t != "" && (t[0] == '-' || t[0] == '+') {
		t = t[1:]
	}
	if t == "NaN" || t == "Infinity" {
		return true
	}
	hex := len(t) > 2 && t[0] == '0' && t[1]|0x20 == 'x'
	if n := len(t); n > 0 && (t[n-1]|0x20 == 'd' || t[n-1]|0x20 == 'f') {
		t, *s = t[:n-1], (*s)[:len(*s)-1]
	}
	exponent := false
	for i := range len(t) {
		switch c := t[i]; {
		case isDigit(c), c == '.', c == '+', c == '-':
		case hex && (c|0x20 >= 'a' && c|0x20 <= 'f' || i == 1):
		case hex && c|0x20 == 'p', !hex && c|0x20 == 'e':
			exponent = true
		default:
			return false
		}
	}
	return t != "" && (!hex || exponent) // Java requires an exponent in a hexadecimal number
}

// compareDouble orders like Double.compareTo: -0.0 before 0.0, NaN last and equal to itself.
func compareDouble(l, r float64) int {
	lNaN, rNaN := math.IsNaN(l), math.IsNaN(r)
	switch {
	case lNaN || rNaN:
		return bit(lNaN) - bit(rNaN)
	case l == 0 && r == 0:
		return bit(math.Signbit(r)) - bit(math.Signbit(l))
	}
	return cmp.Compare(l, r)
}
