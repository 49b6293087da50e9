// SPDX-License-Identifier: Apache-2.0

// fifo.go: which topics carry ordered messages. Java has only message.type=FIFO.

package attribute

// IsFIFO reports whether a consumer group that is created for a topic with these attributes must be ordered.
func IsFIFO(topic map[string]string) bool {
	kind := topic[MessageType]
	return kind == "FIFO" || (kind == Mixed && topic[GroupSeen] == "true")
}

// AwaitsMessageGroup reports whether a topic's first message group makes IsFIFO true.
func AwaitsMessageGroup(topic map[string]string) bool {
	return topic[GroupSeen] == "false" && topic[MessageType] == Mixed
}
