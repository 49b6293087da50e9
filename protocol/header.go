// SPDX-License-Identifier: Apache-2.0

// The header codec, which converts between a command's fields and a struct by struct tags. Java:
// RemotingCommand.decodeCommandCustomHeader, makeCustomHeaderToNet, FastCodesHeader. The tags are compiled once into a
// flat plan of key, kind and offset. Decoding is one pass and allocates only for pointer fields that are present.
//
// Deviations: a malformed number is always an error (in Java only on the fast path). A field is required if Java's
// handler throws a NullPointerException without it; rocketd's rejection has the same code and names the field.

package protocol

import (
	"fmt"
	"math"
	"math/bits"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"unsafe"
)

type fieldKind uint8

const (
	kindString fieldKind = iota
	kindInt32
	kindInt64
	kindBool
)

// planEntry describes how one struct field maps to a header field.
type planEntry struct {
	key       string
	offset    uintptr // byte offset of the field in the header struct
	kind      fieldKind
	pointer   bool // the field is a pointer, which is nil if the header lacks it
	omitEmpty bool // an empty value is left out of the header
	required  bool // a request without the field is rejected
	names     Resource
	several   bool
}

// Codec converts between fields and a T. It is immutable and safe for concurrent use.
type Codec[T any] struct {
	plan     []planEntry
	required uint64 // bit i is set if plan[i] is a required field
}

type codecKey struct {
	typ     reflect.Type
	variant string
}

var codecs sync.Map // cache of compiled codecs: codecKey -> *Codec[T]

// CodecOf returns the codec of T for the tags named by variant ("rmq" or "v2"). Fields without that tag are ignored. It
// panics on a field of an unsupported type, which is a programming error.
func CodecOf[T any](variant string) *Codec[T] {
	key := codecKey{typ: reflect.TypeFor[T](), variant: variant}
	if c, ok := codecs.Load(key); ok {
		return c.(*Codec[T])
	}
	if key.typ.Kind() != reflect.Struct {
		panic(fmt.Sprintf("protocol: header %v is not a struct", key.typ))
	}
	made := &Codec[T]{plan: compilePlan(nil, key.typ, variant, 0)}
	for i, e := range made.plan {
		if i >= 64 {
			panic(fmt.Sprintf("protocol: %v has more than 64 fields", key.typ))
		}
		if e.required {
			made.required |= 1 << i
		}
	}
	c, _ := codecs.LoadOrStore(key, made)
	return c.(*Codec[T])
}

// HeaderField describes one field of a header, for callers that need to know what a request may carry.
type HeaderField struct {
	Key      string
	Bits     int // 32 or 64 for a number, else 0
	Required bool
	Optional bool     // an empty value means that the field is absent
	Names    Resource // the type of resource that the value names; 0: none
	Several  bool     // the value is a list of names, separated by commas or semicolons
}

// Fields lists the fields in the struct's order.
func (c *Codec[T]) Fields() []HeaderField {
	fields := make([]HeaderField, len(c.plan))
	for i, e := range c.plan {
		fields[i] = HeaderField{Key: e.key, Required: e.required, Optional: e.omitEmpty, Names: e.names, Several: e.several}
		switch e.kind {
		case kindInt32:
			fields[i].Bits = 32
		case kindInt64:
			fields[i].Bits = 64
		}
	}
	return fields
}

func compilePlan(plan []planEntry, t reflect.Type, variant string, base uintptr) []planEntry {
	for f := range t.Fields() {
		if f.Anonymous && f.Type.Kind() == reflect.Struct {
			plan = compilePlan(plan, f.Type, variant, base+f.Offset)
			continue
		}
		tag, ok := f.Tag.Lookup(variant)
		if !ok {
			continue
		}
		e := planEntry{offset: base + f.Offset}
		var option string
		e.key, option, _ = strings.Cut(tag, ",")
		e.omitEmpty, e.required = option == "omitempty", option == "required"
		ft := f.Type
		if ft.Kind() == reflect.Pointer {
			e.pointer = true
			ft = ft.Elem()
		}
		switch {
		case e.key == "" || !f.IsExported() || option != "" && !e.omitEmpty && !e.required:
			panic(fmt.Sprintf("protocol: bad tag %q on %v.%s", tag, t, f.Name))
		case ft == reflect.TypeFor[string]():
			e.kind = kindString
		case ft == reflect.TypeFor[int32]():
			e.kind = kindInt32
		case ft == reflect.TypeFor[int64]():
			e.kind = kindInt64
		case ft == reflect.TypeFor[bool]():
			e.kind = kindBool
		default:
			panic(fmt.Sprintf("protocol: %v.%s has a type that headers cannot carry", t, f.Name))
		}
		if tag, ok := f.Tag.Lookup("names"); ok && !e.name(tag) {
			panic(fmt.Sprintf("protocol: %v.%s names a %q, which is not known", t, f.Name, tag))
		}
		for _, other := range plan {
			if other.key == e.key {
				panic(fmt.Sprintf("protocol: %v has the key %q twice", t, e.key))
			}
		}
		plan = append(plan, e)
	}
	return plan
}

