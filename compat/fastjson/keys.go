// SPDX-License-Identifier: Apache-2.0

// keys.go: matches JSON keys to struct fields as fastjson 1 does, which Apache RocketMQ 4.9 and 5.3 use. Case, '_' and '-'
// are ignored, and a boolean's key may have the prefix "is". Java: JavaBeanDeserializer.smartMatch.

package fastjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/modern-go/reflect2"
)

// structKeys are the keys of one struct type. Both maps hold indexes into fields.
type structKeys struct {
	fields        []keyedField
	exact, folded map[string]int
}

type keyedField struct {
	name string
	typ  reflect.Type
}

var structKeysCache sync.Map // reflect.Type -> *structKeys

// keysOf returns the keys of a struct type. A type with its own unmarshaler has none, because it gets the original text.
func keysOf(t reflect.Type) *structKeys {
	if cached, ok := structKeysCache.Load(t); ok {
		return cached.(*structKeys)
	}
	keys := &structKeys{exact: map[string]int{}, folded: map[string]int{}}
	var members []member
	if !decodesItself(reflect2.Type2(t)) {
		members = membersOf(t, nil)
	}
	slices.SortStableFunc(members, func(a, b member) int { return cmp.Compare(len(b.index), len(a.index)) }) // the outermost field wins
	for i, m := range members {
		field := t.FieldByIndex(m.index)
		keys.fields = append(keys.fields, keyedField{m.name, withoutPointers(field.Type)})
		keys.exact[m.name] = i
		keys.folded[string(appendFolded(nil, []byte(m.name)))] = i
		if alias, ok := field.Tag.Lookup("also"); ok {
			keys.exact[alias] = i
		}
	}
	structKeysCache.Store(t, keys)
	return keys
}

// find returns the index of a key's field, or -1.
func (k *structKeys) find(key []byte) (index int, exact bool) {
	if i, ok := k.exact[string(key)]; ok {
		return i, true
	}
	folded := appendFolded(make([]byte, 0, 64), key)
	if i, ok := k.folded[string(folded)]; ok {
		return i, false
	}
	if bytes.HasPrefix(key, []byte("is")) {
		if i, ok := k.folded[string(folded[len("is"):])]; ok && k.fields[i].typ.Kind() == reflect.Bool {
			return i, false
		}
	}
	return -1, false
}

func appendFolded(dst, key []byte) []byte {
	for _, c := range key {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		if c != '_' && c != '-' {
			dst = append(dst, c)
		}
	}
	return dst
}

func withoutPointers(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// untyped is the type of a value that belongs to no field.
var untyped = reflect.TypeFor[any]()

// withExactKeys returns normalised JSON for a value of type t, with the keys of structs spelled as in their tags. If an
// object has several keys for one field, the exact key takes effect, or else the first. Map keys do not change. Text
// with exact keys is not copied, and syntax errors are left to the decoder.
func withExactKeys(text []byte, t reflect.Type) []byte {
	s := keyScanner{text: text}
	s.value(cmp.Or(t, untyped))
	if len(s.renames) == 0 {
		return text
	}
	slices.SortFunc(s.renames, func(a, b rename) int { return cmp.Compare(a.start, b.start) })
	out, copied := make([]byte, 0, len(text)), 0
	for _, r := range s.renames {
		out = appendString(append(out, text[copied:r.start]...), r.field.name)
		copied = r.end
	}
	return append(out, text[copied:]...)
}

// rename replaces the quoted key in text[start:end] with the name of a field.
type rename struct {
	start, end int
	field      *keyedField
}

// keyScanner finds the keys to rename. normalise has limited the nesting, and so the depth of its recursion.
type keyScanner struct {
	text    []byte
	pos     int
	renames []rename
}

// peek skips whitespace and separators, and returns the next byte, or 0 at the end.
func (s *keyScanner) peek() byte {
	for ; s.pos < len(s.text); s.pos++ {
		if c := s.text[s.pos]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
	return 0
}

func (s *keyScanner) value(t reflect.Type) {
	t = withoutPointers(t)
	switch c := s.peek(); {
	case c == '"':
		s.skipString()
	case c == '{' && t.Kind() == reflect.Struct:
		s.members(keysOf(t))
	case c == '{', c == '[':
		s.elements(t)
	default:
		for s.pos < len(s.text) && strings.IndexByte(`,"{}[]`, s.text[s.pos]) < 0 {
			s.pos++
		}
	}
}

// elements scans a list or a map. A map's keys are strings, which value skips.
func (s *keyScanner) elements(t reflect.Type) {
	element := untyped
	if kind := t.Kind(); kind == reflect.Map || kind == reflect.Slice || kind == reflect.Array {
		element = t.Elem()
	}
	s.pos++
	for c := s.peek(); c != 0 && c != '}' && c != ']'; c = s.peek() {
		s.value(element)
	}
	s.pos++
}

// members scans the object of a struct.
func (s *keyScanner) members(keys *structKeys) {
	var renames []rename
	seen := make([]bool, len(keys.fields))
	s.pos++
	for s.peek() == '"' {
		start := s.pos
		s.skipString()
		i, exact := keys.find(unquote(s.text[start:s.pos]))
		if i < 0 {
			s.value(untyped)
			continue
		}
		field := &keys.fields[i]
		if exact {
			renames = slices.DeleteFunc(renames, func(r rename) bool { return r.field == field })
		} else if !seen[i] {
			renames = append(renames, rename{start, s.pos, field})
		}
		seen[i] = true
		s.value(field.typ)
	}
	s.pos++
	s.renames = append(s.renames, renames...)
}

func (s *keyScanner) skipString() {
	for s.pos++; s.pos < len(s.text) && s.text[s.pos] != '"'; s.pos++ {
		if s.text[s.pos] == '\\' {
			s.pos++
		}
	}
	s.pos = min(s.pos+1, len(s.text))
}

func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return bytes.Trim(quoted, `"`)
	}
	var key string
	_ = json.Unmarshal(quoted, &key) // the decoder reports an invalid escape
	return []byte(key)
}
