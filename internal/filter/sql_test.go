// SPDX-License-Identifier: Apache-2.0

package filter

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
)

func props(pairs ...string) []byte {
	m := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = pairs[i+1]
	}
	return []byte(message.EncodeProperties(m))
}

// The most important cases. conformance/sql92 compares many more with Java's own library.
func TestSQL(t *testing.T) {
	for _, c := range []struct {
		props      []byte
		matches    bool
		expression string
	}{
		{props("a", "5"), true, "a > 4"},
		{props("a", "5"), true, "5 = a"},
		{props("a", "5"), true, "a between 3 and 6"},
		{props("a", "5.0"), false, "a > 4"},
		{props("a", "5.0"), true, "a > 4.5"},
		{props("a", "5"), false, "a = '5.0'"},
		{nil, false, "a > 4"},
		{nil, false, "NOT (a > 4)"},
		{nil, false, "a <> 1"},
		{nil, false, "a not in ('x')"},
		{nil, false, "a not contains 'y'"},
		{nil, true, "a is null"},
		{nil, true, "1 <> a"},
		{nil, true, "a = b"},
		{nil, true, "a > 1 or b is null"},
		{props("a", "x"), true, "a = 'x' and b is null"},
		{props("a", "x"), true, "a not contains 'y'"},
		{props("a", "x"), true, "NOT a"},
		{props("a", "x"), false, "a > 1 or TRUE"},
		{props("a", "x"), true, "TRUE or a > 1"},
		{props("a", "true"), true, "a = true"},
		{props("a", "true"), false, "a and TRUE"},
		{props("a", "true"), false, "TRUE = a"},
		{props("a", "1"), true, "(a = 1))"},
		{props("a", "1"), true, "a = 1 -- and b = 2"},
		{props("TAGS", "TagA"), true, "TAGS is not null and TAGS in ('TagA', 'TagB')"},
		{props("a", "it's"), true, "a startswith 'it''s'"},
		{props("a", "-7"), true, "a < -6 AND a >= -7"},
	} {
		e, err := Compile(c.expression)
		require.NoError(t, err, c.expression)
		require.Equal(t, c.matches, e.Matches(c.props), "%s over %q", c.expression, c.props)
	}
}

func TestSQLSyntaxErrorsHavePosition(t *testing.T) {
	for expression, want := range map[string]string{
		"":                                     "at position 0: unexpected end of input",
		"'x' > 1":                              "at position 7: 'x' cannot be an operand of >",
		"a > 'x'":                              "at position 7: 'x' cannot be an operand of >",
		"a = null":                             "at position 8: NULL cannot be compared; use IS NULL",
		"a between 6 and 3":                    "at position 17: BETWEEN 6 AND 3: the lower bound is greater than the upper bound",
		"a in (1)":                             "at position 6: a number where a string is expected",
		"1":                                    "at position 1: the preceding expression is not a condition",
		"a != 1":                               "at position 2: unexpected character '!'",
		"a > 0.0":                              "at position 4: number 0.0 is out of range",
		"a > 9223372036854775808":              "at position 4: number 9223372036854775808 is out of range",
		"a = 'x":                               "at position 4: unterminated string",
		"a like 'e%'":                          `at position 2: "like" after a complete expression`,
		"a = 1 b = 2":                          `at position 6: "b" after a complete expression`,
		"a = 1) and b = 2":                     `at position 7: "AND" after a complete expression`,
		"a + 1 > 5":                            `at position 2: "+" after a complete expression`,
		"(a = 1":                               "at position 6: end of input where ) is expected",
		"5 in ('x')":                           "at position 10: the left operand of IN must be a property",
		strings.Repeat("(", 100_000):           "at position 1000: the expression nests deeper than 1000",
		strings.Repeat("not ", 5000):           "at position 4000: the expression nests deeper than 1000",
		"a" + strings.Repeat(" is null", 3000): "at position 8010: the expression nests deeper than 1000",
	} {
		_, err := Compile(expression)
		require.EqualError(t, err, want)
		var syntax *SyntaxError
		require.ErrorAs(t, err, &syntax)
	}
}

// A chain of half a million alternatives is evaluated as a flat list. The test would time out if the cost were not
// linear in the number of alternatives and of message properties.
func TestSQLLongChain(t *testing.T) {
	many := 500_000 / testkit.Sparse(20)
	var properties []byte
	for i := range many {
		properties = message.AppendProperty(properties, "a_"+strconv.Itoa(i), "1")
	}
	properties = message.AppendProperty(properties, "b", "3")
	for what, alternative := range map[string]func(i int) string{
		"of one property":             func(int) string { return "a = 2" },
		"of as many properties":       func(i int) string { return "a" + strconv.Itoa(i) + " = 2" },
		"of what begins as a comment": func(int) string { return "a = --2" },
	} {
		t.Run(what, func(t *testing.T) {
			var text strings.Builder
			for i := range many {
				text.WriteString(alternative(i) + " OR ")
			}
			e, err := Compile(text.String() + "b = 3")
			require.NoError(t, err)
			require.True(t, e.Matches(properties))
		})
	}
}

func TestSQLAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("sync.Pool drops items at random under the race detector")
	}
	e, err := Compile("a between 3 and 6 and (b in ('x', 'y') or c > 1.5) and d is null and TAGS contains 'ag'")
	require.NoError(t, err)
	p := props("a", "5", "b", "z", "c", "2.5", "TAGS", "TagA")
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if !e.Matches(p) {
			t.Error("no match")
		}
	}))
}

func BenchmarkSQL(b *testing.B) {
	e, err := Compile("a between 3 and 6 and (b in ('x', 'y') or c > 1.5)")
	require.NoError(b, err)
	p := props("a", "5", "b", "z", "c", "2.5", "KEYS", "order1", "UNIQ_KEY", "7F0000010000721A0000000000002602")
	b.ReportAllocs()
	for b.Loop() {
		e.Matches(p)
	}
}

// Compile terminates on any input, and a valid expression has the same result when wrapped in parentheses.
func FuzzSQL(f *testing.F) {
	for _, seed := range []string{"a = 1", "a > 1.5 or not b", "a not between -1 and 5L", "TAGS in ('x', 'it''s')", "a contains 'x' is not null", "-- x\n/* y */a"} {
		f.Add(seed, "a\x015\x02TAGS\x01x\x02")
	}
	f.Fuzz(func(t *testing.T, expression, properties string) {
		e, err := Compile(expression)
		if err != nil {
			return
		}
		p := &parser{lex: newLexer(expression), names: new(message.Names)}
		require.NoError(t, p.advance())
		_, err = p.or()
		require.NoError(t, err)
		again, err := Compile("(" + expression[:p.tok.pos] + ")")
		if err != nil {
			require.ErrorContains(t, err, "nests deeper")
			return
		}
		require.Equal(t, e.Matches([]byte(properties)), again.Matches([]byte(properties)))
	})
}
