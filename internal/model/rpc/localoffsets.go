// SPDX-License-Identifier: Apache-2.0

// localoffsets.go: a field of GET_TOPIC_STATS_INFO that only rocketd reads.

package rpc

// ExtLocalOffsets requests the min offsets of the commit log, without the archive. A new slave needs them to find the queues
// that it cannot build from the records that it replicates.
const ExtLocalOffsets = "localOffsets"
