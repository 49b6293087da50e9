// SPDX-License-Identifier: Apache-2.0

// broadcast.go: the group attribute consume.mode. Java has no equivalent.

package attribute

// The attribute, and its values.
const (
	ConsumeMode = "consume.mode"

	Broadcast  = "broadcast"
	Clustering = "clustering"
)

// Broadcasts reports whether each gRPC consumer of a group with these attributes gets every message.
func Broadcasts(attributes map[string]string) bool { return attributes[ConsumeMode] == Broadcast }
