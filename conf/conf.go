// SPDX-License-Identifier: Apache-2.0

// Package conf loads configuration files. The directory also holds the sample files that operators edit.
package conf

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/viper"

	"rocketd/compat"
	"rocketd/conf/javakeys"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/textfile"
)

// UnknownKey is a key that neither rocketd nor Apache RocketMQ has. Nearest is a similar key that was probably meant,
// or "".
type UnknownKey struct {
	Key, Nearest string
	Line         int
}

// Report lists the keys and values that Load did not apply as written. None of them prevents a server from starting.
type Report struct {
	Unknown  []UnknownKey
	Ignored  []string // Apache RocketMQ keys in the file that have no effect in rocketd, sorted
	Warnings []string // printable warnings about corrected or suspicious values
	Problems []string // each of Warnings without the value that Load used instead, for callers that reject the file
}

// warning describes a value that was not applied as written, or is suspicious. The zero value means no warning.
type warning struct {
	problem  string // names the key, and the value unless it is secret
	fallback string // continues problem, punctuation included, with the value that is used instead; may be ""
}

// warn adds w, which concerns the given file or line, unless another target has caused the same warning.
func (r *Report) warn(where string, w warning) {
	problem := where + ": " + w.problem
	if w.problem != "" && !slices.Contains(r.Warnings, problem+w.fallback) {
		r.Warnings = append(r.Warnings, problem+w.fallback)
		r.Problems = append(r.Problems, problem)
	}
}

// Load parses a properties file as Java does and sets its values in the targets, which are pointers to structs for
// package settings and hold the defaults. A key is set in every target that has it. The last duplicate of a key wins.
// Where Java silently keeps the default because a value cannot be parsed, Load corrects the value (values.go) or keeps
// the default, and warns. Load fails if a critical key has an invalid value or a security setting has a typo
// (security.go). The error names the file, line, key and value of each problem, but no secret; the targets must then
// not be used.
func Load(path string, targets ...any) (Report, error) {
	report, _, err := LoadWithKeys(path, targets...)
	return report, err
}

// LoadWithKeys is Load, and also returns the targets' keys that occur in the file.
func LoadWithKeys(path string, targets ...any) (report Report, keys []string, err error) {
	f, err := read(path, targets)
	if err != nil {
		return Report{}, nil, err
	}
	for _, p := range f.supported {
		keys = append(keys, p.Key)
	}
	report, err = f.apply(path, targets)
	return report, keys, err
}

func (f *file) apply(path string, targets []any) (Report, error) {
	if err := f.checkLineBreaks(path); err != nil {
		return Report{}, err
	}
	report := Report{Unknown: f.unknown(targets), Ignored: f.ignored(targets)}
	report.warn(path, warning{problem: f.encodingWarning})
	var failures []error
	for _, p := range f.unsupported {
		switch text, fatal := unsupportedWarning(p); {
		case fatal:
			failures = append(failures, fmt.Errorf("%s:%d: %s", path, p.Line, text))
		case text != "":
			report.warn(fmt.Sprintf("%s:%d", path, p.Line), warning{problem: text})
		}
	}
	for _, p := range f.supported {
		where := fmt.Sprintf("%s:%d", path, p.Line)
		if n := f.occurrences[p.Key]; n > 1 {
			report.warn(where, warning{fmt.Sprintf("%s occurs %d times", p.Key, n), ", this last one counts"})
		}
		value := f.viper.GetString(p.Key)
		for _, target := range targets {
			if !settings.Has(target, p.Key) {
				continue
			}
			w, err := set(target, p.Key, value, fromFile)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", where, err))
			}
			report.warn(where, w)
		}
	}
	return report, errors.Join(append(failures, f.checkSecurityKeys(path, targets))...)
}

// SetVariable sets a key from an environment variable or a secret file, with the corrections and the warning of Load.
// A value that cannot be corrected is always an error.
func SetVariable(target any, key, value string) (warning string, err error) {
	w, err := set(target, key, compat.Trim(value), fromVariable)
	return w.problem + w.fallback, err
}

// file is a parsed properties file.
type file struct {
	viper       *viper.Viper      // the values of the supported keys
	supported   []compat.Property // the last occurrence of each supported key, in file order
	unsupported []compat.Property // the last occurrence of each unsupported or unknown key
	all         []compat.Property // all properties in the file, including overridden duplicates
	occurrences map[string]int    // how often a key occurs

	encodingWarning string // a warning about the file's encoding, or ""
}

// noDelimiter cannot occur in a key, so that viper does not split tls.server.mode into three levels.
const noDelimiter = "\x00"