// name parses the struct tag "names": the type of resource that the value names. The plural means a list of names.
func (e *planEntry) name(tag string) bool {
	tag, e.several = strings.CutSuffix(tag, "s")
	switch tag {
	case "topic":
		e.names = ResourceTopic
	case "group":
		e.names = ResourceGroup
	}
	return e.names != 0 && e.kind == kindString
}

// Decode fills *dst from the fields. Missing fields become zero or nil, unknown ones are skipped, and the last
// duplicate wins. A malformed number or a missing required field gives an *Error that names the field. Strings are not
// copied.
func (c *Codec[T]) Decode(fields []Field, dst *T) error {
	var zero T
	*dst = zero
	base := unsafe.Pointer(dst)
	// Senders mostly keep the struct's order, so the search for a key starts after the previous hit.
	next := 0
	var seen uint64
	for i := range fields {
		f := &fields[i]
		at := c.find(f.Key, next)
		if at < 0 {
			continue
		}
		next = at + 1
		seen |= 1 << at
		if err := c.plan[at].set(base, f.Value); err != nil {
			return err
		}
	}
	if missing := c.required &^ seen; missing != 0 {
		return Errorf(SystemError, "the request header field %s is missing", c.plan[bits.TrailingZeros64(missing)].key)
	}
	return nil
}

// find returns the index of a key in the plan, or -1. The search starts at from and wraps around.
func (c *Codec[T]) find(key string, from int) int {
	for i := from; i < len(c.plan); i++ {
		if c.plan[i].key == key {
			return i
		}
	}
	for i := range min(from, len(c.plan)) {
		if c.plan[i].key == key {
			return i
		}
	}
	return -1
}

func (e *planEntry) set(base unsafe.Pointer, value string) error {
	p := unsafe.Add(base, e.offset)
	switch e.kind {
	case kindString:
		setField(p, e.pointer, value)
	case kindInt32:
		n, ok := parseInt(value)
		if !ok || n < math.MinInt32 || n > math.MaxInt32 {
			return e.malformed(value)
		}
		setField(p, e.pointer, int32(n))
	case kindInt64:
		n, ok := parseInt(value)
		if !ok {
			return e.malformed(value)
		}
		setField(p, e.pointer, n)
	case kindBool:
		// Java's Boolean.parseBoolean: everything but true is false.
		setField(p, e.pointer, len(value) == 4 && strings.EqualFold(value, "true"))
	}
	return nil
}

// setField stores v in the struct field at p, which is a *T if pointer is set and otherwise a T.
func setField[T any](p unsafe.Pointer, pointer bool, v T) {
	if pointer {
		*(**T)(p) = new(v)
	} else {
		*(*T)(p) = v
	}
}

// malformedShown limits how much of a malformed value a remark echoes.
const malformedShown = 64

func (e *planEntry) malformed(value string) *Error {
	if len(value) > malformedShown {
		value = value[:malformedShown] + "..."
	}
	return Errorf(SystemError, "the request header field %s is not a number: %q", e.key, value)
}

// parseInt reads a decimal number as Java's Long.parseLong does, without allocating.
func parseInt(s string) (int64, bool) {
	neg := false
	if s != "" && (s[0] == '-' || s[0] == '+') {
		neg = s[0] == '-'
		s = s[1:]
	}
	if s == "" {
		return 0, false
	}
	// Accumulate as a negative number, because the negative range is the larger one.
	var n int64
	for i := range len(s) {
		d := int64(s[i]) - '0'
		if d < 0 || d > 9 || n < math.MinInt64/10 {
			return 0, false
		}
		n *= 10
		if n < math.MinInt64+d {
			return 0, false
		}
		n -= d
	}
	if neg {
		return n, true
	}
	return -n, n != math.MinInt64
}

// Append appends the fields of *src in the struct's order. Absent pointers and, where the tag says so, empty values
// are left out.
func (c *Codec[T]) Append(dst []Field, src *T) []Field {
	base := unsafe.Pointer(src)
	for i := range c.plan {
		e := &c.plan[i]
		if value, ok := e.get(base); ok {
			dst = append(dst, Field{Key: e.key, Value: value})
		}
	}
	return dst
}

func (e *planEntry) get(base unsafe.Pointer) (string, bool) {
	p := unsafe.Add(base, e.offset)
	if e.pointer {
		if p = *(*unsafe.Pointer)(p); p == nil {
			return "", false
		}
	}
	var value string
	var empty bool
	switch e.kind {
	case kindString:
		value = *(*string)(p)
		empty = value == ""
	case kindInt32:
		n := *(*int32)(p)
		value, empty = strconv.Itoa(int(n)), n == 0
	case kindInt64:
		n := *(*int64)(p)
		value, empty = strconv.FormatInt(n, 10), n == 0
	case kindBool:
		b := *(*bool)(p)
		value, empty = strconv.FormatBool(b), !b
	}
	// A pointer that is set is always written, whatever it points to.
	return value, e.pointer || !empty || !e.omitEmpty
}
