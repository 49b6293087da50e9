// SPDX-License-Identifier: Apache-2.0

// Command, a request or a response of the remoting protocol. Java: RemotingCommand, LanguageCode, SerializeType.

// Package protocol defines RocketMQ's remoting protocol: commands, their frames in both header formats, request and
// response codes, and the headers and JSON bodies of each request. It does no I/O.
package protocol

import (
	"rocketd/compat"
	"rocketd/compat/fastjson"
	"slices"
)

// Language is the sender's programming language. Unknown values are kept, never rejected.
type Language uint8

// Languages, in the order of Java's LanguageCode.
const (
	LangJava Language = iota
	LangCPP
	LangDotNet
	LangPython
	LangDelphi
	LangErlang
	LangRuby
	LangOther
	LangHTTP
	LangGo
	LangPHP
	LangOMS
	LangRust
	LangNodeJS

	// LangUnknown stands for an unknown name; the official Go client uses the same number.
	LangUnknown Language = 127
)

var languageNames = [...]string{
	LangJava: "JAVA", LangCPP: "CPP", LangDotNet: "DOTNET", LangPython: "PYTHON", LangDelphi: "DELPHI",
	LangErlang: "ERLANG", LangRuby: "RUBY", LangOther: "OTHER", LangHTTP: "HTTP", LangGo: "GO", LangPHP: "PHP",
	LangOMS: "OMS", LangRust: "RUST", LangNodeJS: "NODE_JS",
}

// String returns the name used in JSON headers and bodies. An unknown language is OTHER, which Java can parse.
func (l Language) String() string {
	if int(l) < len(languageNames) {
		return languageNames[l]
	}
	return languageNames[LangOther]
}

// ParseLanguage returns the language of that name, or LangUnknown. It accepts the names that Java accepts.
func ParseLanguage(name string) Language {
	if l := fastjson.Ordinal(languageNames[:], name); l >= 0 {
		return Language(l)
	}
	return LangUnknown
}

// MarshalText encodes a language as its name.
func (l Language) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText reads a name and never fails.
func (l *Language) UnmarshalText(text []byte) error {
	*l = ParseLanguage(string(text))
	return nil
}

// SerializeType is the format of a frame's header.
type SerializeType uint8

// The two header formats.
const (
	SerializeJSON SerializeType = iota
	SerializeBinary
)

// String returns the name that a JSON header carries.
func (s SerializeType) String() string {
	if s == SerializeBinary {
		return "ROCKETMQ"
	}
	return "JSON"
}

// Bits of Command.Flag.
const (
	FlagResponse int32 = 1 << 0
	FlagOneway   int32 = 1 << 1
)

// Field is one extension field of a command. Both header formats carry all values as text, including numbers and
// booleans.
type Field struct{ Key, Value string }

// Command is one request or response.
type Command struct {
	Code     int32
	Language Language
	Version  int32
	Opaque   int32
	Flag     int32
	Remark   string // error or status text; empty if absent
	// Fields is nil if the header has no extFields member, and empty but non-nil if that member is empty: Java clients
	// fail on a success response without the member. Keys may be duplicated; the last one wins.
	Fields    []Field
	Body      []byte // the payload; empty if absent
	Serialize SerializeType
}

// IsResponse reports whether the command is a response.
func (c *Command) IsResponse() bool { return c.Flag&FlagResponse != 0 }

// IsOneway reports whether the sender expects no response.
func (c *Command) IsOneway() bool { return c.Flag&FlagOneway != 0 }

// Field returns the value of an extension field.
func (c *Command) Field(key string) (string, bool) {
	for _, v := range slices.Backward(c.Fields) {
		if v.Key == key {
			return v.Value, true
		}
	}
	return "", false
}

// SetField sets an extension field, replacing every earlier value of the key.
func (c *Command) SetField(key, value string) {
	kept := c.Fields[:0]
	for _, f := range c.Fields {
		if f.Key != key {
			kept = append(kept, f)
		}
	}
	c.Fields = append(kept, Field{Key: key, Value: value})
}

// NewRequest returns a request with the language (JAVA) and version that a Java server would send.
func NewRequest[T any](code int32, header *T) *Command {
	c := &Command{Code: code, Language: LangJava, Version: compat.Version}
	if header != nil {
		c.Fields = CodecOf[T]("rmq").Append([]Field{}, header)
	}
	return c
}
