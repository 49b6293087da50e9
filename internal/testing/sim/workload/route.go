// SPDX-License-Identifier: Apache-2.0

// Cross-cluster replication in both directions, with a producer in each cluster and a group that moves between them.

package workload

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/replicator"
)

const (
	// RemoteBroker is the brokerName of the remote cluster's only Broker.
	RemoteBroker = history.RemoteBroker

	routeWorkload = "route"
	switchTimeout = 10 * time.Second
)

// Routes returns the route to the remote cluster, and the route back.
func Routes(nameServers []string, remoteNameServer string, keys remoting.Credentials) (routes [2]replicator.Config) {
	names, addrs := [2]string{"main", "remote"}, [2]string{strings.Join(nameServers, ";"), remoteNameServer}
	for i := range routes {
		cfg := replicator.DefaultConfig()
		cfg.From, cfg.FromNamesrvAddr, cfg.To, cfg.ToNamesrvAddr = names[i], addrs[i], names[1-i], addrs[1-i]
		cfg.Topics, cfg.Groups, cfg.Start = routeWorkload, routeWorkload, "earliest"
		cfg.FromAccessKey, cfg.FromSecretKey, cfg.ToAccessKey, cfg.ToSecretKey = keys.AccessKey, keys.SecretKey, keys.AccessKey, keys.SecretKey
		routes[i] = cfg
	}
	return routes
}

// region is the workload's part in one cluster.
type region struct {
	*load
	admin   *client
	queues  []history.Queue // not in load.queues, because Drain would take the copies for duplicates
	retries []history.Queue
}

func crossCluster(l *load) {
	main := region{l, l.operator, l.createTopic(l.topic, pick[int32](l.random, 1, 2), l.typed("")), l.createTopic(message.RetryTopic(l.topic), 1, "")}
	regions := [2]region{main, remoteRegion(l)}
	s := history.Subscription{CrossCluster: true, Tag: pick(l.random, "", "", "a")}
	s.Pop = l.consumers.sdk.grpc || (l.consumers.sdk.pops && l.env.History.Mode != history.ActingMaster && l.oneIn(2))
	s.Ordered, s.ByKey = s.Pop && l.oneIn(3), true
	l.subscribe(s) // the route creates the group in the remote cluster
	for _, r := range regions {
		if len(r.queues) == len(r.env.Brokers) {
			for _, broker := range r.env.Brokers {
				r.singleQueue.Store(broker, true)
			}
		}
		r.produce(800*time.Millisecond, func(c *client) {
			m := c.newMessageFor(pick(c.random, r.queues...))
			m.Tag = pick(c.random, "a", "a", "b")
			c.send(m.with(message.PropTags, m.Tag))
		})
	}
	routes := Routes(l.env.NameServers, l.env.RemoteNameServer, l.env.Credentials)
	l.run("operator", func(c *client) {
		for at, switched := 0, false; ; {
			home := regions[at]
			consumer := home.run("consumer", func(c *client) { home.consumeSlowly(c, s) })
			for c.sleep(c.upTo(30*time.Second)) && c.quiet.Load() {
			}
			consumer.shutDown()
			if (switched && c.oneIn(3) && c.failOver(routes[at], routes[1-at])) || c.switchGroup(routes[at]) {
				at, switched = 1-at, true
			}
		}
	})
	l.readBack = func(c *client) { c.readRegions(regions) }
}

func remoteRegion(l *load) region {
	remote := l.as(l.env.Credentials)
	remote.env.NameServers, remote.env.Brokers = []string{l.env.RemoteNameServer}, []string{RemoteBroker}
	remote.env.Proxy, remote.env.Relay = l.env.RemoteProxy, l.env.RemoteProxy
	remote.env.LocalProxies = []Endpoint{{l.env.RemoteProxy, remote.env.Brokers}}
	admin, retries := remote.newClient("remote-admin"), message.RetryTopic(l.topic)
	for _, req := range []*protocol.Command{topicRequest(probeTopic, 1, ""), topicRequest(l.topic, 1, l.typed("")), topicRequest(retries, 1, "")} {
		if l.err == nil {
			l.err = admin.retry(func() response {
				admin.refreshCluster()
				return admin.call(admin.master(RemoteBroker), req)
			}).err()
		}
	}
	return region{remote, admin, []history.Queue{{Broker: RemoteBroker, Topic: l.topic}}, []history.Queue{{Broker: RemoteBroker, Topic: retries}}}
}

