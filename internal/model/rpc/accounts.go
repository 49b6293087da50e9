// SPDX-License-Identifier: Apache-2.0

// accounts.go: the extension with which a replica learns that its peer has deleted a user.

package rpc

// ExtUserDeleted marks an AUTH_LIST_USER whose response body is not the list, but whether the Broker has ever deleted a
// user, as a JSON boolean. Java ignores the field.
const ExtUserDeleted = "rocketdUserDeleted"
