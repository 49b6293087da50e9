// SPDX-License-Identifier: Apache-2.0

// broadcast.go: counts the messages that broadcasting consumers have pulled but not finished. They commit no offsets, and
// discard their buffer when a queue leaves the route. The query is GET_CONSUMER_RUNNING_INFO(307): the C++ client lacks
// GET_CONSUMER_STATUS_FROM_CLIENT(221), and after a rewind the stored offset alone is too high.

package drain

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/errgroup"

	"rocketd/broker/internal/clients"
	"rocketd/compat/fastjson"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	// queryTimeout limits all queries of one report together. Tools give up after 3 s.
	queryTimeout         = 2 * time.Second
	maxConcurrentQueries = 64
	maxRunningInfoBytes  = 4 << 20
)

// pulledQueue is a queue that a broadcasting group has pulled to its end.
type pulledQueue struct {
	protocol.MessageQueue
	shown      string // the topic in the report
	first, end int64
}

// runningInfo is a part of Java's ConsumerRunningInfo.
type runningInfo struct {
	SubscriptionSet []subscription                         `json:"subscriptionSet"`
	MQTable         map[protocol.MessageQueue]processQueue `json:"mqTable"`
}

type subscription struct {
	Topic string `json:"topic"`
}

type processQueue struct {
	CommitOffset        int64 `json:"commitOffset"`
	CachedMsgCount      int64 `json:"cachedMsgCount"`
	TransactionMsgCount int64 `json:"transactionMsgCount"` // the messages in an orderly listener
}

type member struct{ group, clientID string }

// backlog is the result of the query of one connection.
type backlog struct {
	member
	unfinished map[pulledQueue]int64
	responded  bool
}

// lastBacklogs has the members that last reported unfinished messages, so that a drain also waits while they restart.
type lastBacklogs struct {
	mu      sync.Mutex
	members map[member]backlog
}

func (l *lastBacklogs) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members = nil
}

// merge records the responses in current, and returns it with the remembered backlogs.
func (l *lastBacklogs) merge(current []backlog) []backlog {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.members == nil {
		l.members = map[member]backlog{}
	}
	for _, b := range current {
		if len(b.unfinished) == 0 {
			delete(l.members, b.member)
		} else if b.responded && len(l.members) < maxEntries {
			l.members[b.member] = b
		}
	}
	for _, b := range l.members {
		current = append(current, b)
	}
	return current
}

// isReadable is false for a queue that clients no longer list, because readQueueNums was reduced.
func (c *count) isReadable(name string, queueID int32) bool {
	topic, ok := c.Topics.Get(name)
	return ok && queueID < topic.ReadQueueNums
}

// broadcasters counts the unfinished messages of each group's slowest member.
func (c *count) broadcasters(ctx context.Context) {
	slowest := map[diagnostics.Remaining]int64{}
	for _, b := range c.backlogs.merge(c.queryMembers(ctx)) {
		sums := map[string]int64{}
		for q, n := range b.unfinished {
			if slices.Contains(c.groupsOf[q.Topic], b.group) { // otherwise the topic or the group has been deleted
				sums[q.shown] += n
				key := diagnostics.Remaining{Topic: q.shown, Group: b.group}
				slowest[key] = max(slowest[key], sums[q.shown])
			}
		}
	}
	for key, n := range slowest {
		c.add(diagnostics.KindUnconsumed, key.Topic, key.Group, n)
	}
}

func (c *count) queryMembers(ctx context.Context) (backlogs []backlog) {
	ctx, cancel := clockwork.WithTimeout(ctx, c.Clock, queryTimeout)
	defer cancel()
	var mu sync.Mutex
	var queries errgroup.Group
	queries.SetLimit(maxConcurrentQueries)
	for group, queues := range c.pulled {
		members, connected := c.Consumers.Group(group)
		if !connected {
			continue
		}
		for _, client := range members.Channels() {
			queries.Go(func() error {
				b := queryMember(ctx, group, client, queues)
				mu.Lock()
				defer mu.Unlock()
				backlogs = append(backlogs, b)
				return nil
			})
		}
	}
	_ = queries.Wait() // no query returns an error
	return backlogs
}

// queryMember counts all messages as unfinished if the client does not respond, or has not started to read a queue.
func queryMember(ctx context.Context, group string, client clients.Client, queues []pulledQueue) backlog {
	header := &protocol.ConsumerRunningInfoHeader{ConsumerGroup: group, ClientID: client.ClientID}
	resp, err := rpc.Check(client.Peer.Call(ctx, protocol.NewRequest(protocol.GetConsumerRunningInfo, header)))
	var info runningInfo
	b := backlog{member: member{group, client.ClientID}, unfinished: map[pulledQueue]int64{}}
	b.responded = err == nil && len(resp.Body) <= maxRunningInfoBytes && fastjson.Unmarshal(resp.Body, &info) == nil
	for _, q := range queues {
		held, reads := info.MQTable[q.MessageQueue]
		if !reads && len(info.SubscriptionSet) > 0 && !slices.Contains(info.SubscriptionSet, subscription{q.Topic}) {
			continue
		}
		if n := max(q.end-max(held.CommitOffset, q.first), held.CachedMsgCount+held.TransactionMsgCount); n > 0 {
			b.unfinished[q] = n
		}
	}
	return b
}