// consumeSlowly leaves the group with a backlog, unacknowledged messages and retries when it moves.
func (r region) consumeSlowly(c *client, s history.Subscription) {
	pause := c.upTo(time.Second, 5*time.Second)
	switch {
	case c.sdk.grpc:
		receiver{group: r.topic, tag: s.Tag, push: c.oneIn(2), unreliable: true}.run(c)
	case s.Pop:
		for _, broker := range r.env.Brokers {
			go c.repeat(min(pause, time.Second), func() { c.popSlowly(broker, s) })
		}
	default:
		p, queues := &puller{group: r.topic, tag: s.Tag}, slices.Concat(r.queues, r.retries)
		if c.oneIn(3) { // a pending retry holds the offset back, and so hides one that is too high
			p.sendBack = sendBackTwice
		}
		p.register(c, queues)
		for _, q := range queues {
			go func() {
				for cur := p.cursor(q); c.alive(); cur.pull(c, c.sdk.suspend) {
					if cur.commit(c); c.misbehaves(2) {
						c.sleep(pause)
					}
				}
			}()
		}
	}
}

func (c *client) popSlowly(broker string, s history.Subscription) {
	all, _ := c.pop(broker, protocol.PopHeader{ConsumerGroup: c.topic, Order: &s.Ordered, PollMs: popSuspend.Milliseconds(), InvisibleMs: 15000,
		ExpressionType: "TAG", Expression: s.Tag})
	if s.Ordered {
		c.processInOrder(all)
		return
	}
	for _, p := range all {
		go c.processUnordered(p)
	}
}

// sendBackTwice keeps messages out of the dead-letter queue, which stays in its cluster.
func sendBackTwice(c *client, op history.Op, m *message.Message) bool {
	return m.ReconsumeTimes < 2 && c.oneIn(2) && sendBack(c, op, m)
}

// switchGroup does what rocketd route switch does, and reports whether it has succeeded.
func (c *client) switchGroup(cfg replicator.Config) bool {
	return c.runRouteTool(history.SwitchGroup, cfg, func(ctx context.Context, tool *replicator.Route) error {
		_, err := tool.Switch(ctx, c.topic, switchTimeout)
		return err
	})
}

// failOver reports whether the group can continue at the offsets that the route has set, as after the loss of its cluster. The
// manual promises that if rocketd route status shows no error or warning.
func (c *client) failOver(out, back replicator.Config) bool {
	healthy := c.runRouteTool(history.FailOverGroup, out, func(ctx context.Context, tool *replicator.Route) error {
		status, err := tool.Status(ctx)
		if err == nil && len(status.Errors)+len(status.Warnings) > 0 {
			err = errors.New(strings.Join(slices.Concat(status.Errors, status.Warnings), "; "))
		}
		return err
	})
	if healthy {
		c.runRouteTool(history.FollowGroup, back, func(ctx context.Context, tool *replicator.Route) error {
			_, err := tool.Follow(ctx, c.topic)
			return err
		})
	}
	return healthy
}

func (c *client) runRouteTool(kind history.Kind, cfg replicator.Config, command func(context.Context, *replicator.Route) error) bool {
	end := c.begin(&history.Op{Kind: kind, Subject: c.topic, Value: "to " + cfg.To})
	tool, err := replicator.New(cfg, replicator.Deps{Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Dial: c.env.Dial(c.name)})
	must(err)
	defer tool.Close()
	ctx, cancel := context.WithTimeout(c.ctx, 3*switchTimeout)
	defer cancel()
	if err := command(ctx, tool); err != nil {
		end(failure(noResponse, err.Error()))
		return false
	}
	end(response{Command: &protocol.Command{}})
	c.env.History.Notef("%s %s to %s", kind, c.topic, cfg.To)
	return true
}

// readRegions waits until each original has a copy, and records the messages of both clusters.
func (c *client) readRegions(regions [2]region) {
	for start := time.Now(); ; c.sleep(10 * time.Second) {
		found, copied := slices.Concat(regions[0].read(), regions[1].read()), map[string]bool{}
		for _, op := range found {
			copied[op.Subject] = copied[op.Subject] || op.Kind == history.Replicated
		}
		if time.Since(start) > giveUpAfter || !slices.ContainsFunc(found, func(op history.Op) bool { return !copied[op.Subject] }) {
			for _, op := range found {
				c.record(op)
			}
			return
		}
	}
}

func (r region) read() (found []history.Op) {
	for _, q := range r.queues {
		r.admin.scanWith(q, func(op history.Op, m *message.Message, _ response) {
			if _, isCopy := message.Property(m.Properties, "ROUTE_FROM"); isCopy {
				op.Kind, op.Due = history.Replicated, time.UnixMilli(m.StoreTimestampMs)
			}
			found = append(found, op)
		})
	}
	return found
}
