// SPDX-License-Identifier: Apache-2.0

// security.go: detects typos in security-related configuration keys. Such a typo must prevent startup, because the
// server would otherwise run unprotected. It also keeps secrets out of error messages about malformed lines.

package settings

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// securityKeys are the keys whose absence makes a server less secure.
var securityKeys = []string{
	"authenticationEnabled", "authorizationEnabled", "aclEnable", "enableACL", "namesrvAuthenticationEnabled",
	"tls.server.mode", "tls.server.authClient", "tls.server.need.client.auth", "tls.server.trustCertPath",
	"tls.client.authServer", "tls.client.trustCertPath", "tls.test.mode.enable", "tls.config.file",
	"innerLinkMode", "httpsOnly", "metricsCredentials", "consoleUsersFile", "bindAddress", "brokerConfigPath", "trustedNetworks",
}

// securityOptions refine what securityKeys enable. A typo in one of them is only a warning.
var securityOptions = []string{
	"initAuthenticationUser", "innerClientAuthenticationCredentials", "aclPlainFile", "configBlackList", "proxyProtocolTrustedAddresses",
	"authenticationProvider", "authenticationMetadataProvider", "authenticationStrategy",
	"authorizationProvider", "authorizationMetadataProvider", "authorizationStrategy",
	"tls.enable", "useTLS", "tls.protocols", "tls.ciphers", "tls.server.certPath", "tls.client.certPath",
	"consoleBodies", "enableAllTopicList", "enableTopicList",
}

// safeIfFalse are the security keys and options that protect a server when they are false.
var safeIfFalse = []string{"tls.test.mode.enable", "consoleBodies", "enableAllTopicList", "enableTopicList"}

// SecurityKeys returns the keys that a server must not ignore silently.
func SecurityKeys() []string { return slices.Concat(securityKeys, securityOptions) }

// Protects reports whether key=value requests a protection, so that a server that ignores it must warn.
func Protects(key, value string) bool {
	builtinClass := strings.HasPrefix(value, "org.apache.rocketmq.")
	return value != "" && !builtinClass && slices.Contains(SecurityKeys(), key) && MeansOff(value) == slices.Contains(safeIfFalse, key)
}

// archiveKeys are checked for typos like securityKeys, because a Broker without them deletes messages.
var archiveKeys = []string{"archiveUrl", "archiveReservedTime", "archiveUnconsumedTime"}

// durabilityKeys are checked likewise. Misspellings of older keys of this kind only warn, as in earlier releases.
var durabilityKeys = []string{"strictConfirmOffset"}

// IsSecuritySwitch reports whether key is a boolean of cfg that enables a security feature, or is one of durabilityKeys.
func IsSecuritySwitch(cfg any, key string) bool {
	return Type(cfg, key) == "bool" && key != "tls.test.mode.enable" && slices.Contains(slices.Concat(securityKeys, durabilityKeys), key)
}

// MeansOff reports whether value is a common spelling of false.
func MeansOff(value string) bool {
	return slices.Contains([]string{"false", "no", "n", "off", "0", "disable", "disabled"}, strings.ToLower(value))
}

// MissedSecurityKey returns the security key of cfg that an ignored key=value pair was probably meant to set, or "". It
// also returns "" if cfg, which must be fully loaded, already has the intended setting.
func MissedSecurityKey(cfg any, key, value string) string {
	meant := similarSecurityKey(cfg, key)
	current, _ := Get(cfg, meant)
	switch {
	case meant == "" || strings.EqualFold(current, value):
		return ""
	case !IsSecuritySwitch(cfg, meant):
		return meant
	case current == "true" || MeansOff(value):
		return ""
	}
	// A misspelled ACL 1.0 key is harmless if authenticationEnabled (ACL 2.0) is on.
	if users, _ := Get(cfg, "authenticationEnabled"); users == "true" && stem(meant) == "acl" {
		return ""
	}
	return meant
}

// similarSecurityKey returns the security key that key resembles, or "". It is strict, because a match prevents
// startup.
func similarSecurityKey(cfg any, key string) string {
	const typos, shortKey = 2, 10
	written := stem(key)
	if written == "auth" {
		written = "authentication"
	}
	best, least := "", typos+1
	for _, candidate := range slices.Concat(securityKeys, archiveKeys, durabilityKeys) {
		d := distance(written, stem(candidate), least)
		if len(stem(candidate)) < shortKey && d > 0 {
			d = 2 * distance(letters(key), letters(candidate), least) // allow only one typo in a short key
		}
		if d < least && Has(cfg, candidate) {
			best, least = candidate, d
		}
	}
	return best
}

var (
	notLetter  = regexp.MustCompile(`[^a-z0-9]`)
	enableWord = regexp.MustCompile(`enabled?`)
)

func letters(key string) string { return notLetter.ReplaceAllString(strings.ToLower(key), "") }

// stem normalizes a key, so that aclEnable, enableAcl and ACL_ENABLED are equal.
func stem(key string) string { return enableWord.ReplaceAllString(letters(key), "") }

// SecurityTypo returns the startup error for key, which is a misspelling of the security key meant.
func SecurityTypo(key, meant string) error {
	kind := "security"
	isMeant := func(name string) bool { return strings.HasSuffix(letters(meant), letters(name)) } // meant may be a variable's name
	if slices.ContainsFunc(archiveKeys, isMeant) {
		kind = "archive"
	} else if slices.ContainsFunc(durabilityKeys, isMeant) {
		kind = "durability"
	}
	return fmt.Errorf("unknown key %s, did you mean %s? The server does not start with a misspelled %s setting", key, meant, kind)
}

var securityAssignment = regexp.MustCompile(`(` + strings.ReplaceAll(strings.Join(securityKeys, "|"), ".", `\.`) +
	`|initAuthenticationUser|innerClientAuthenticationCredentials|keyPassword|SecretKey)\s*=`)

// SwallowedSecurityKey returns the security or secret key that is assigned inside value, or "". That happens when a
// line break is missing, or the previous line ends with a backslash.
func SwallowedSecurityKey(value string) string {
	if match := securityAssignment.FindStringSubmatch(value); match != nil {
		return match[1]
	}
	return ""
}

// secretAssignment matches a secret that has accidentally become part of another key's value.
var secretAssignment = regexp.MustCompile(`(?is)((?:` + strings.Join(secretWords, "|") + `)\w*\s*=).*`)
