// SPDX-License-Identifier: Apache-2.0

// security.go: a typo in a properties file must not disable a security feature, or change or print a secret.

package conf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/conf/javakeys"
	"rocketd/internal/base/settings"
)

// hidden is shown in place of an unknown configuration key that may really be part of a secret.
const hidden = "******"

// checkLineBreaks fails if a missing line break has merged a security setting or a secret into the previous value.
func (f *file) checkLineBreaks(path string) error {
	for _, p := range f.all {
		if strings.HasSuffix(p.Key, "Limits") { // rate limit lists contain NAME=RATE pairs, whose names may look like keys
			continue
		}
		if key := settings.SwallowedSecurityKey(textTrailer.ReplaceAllString(p.Value, "")); key != "" {
			return fmt.Errorf("%s:%d: %s is inside the value of another key: a line break is missing, or a line ends with a backslash", path, p.Line, key)
		}
	}
	return nil
}

// checkSecurityKeys fails if an unknown key is a misspelled security key. The targets must already be loaded.
func (f *file) checkSecurityKeys(path string, targets []any) error {
	var failures []error
	javaKeys := javakeys.Ignored(targets...)
	for _, written := range f.unsupported {
		if _, known := slices.BinarySearch(javaKeys, written.Key); known {
			continue
		}
		p := splitAgain(written)
		for _, target := range targets {
			switch meant := settings.MissedSecurityKey(target, p.Key, intended(p.Value, textTrailer)); {
			case meant == "" || f.occurrences[meant] > 0 && !settings.IsSecuritySwitch(target, meant):
			case meant == p.Key:
				failures = append(failures, fmt.Errorf("%s:%d: %s must be followed by an ASCII =", path, p.Line, p.Key))
			default:
				failures = append(failures, fmt.Errorf("%s:%d: %w", path, p.Line, settings.SecurityTypo(p.Key, meant)))
			}
		}
	}
	return errors.Join(failures...)
}

// splitAgain separates key and value of a line with a full-width separator, which the parser has read as one long key.
func splitAgain(p compat.Property) compat.Property {
	if at := strings.IndexAny(p.Key, "=: "); at > 0 {
		p.Key, p.Value = p.Key[:at], strings.TrimLeft(p.Key[at:], "=: ")+p.Value
	}
	return p
}

var keySyntax = regexp.MustCompile(`^[A-Za-z][\w.-]*$`)

// mayBeSecret reports whether an unknown key may really be a secret that was wrapped onto its own line, or that lacks
// its separator.
func (f *file) mayBeSecret(p compat.Property) bool {
	at := slices.IndexFunc(f.all, func(other compat.Property) bool { return other.Line == p.Line })
	if at > 0 && settings.Secret(f.all[at-1].Key) {
		return true
	}
	p = splitAgain(p)
	return !keySyntax.MatchString(p.Key) || p.Value == "" && settings.Secret(p.Key)
}

// readSecret parses a secret value that seems to contain a typo, such as quotes or a trailing comment. It changes no
// character of a usable secret, and removes only quotes around a JSON object and a comment after it. Credentials that
// are valid JSON only after correction are used in the corrected form.
func readSecret(key, value string) (secret, warning string) {
	value = compat.Trim(value)
	if start := strings.IndexByte(value, '{'); start >= 0 && intended(value[:start], textTrailer) == "" {
		for end := start + 1; end <= len(value); end++ {
			if value[end-1] != '}' || intended(value[end:], textTrailer) != "" || fastjson.Unmarshal([]byte(value[start:end]), new(any)) != nil {
				continue
			}
			switch secret = value[start:end]; {
			case isAccount(key) && strings.Map(plain, secret) != secret:
				warning = key + ": full-width and invisible characters are used as written; if the Brokers have stored the ASCII form, write that"
			case secret != value:
				warning = key + ": the text around the JSON object is ignored"
			}
			return secret, warning
		}
	}
	if cleaned := intended(value, textTrailer); isAccount(key) && fastjson.Unmarshal([]byte(cleaned), new(map[string]any)) == nil {
		return cleaned, key + ": the value is not valid JSON as written, so its full-width and invisible characters are replaced, also in the password"
	}
	if !strings.HasSuffix(key, "SecretKey") && (textTrailer.MatchString(value) || strings.Trim(value, quotes) != value) {
		warning = key + ": the value is used exactly as written, including what looks like quotes or a comment"
	}
	return value, warning
}

// passwordWithLineBreak matches an account into which a secret file was inserted as a whole.
var passwordWithLineBreak = regexp.MustCompile(`"(password|secretKey)"\s*:\s*"[^"]*\n"`)

// isAccount reports whether the value of key is a JSON object with a name and a password.
func isAccount(key string) bool {
	return key == "initAuthenticationUser" || strings.HasPrefix(key, "innerClientAuthentication")
}
