// SPDX-License-Identifier: Apache-2.0

// Package settings maps configuration structs to and from the keys of Java properties files.
//
// A field with the tag `conf:"key"` is a configuration key. `conf:"key,static"` means that the value is only read at
// startup, `conf:"key,hot"` that it can be changed at run time. Embedded structs are flattened. A field is a string,
// bool, integer or float, or a type with UnmarshalText and MarshalText.
package settings

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rocketd/compat"
)

// Key describes one configuration key.
type Key struct {
	Name    string
	Static  bool
	Hot     bool
	Default string // default value, taken from the struct passed to Keys
	Type    string // string, bool, int, long, double, or the name of a Go type
}

// ErrUnknownKey is wrapped by the error that Set returns for an unknown key.
var ErrUnknownKey = errors.New("unknown key")

// Warning is returned by Set for a value that was applied but is probably a mistake. Text says what is wrong with
// it, and Fallback how it was read.
type Warning struct{ Key, Value, Text, Fallback string }

// Problem returns the warning without the fallback.
func (w *Warning) Problem() string { return Show(w.Key, w.Value) + ": " + w.Text }

func (w *Warning) Error() string { return w.Problem() + ", " + w.Fallback }

// field locates a key's value in its struct.
type field struct {
	Key
	index []int
}

var fieldCache sync.Map // reflect.Type -> []field, sorted by name

