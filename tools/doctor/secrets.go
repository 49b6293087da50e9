// SPDX-License-Identifier: Apache-2.0

// secrets.go: keeps secrets in configuration and logs out of console pages and support bundles.

package doctor

import "rocketd/internal/base/settings"

// MayHaveSecret reports whether a log line or a key=value pair may contain a secret. The key alone is not enough:
// Java's socksProxyConfig is JSON with a password, and a URL can contain one.
func MayHaveSecret(line string) bool {
	return settings.Secret(line) || settings.HasURLSecret(line)
}

// Mask replaces the values that may contain a secret with asterisks.
func Mask[V ~string](config map[string]V) {
	for key, value := range config {
		if MayHaveSecret(key + "=" + string(value)) {
			config[key] = "******"
		}
	}
}
