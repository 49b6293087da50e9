// SPDX-License-Identifier: Apache-2.0

package attribute

// OrderBy is the group attribute that says what an ordered pop locks: a message group, which is the default, or the queue.
const (
	OrderBy      = "order.by"
	OrderByKey   = "key"
	OrderByQueue = "queue"
)
