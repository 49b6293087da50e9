// SPDX-License-Identifier: Apache-2.0

// inneruser.go: protects the user of innerClientAuthenticationCredentials. The Broker applies the rule to admin
// requests, and the console to its previews, whose changes may also go to Java Brokers.

package auth

import (
	"strings"

	"rocketd/protocol"
	"rocketd/remoting"
)

// LocksOutInnerUser reports whether a change of the named user would take the Super permissions from a server that signs with
// internal, which may be nil. update is nil for a deletion.
func LocksOutInnerUser(internal remoting.Signer, name string, update *protocol.UserInfo) bool {
	keys, ok := internal.(remoting.Credentials)
	if !ok || keys.AccessKey != name {
		return false
	}
	if update == nil || strings.EqualFold(update.UserStatus, "disable") || strings.EqualFold(update.UserType, "Normal") {
		return true
	}
	return strings.TrimSpace(update.Password) != "" && update.Password != protocol.HiddenPassword && update.Password != keys.SecretKey
}
