// SPDX-License-Identifier: Apache-2.0

// overlap.go: sends the Broker requests for several messages concurrently. Each waits for an fsync, which they then share.

package proxy

import (
	"fmt"
	"runtime/debug"

	"golang.org/x/sync/errgroup"

	"rocketd/internal/model/hold"
)

// maxOverlap limits the concurrent Broker requests of one call or client.
const maxOverlap = 128

// overlap groups the indexes 0 to n-1 by their key, and calls do for all groups concurrently. An index without a key is a group
// of its own. A panic reaches the caller.
func overlap(n int, key func(i int) string, do func(group []int)) {
	var groups [][]int
	byKey := map[string]int{}
	for i := range n {
		k := key(i)
		at, known := byKey[k]
		if !known || k == "" {
			at, groups = len(groups), append(groups, nil)
			byKey[k] = at
		}
		groups[at] = append(groups[at], i)
	}
	if len(groups) == 1 {
		do(groups[0])
		return
	}
	var running errgroup.Group
	running.SetLimit(maxOverlap)
	for _, group := range groups {
		running.Go(func() (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = fmt.Errorf("%v\n%s", p, debug.Stack())
				}
			}()
			do(group)
			return nil
		})
	}
	if err := running.Wait(); err != nil {
		panic(err)
	}
}

// forPopped calls do for n popped messages concurrently, except that those of ordered pops keep their order.
func forPopped(n int, ordered func(i int) bool, do func(i int)) {
	key := func(i int) string {
		if ordered(i) {
			return "ordered"
		}
		return ""
	}
	overlap(n, key, func(group []int) {
		for _, i := range group {
			do(i)
		}
	})
}

func forDeliveries(messages []delivery, do func(m *delivery)) {
	forPopped(len(messages), func(i int) bool { return messages[i].receipt.isOrdered() }, func(i int) { do(&messages[i]) })
}

func (r *receipt) isOrdered() bool { return hold.IsOrdered(r.ReviveQueue) }
