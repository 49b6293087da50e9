// SPDX-License-Identifier: Apache-2.0

// spread.go: tells ordered pops whether a topic with one queue here has more elsewhere.

package ordering

// SpansBrokers reports whether a topic's placement has queues on several Brokers.
func (s *Service) SpansBrokers(name string) bool { return len(s.stateOf(name).Placement.Queues) > 1 }
