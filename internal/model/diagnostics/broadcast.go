// SPDX-License-Identifier: Apache-2.0

// broadcast.go: the gRPC clients of groups with consume.mode=broadcast, in a Broker's report.

package diagnostics

// BroadcastClient is the progress of one client in one topic.
type BroadcastClient struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	ClientID  string `json:"clientId"`
	Connected bool   `json:"connected"`
	Lag       int64  `json:"lag"`      // the messages that it has not acknowledged, including unread ones that its filter will reject
	Unacked   int64  `json:"unacked"`  // the part of Lag that was delivered
	OldestMs  int64  `json:"oldestMs"` // the age of the oldest message in Lag
}
