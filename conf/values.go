// SPDX-License-Identifier: Apache-2.0

// values.go: corrects common mistakes in values that Java would ignore or misread: trailing comments, quotes, percent
// signs, and pasted Unicode whitespace.

package conf

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"rocketd/compat"
	"rocketd/internal/base/settings"
)

// critical matches the keys whose default could lose messages or give the Broker a wrong identity, so an invalid value
// fails the start. Other keys keep their default, as in Java, with a warning.
var critical = regexp.MustCompile(`^(brokerId|brokerRole|listenPort|fileReservedTime|messageDelayLevel)$|^(flush|disk|delete|mappedFileSize|archive)`)

// verbatim matches the keys whose values are not corrected: Apache RocketMQ created directories and clusters with
// exactly those names, and they stay in use after a migration to rocketd.
var verbatim = regexp.MustCompile(`Path|^rocketmqHome$|Name$|^regionId$`)

// unroutable lists the characters that a Broker or cluster name cannot contain, because they break topic routes.
const unroutable = "\"'\\{},;\t"

// origin is where a value was written.
type origin int

const (
	fromFile origin = iota
	fromVariable
)

// set sets key in target, correcting the value if needed. The warning, if any, names the key, the value and how the
// value was interpreted.
func set(target any, key, value string, from origin) (warning, error) {
	kept, _ := settings.Get(target, key)
	if settings.Type(target, key) == "string" {
		return setText(target, key, value, from)
	}
	err := settings.Set(target, key, value)
	if err == nil {
		return warning{}, nil
	}
	meant := intended(value, numberTrailer)
	for _, guess := range []string{meant, strings.TrimSpace(strings.TrimSuffix(meant, "%")), strings.ToUpper(meant), asPercent(key, meant)} {
		if settings.Set(target, key, guess) == nil {
			read, _ := settings.Get(target, key)
			outcome := ": taken as " + settings.Hide(key, read)
			if read == "true" {
				outcome += ", but Apache RocketMQ reads it as false"
			}
			return warning{settings.Show(key, value), outcome}, nil
		}
	}
	var odd *settings.Warning
	switch {
	case from == fromVariable && errors.As(err, &odd):
		return warning{}, errors.New(odd.Problem())
	case from == fromVariable:
	case settings.IsSecuritySwitch(target, key) && !settings.MeansOff(meant):
		return warning{}, fmt.Errorf("%s: must be true or false", settings.Show(key, value))
	case errors.As(err, &odd): // an invalid boolean, which Java reads as false
		return warning{odd.Problem(), ", " + odd.Fallback}, nil
	case !critical.MatchString(key):
		return warning{err.Error(), ", " + settings.Hide(key, kept) + " stays in force"}, nil
	}
	return warning{}, err
}

// asPercent converts a disk ratio such as 0.85, the form of Java's system properties, to 85. Other values stay as they are.
func asPercent(key, value string) string {
	ratio, err := strconv.ParseFloat(value, 64)
	if err == nil && ratio > 0 && ratio < 1 && strings.HasPrefix(key, "disk") && strings.HasSuffix(key, "Ratio") {
		return strconv.Itoa(int(math.Round(ratio * 100)))
	}
	return value
}

func setText(target any, key, value string, from origin) (w warning, err error) {
	switch {
	case strings.HasSuffix(key, "Password"): // a password may contain any character
	case strings.Contains(value, "${"):
		w.problem = settings.Show(key, value) + ": ${…} is a part of the value, as with Java: variables are not expanded"
	case pathKey.MatchString(key):
		value, w = correctPath(key, value, from)
	default:
		value, w = correctText(key, value, from)
	}
	return w, settings.Set(target, key, value)
}

// correctPath returns the value to use for a key that matches pathKey.
func correctPath(key, value string, from origin) (string, warning) {
	shown, meant := settings.Show(key, value), intended(value, textTrailer)
	isClean := meant == compat.Trim(value)
	switch {
	case !isClean && from == fromFile && !verbatim.MatchString(key):
		// These paths get the corrections of any other text first, so that an S3 prefix or a file keeps its name.
		if hasShellSyntax(meant) {
			return readPaths(key, meant)
		}
		return meant, warning{shown, ": taken as " + settings.Hide(key, meant)}
	case samplePath.MatchString(compat.Trim(value)):
		return readSamplePath(key, compat.Trim(value))
	case hasShellSyntax(value):
		return readPaths(key, compat.Trim(value))
	case isClean && startsWithVariable.MatchString(meant):
		return value, warning{problem: shown + ": variables are not expanded, as with Java, so the path starts at the working directory; write an absolute path"}
	case from == fromFile && driveWithoutSeparator.MatchString(value):
		return value, warning{problem: settings.Show(key, meant) + ": a single backslash starts an escape sequence, as with Java; write the path with /"}
	}
	return correctText(key, value, from)
}

// correctText returns the value to use for a text that may have quotes, a trailing comment or a line break.
func correctText(key, value string, from origin) (_ string, w warning) {
	shown, meant := settings.Show(key, value), intended(value, textTrailer)
	switch {
	case isAccount(key) && passwordWithLineBreak.MatchString(value):
		value, _ = readSecret(key, value)
		w.problem = key + ": the password ends with a line break, which is a part of it; was its file written with echo?"
	case meant == compat.Trim(value):
	case settings.Secret(key):
		value, w.problem = readSecret(key, value)
	case meant != strings.TrimSpace(value) && verbatim.MatchString(key) && (strings.Contains(value, "/") || !strings.ContainsAny(value, unroutable)):
		w.problem = shown + ": all of this is the value, as with Java; write only " + settings.Hide(key, meant) + " if that is meant"
	case from == fromVariable && !isQuoted(value): // a variable has no comments, and may name stored data, such as an S3 prefix
		w.problem = shown + ": all of this is the value; write only " + settings.Hide(key, meant) + " if that is meant"
	default:
		value, w = meant, warning{shown, ": taken as " + settings.Hide(key, meant)}
	}
	return value, w
}

// These patterns match a trailing comment or stray characters after a string value, and after a number or a boolean.
var (
	textTrailer   = regexp.MustCompile(`(^|\s)(#|//|<!--).*$`)
	numberTrailer = regexp.MustCompile(`(#|//|<!--|--|;).*$|,\s*$`)
)

// quotes are the quotation marks of keyboards and word processors.
const quotes = "\"'`“”„‘’«»"

// intended strips Unicode whitespace, a trailing comment and surrounding quotes from value, and converts full-width
// characters to ASCII.
func intended(value string, trailer *regexp.Regexp) string {
	value = strings.TrimSpace(trailer.ReplaceAllString(strings.Map(plain, value), ""))
	return strings.TrimSpace(strings.Trim(value, quotes))
}

// plain maps full-width characters and Unicode whitespace to ASCII, and drops invisible characters.
func plain(r rune) rune {
	const wide = '！' - '!'
	switch {
	case r >= '！' && r <= '～':
		return r - wide
	case unicode.Is(unicode.Cf, r): // such as a byte-order mark or a text direction mark
		return -1
	case unicode.IsSpace(r):
		return ' '
	}
	return r
}