// fieldsOf returns the keys of a struct type. It panics if the struct's tags or types are invalid.
func fieldsOf(t reflect.Type) []field {
	if p, ok := fieldCache.Load(t); ok {
		return p.([]field)
	}
	fields := appendFields(nil, t, nil)
	slices.SortFunc(fields, func(a, b field) int { return strings.Compare(a.Name, b.Name) })
	for i := range fields[min(1, len(fields)):] {
		if fields[i].Name == fields[i+1].Name {
			panic(fmt.Sprintf("settings: %v has the key %s twice", t, fields[i].Name))
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

func appendFields(fields []field, t reflect.Type, index []int) []field {
	for i := range t.NumField() {
		f := t.Field(i)
		path := append(slices.Clone(index), i)
		tag, tagged := f.Tag.Lookup("conf")
		switch {
		case tagged && f.IsExported():
			name, options, _ := strings.Cut(tag, ",")
			key := Key{Name: name, Type: typeName(f.Type)}
			for option := range strings.SplitSeq(options, ",") {
				switch option {
				case "static":
					key.Static = true
				case "hot":
					key.Hot = true
				case "":
				default:
					panic(fmt.Sprintf("settings: %v.%s: unknown option %s", t, f.Name, option))
				}
			}
			if key.Type == "" {
				panic(fmt.Sprintf("settings: %v.%s cannot be a key", t, f.Name))
			}
			fields = append(fields, field{Key: key, index: path})
		case f.Anonymous && f.Type.Kind() == reflect.Struct:
			fields = appendFields(fields, f.Type, path)
		}
	}
	return fields
}

var (
	textUnmarshaler = reflect.TypeFor[encoding.TextUnmarshaler]()
	textMarshaler   = reflect.TypeFor[encoding.TextMarshaler]()
)

// typeName returns the Java name of a field's type, or "" if the type is not supported.
func typeName(t reflect.Type) string {
	if p := reflect.PointerTo(t); p.Implements(textUnmarshaler) && p.Implements(textMarshaler) {
		return t.Name()
	}
	switch t.Kind() {
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "bool"
	case reflect.Int, reflect.Int32:
		return "int"
	case reflect.Int64:
		return "long"
	case reflect.Float64:
		return "double"
	}
	return ""
}

// inspect returns the addressable struct behind cfg and its keys. A struct passed by value is copied.
func inspect(cfg any) (reflect.Value, []field) {
	v := reflect.ValueOf(cfg)
	if v.Kind() == reflect.Pointer {
		v = v.Elem()
	} else {
		c := reflect.New(v.Type()).Elem()
		c.Set(v)
		v = c
	}
	return v, fieldsOf(v.Type())
}

func find(fields []field, key string) (*field, bool) {
	i, ok := slices.BinarySearchFunc(fields, key, func(f field, key string) int { return strings.Compare(f.Name, key) })
	if !ok {
		return nil, false
	}
	return &fields[i], true
}

// Keys returns the keys of cfg, sorted by name.
func Keys(cfg any) []Key {
	v, fields := inspect(cfg)
	keys := make([]Key, len(fields))
	for i, f := range fields {
		keys[i] = f.Key
		keys[i].Default = formatValue(v.FieldByIndex(f.index))
	}
	return keys
}

// Get returns a key's value as a string.
func Get(cfg any, key string) (string, bool) {
	v, fields := inspect(cfg)
	f, ok := find(fields, key)
	if !ok {
		return "", false
	}
	return formatValue(v.FieldByIndex(f.index)), true
}

// Has reports whether cfg has the key.
func Has(cfg any, key string) bool { return Type(cfg, key) != "" }

// Type returns the type of a key (see Key.Type), or "" for an unknown key.
func Type(cfg any, key string) string {
	_, fields := inspect(cfg)
	if f, ok := find(fields, key); ok {
		return f.Type
	}
	return ""
}

// Set trims value and parses it into the field for key. A *Warning means that the value was applied anyway; after any
// other error the field is unchanged. Errors name the key and the value, unless the value is secret.
func Set(cfg any, key, value string) error {
	v, fields := inspect(cfg)
	f, ok := find(fields, key)
	if !ok {
		return fmt.Errorf("%w %s", ErrUnknownKey, key)
	}
	value = strings.Trim(value, javaBlanks)
	err := parse(v.FieldByIndex(f.index), value)
	if warning := (*Warning)(nil); errors.As(err, &warning) {
		warning.Key, warning.Value = key, value
		return warning
	}
	if err != nil {
		return fmt.Errorf("%s: %w", Show(key, value), err)
	}
	for depth := range f.index {
		if owner := v.FieldByIndex(f.index[:depth]).Addr(); owner.CanInterface() {
			if tracker, ok := reflect.TypeAssert[Tracker](owner); ok {
				tracker.KeySet(key)
			}
		}
	}
	return nil
}

// Tracker is a configuration in which a key means more when it is set, even to its default. Set calls KeySet on
// each embedded struct that contains the key too, so a promoted method is called more than once.
type Tracker interface{ KeySet(key string) }

// javaBlanks are the characters that Java's String.trim removes.
const javaBlanks = "\x00\x01\x02\x03\x04\x05\x06\a\b\t\n\v\f\r\x0e\x0f\x10\x11\x12\x13\x14\x15\x16\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f "

func parse(v reflect.Value, value string) error {
	if u, ok := reflect.TypeAssert[encoding.TextUnmarshaler](v.Addr()); ok {
		old := reflect.New(v.Type()).Elem()
		old.Set(v)
		err := u.UnmarshalText([]byte(value))
		if err != nil {
			v.Set(old)
		}
		return err
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(value)
	case reflect.Bool:
		v.SetBool(compat.ParseBool(value))
		if !v.Bool() && !strings.EqualFold(value, "false") {
			return &Warning{Text: "neither true nor false", Fallback: "counts as false"}
		}
	case reflect.Float64:
		f, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return errors.New("not a number")
		}
		v.SetFloat(f)
	default:
		n, err := strconv.ParseInt(value, 10, v.Type().Bits())
		switch {
		case errors.Is(err, strconv.ErrRange):
			return fmt.Errorf("too large for %d bits", v.Type().Bits())
		case err != nil:
			return errors.New("not a whole number")
		}
		v.SetInt(n)
	}
	return nil
}

func formatValue(v reflect.Value) string {
	if m, ok := reflect.TypeAssert[encoding.TextMarshaler](v.Addr()); ok {
		b, err := m.MarshalText()
		if err != nil {
			return err.Error() // show the error in place of the value: callers cannot return it
		}
		return string(b)
	}
	switch v.Kind() {
	case reflect.String:
		return v.String()
	case reflect.Bool:
		return strconv.FormatBool(v.Bool())
	case reflect.Float64:
		s := strconv.FormatFloat(v.Float(), 'f', -1, 64)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}
	return strconv.FormatInt(v.Int(), 10)
}

// Format returns all keys as sorted "key=value\n" lines. For a secret it only shows whether it is set.
func Format(cfg any) string {
	return format(cfg, func(key, value string) (string, bool) {
		if value != "" {
			value = Hide(key, value)
		}
		return value, true
	})
}

// Public is like Format but omits secret keys. It is used for responses to clients.
func Public(cfg any) string {
	return format(cfg, func(key, value string) (string, bool) { return hideInURL(key, value), !Secret(key) })
}

func format(cfg any, show func(key, value string) (string, bool)) string {
	v, fields := inspect(cfg)
	var out []byte
	for _, f := range fields {
		if value, shown := show(f.Name, formatValue(v.FieldByIndex(f.index))); shown {
			out = compat.AppendProperty(out, f.Name, value)
		}
	}
	return string(out)
}

// secretWords identify keys whose values are never shown: passwords and anything that may contain a token.
var secretWords = []string{"password", "passwd", "secret", "credential", "token", "accesskey", "privatekey", "authenticationuser", "exporterheader", "webhookurl"}

// Secret reports whether the value of key must be kept out of logs and error messages.
func Secret(key string) bool {
	lower := strings.ToLower(key)
	return slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(lower, word) })
}

// Show formats key=value for logs and errors, masking a secret value.
func Show(key, value string) string { return key + "=" + Hide(key, value) }

// Hide returns value with secrets replaced by asterisks.
func Hide(key, value string) string {
	if Secret(key) {
		return "******"
	}
	return secretAssignment.ReplaceAllString(hideInURL(key, value), "$1******")
}
