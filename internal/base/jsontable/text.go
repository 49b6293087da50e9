// SPDX-License-Identifier: Apache-2.0

// text.go: formats a table file as Java's fastjson does.

package jsontable

import (
	"bufio"
	"bytes"
	"errors"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// Member is a top-level member of a table file.
type Member struct {
	Name  string
	Print func(w *bufio.Writer) error
}

// Value returns a Member for a value that is small enough to be encoded in memory.
func Value(name string, v any) Member {
	return Member{Name: name, Print: func(w *bufio.Writer) error {
		text, err := indented(v, "\n\t")
		_, writeErr := w.Write(text)
		return errors.Join(err, writeErr)
	}}
}

// Print writes a table file: the data version and the unknown and known members, sorted by name.
func Print(w *bufio.Writer, version protocol.DataVersion, unknown map[string]fastjson.Raw, known ...Member) error {
	members := append(known, Value("dataVersion", version))
	for name, text := range unknown {
		members = append(members, Member{Name: name, Print: func(w *bufio.Writer) error {
			_, err := w.Write(text)
			return err
		}})
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	separator := "{\n\t"
	for _, m := range members {
		key, err := fastjson.Marshal(m.Name)
		if err != nil {
			return err
		}
		w.WriteString(separator)
		w.Write(key)
		w.WriteByte(':')
		if err := m.Print(w); err != nil {
			return err
		}
		separator = ",\n\t"
	}
	_, err := w.WriteString("\n}")
	return err
}

// indented pretty-prints v, nested in a file. newline is a line break followed by the indentation at that level.
func indented(v any, newline string) ([]byte, error) {
	text, err := fastjson.MarshalPretty(v)
	return bytes.ReplaceAll(text, []byte("\n"), []byte(newline)), err
}