// read parses the file with viper, which lowercases all keys. That is harmless: viper sees only supported keys, no two
// of which differ by case alone.
func read(path string, targets []any) (*file, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	f := &file{occurrences: map[string]int{}}
	codecs := viper.NewCodecRegistry()
	if err := codecs.RegisterCodec("properties", codec{f, targets}); err != nil {
		return nil, err
	}
	f.viper = viper.NewWithOptions(viper.KeyDelimiter(noDelimiter), viper.WithCodecRegistry(codecs))
	f.viper.SetConfigType("properties")
	if err := f.viper.ReadConfig(bytes.NewReader(text)); err != nil {
		if parse, ok := errors.AsType[viper.ConfigParseError](err); ok {
			err = fmt.Errorf("%s: %w", path, parse.Unwrap())
		}
		return nil, err
	}
	return f, nil
}

// codec reads properties files for viper, exactly as Java does.
type codec struct {
	file    *file
	targets []any
}

// Decode puts the supported keys into values and records the line numbers of all keys.
func (c codec) Decode(text []byte, values map[string]any) error {
	properties, err := compat.ParseProperties(text)
	if err != nil {
		return err
	}
	c.file.all = properties
	for _, p := range slices.Backward(properties) {
		p.Key = strings.TrimSpace(strings.Map(plain, p.Key)) // Unicode whitespace around a key is never intended
		if c.file.occurrences[p.Key]++; c.file.occurrences[p.Key] > 1 {
			continue
		}
		if slices.ContainsFunc(c.targets, func(target any) bool { return settings.Has(target, p.Key) }) {
			values[p.Key] = p.Value
			c.file.supported = append(c.file.supported, p)
		} else {
			c.file.unsupported = append(c.file.unsupported, p)
		}
	}
	slices.Reverse(c.file.supported)
	slices.Reverse(c.file.unsupported)
	c.file.encodingWarning = encodingWarning(text, c.file.supported)
	return nil
}

// encodingWarning returns a warning about the encoding of text, or "".
func encodingWarning(text []byte, supported []compat.Property) string {
	switch {
	case compat.IsUTF16(text):
		return `the file is encoded as UTF-16 ("Unicode"), which Apache RocketMQ cannot read: save it as UTF-8`
	case utf8.Valid(text):
		return ""
	}
	for _, p := range supported {
		if strings.ContainsFunc(p.Value, func(r rune) bool { return r > unicode.MaxASCII }) {
			return "the file is not encoded as UTF-8, so the non-ASCII characters in " + settings.Show(p.Key, p.Value) + " may be misread: save it as UTF-8"
		}
	}
	return ""
}

// Encode always fails, because viper has lost the case of the keys. Package settings writes the files.
func (codec) Encode(map[string]any) ([]byte, error) {
	return nil, errors.New("properties are not written through viper")
}

func (f *file) ignored(targets []any) []string {
	var keys []string
	known := javakeys.Ignored(targets...)
	for _, p := range f.unsupported {
		if _, ok := slices.BinarySearch(known, p.Key); ok {
			keys = append(keys, p.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (f *file) unknown(targets []any) []UnknownKey {
	var unknown []UnknownKey
	known := javakeys.Ignored(targets...)
	for _, p := range f.unsupported {
		if _, ok := slices.BinarySearch(known, p.Key); ok || p.Key == "" {
			continue // as in Java, a backslash at the end of the file gives an empty key
		}
		u := UnknownKey{Key: splitAgain(p).Key, Line: p.Line}
		for _, target := range targets {
			if u.Nearest == "" {
				u.Nearest = settings.Nearest(target, u.Key)
			}
		}
		if u.Nearest == "" && f.mayBeSecret(p) {
			u.Key = hidden
		}
		unknown = append(unknown, u)
	}
	return unknown
}

// unsupportedWarning returns the warning for an unsupported key that an operator may rely on, or "". If fatal is true,
// the server must not start.
func unsupportedWarning(p compat.Property) (text string, fatal bool) {
	promise, known := javakeys.Promises[p.Key]
	value := intended(p.Value, numberTrailer)
	if !known && settings.Protects(p.Key, value) && slices.Contains(javakeys.Ignored(), p.Key) { // any other key is reported as unknown
		return p.Key + " is a security setting that has no effect in this file", false
	}
	harmless := func(v string) bool { return strings.EqualFold(v, value) }
	if !known || value == "" || slices.ContainsFunc(strings.Fields(promise.Harmless), harmless) {
		return "", false
	}
	return fmt.Sprintf("%s: %s", settings.Show(p.Key, p.Value), promise.Text), promise.Refuse
}
