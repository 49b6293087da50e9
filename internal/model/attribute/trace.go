// SPDX-License-Identifier: Apache-2.0

// trace.go: a topic's opt-out from message traces. Java has only the Broker's key traceOn.

package attribute

// IsTraced reports whether the messages of a topic with these attributes may be traced.
func IsTraced(topic map[string]string) bool { return topic[Trace] != "false" }
