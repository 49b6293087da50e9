// SPDX-License-Identifier: Apache-2.0

// What the workloads share: their topics, groups, processes and random choices.

package workload

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/remoting"
)

// manyRetries keeps messages out of the dead-letter queue.
const manyRetries = 1000

// load is one running workload. Its topic, and usually its group, have its name.
type load struct {
	*Clients
	*random
	env       Env // a copy, in which the workload may name other servers
	topic     string
	producers profile
	consumers profile
	queues    []history.Queue // which Drain reads back
	readBack  func(*client)   // reads other state back, if not nil
	afterIdle func()          // runs once when retention has deleted the commit log, if not nil
	processes []*process
	idleUntil atomic.Int64
	err       error // the first failure of the setup

	// singleQueue has the names of the Brokers on which the topic has had one write queue. None is removed, because a failover
	// can undo a later change.
	singleQueue sync.Map
}

func (c *Clients) newLoad(name string) *load {
	l := &load{Clients: c, env: c.env, topic: name, random: &random{source: c.env.Rand("workload/" + name)}}
	l.producers, l.consumers = c.env.Choices[name].profiles(name)
	return l
}

// setUp sends an admin request to every master, until it succeeds or gets one of the expected codes.
func (l *load) setUp(req *protocol.Command, expected ...int32) {
	for _, broker := range l.env.Brokers {
		if l.err == nil {
			l.err = l.operator.retry(func() response {
				r := l.operator.call(l.Master(broker), req)
				if slices.Contains(expected, r.Code) {
					r.Code = protocol.Success
				}
				return r
			}).err()
		}
	}
}

// createTopic creates a topic in every replica group, and returns its queues.
func (l *load) createTopic(name string, perBroker int32, attributes string) (queues []history.Queue) {
	l.setUp(topicRequest(name, perBroker, attributes))
	for _, broker := range l.env.Brokers {
		for id := range perBroker {
			queues = append(queues, history.Queue{Broker: broker, Topic: name, ID: id})
		}
	}
	return queues
}

// useTopic creates the workload's own topic.
func (l *load) useTopic(perBroker int32, attributes string) {
	l.queues = l.createTopic(l.topic, perBroker, l.typed(attributes))
}

// subscribe creates a group that must process the messages of the workload's topic.
func (l *load) subscribe(s history.Subscription) {
	s.Topic, s.Group = l.topic, cmp.Or(s.Group, l.topic)
	if l.consumers.sdk.grpc {
		s.Pop = true
		l.createGRPCGroup(s, manyRetries)
	} else {
		l.setUp(groupRequest(s.Group, manyRetries, nil))
	}
	l.env.History.Subscribe(s)
}

// process is a client that can crash. What its function has captured survives, like an application's database.
type process struct {
	running atomic.Pointer[client]
	start   func()
}

// spawn starts a client that can crash.
func (l *load) spawn(role string, run func(*client)) {
	p := &process{}
	p.start = func() { p.running.Store(l.run(role, run)) }
	l.processes = append(l.processes, p)
	p.start()
}

// run starts a client as soon as all workloads are set up.
func (l *load) run(role string, run func(*client)) *client {
	c := l.newClient(role)
	go func() {
		<-l.started
		if c.sdk.grpc {
			c.connectGRPC()
		} else {
			c.followRoute()
		}
		run(c)
	}()
	return c
}

// redeploy starts a client that shuts down and starts again from time to time.
func (l *load) redeploy(role string, run func(*client)) {
	go func() {
		<-l.started
		for {
			c := l.run(role, run)
			for c.sleep(c.upTo(2*time.Minute)) && c.quiet.Load() {
			}
			c.shutDown()
			time.Sleep(l.upTo(5 * time.Second))
		}
	}()
}

// as returns a copy of the workload with other credentials. Its processes do not crash.
func (l *load) as(credentials remoting.Credentials) *load {
	other := &load{Clients: l.Clients, random: l.random, env: l.env, topic: l.topic, queues: l.queues, producers: l.producers, consumers: l.consumers}
	other.env.Credentials = credentials
	return other
}

// produce starts a producer that begins a step at random intervals around mean, whether or not the last one has ended.
func (l *load) produce(mean time.Duration, step func(*client)) {
	l.spawn("producer", func(c *client) { c.produce(mean, step) })
}

func (c *client) produce(mean time.Duration, step func(*client)) {
	if c.sdk.grpc {
		c.startGRPCProducer()
	} else {
		c.keepRegistered(protocol.Heartbeat{ProducerDataSet: []protocol.ProducerData{{GroupName: c.topic}}})
	}
	if c.producers.sdk.grpc || c.consumers.sdk.grpc {
		mean *= 2 // a message costs about twice the CPU time with gRPC and POP
	}
	// A third of the steps overlap with the previous one, so that fsyncs and replication cover several messages.
	for c.sleep(c.upTo(10*time.Millisecond, 3*mean, 3*mean)) {
		go c.step(step)
	}
}

// rounds starts a client that runs one step after the other, and does not crash. Like an admin tool, it finds the
// masters even if its topic does not exist.
func (l *load) rounds(step func(*client)) {
	c := l.newClient("client")
	c.route = l.operator.route
	go func() {
		<-l.started
		for c.sleep(c.upTo(2 * time.Second)) {
			c.step(step)
		}
	}()
}

// step runs f unless the workload is paused.
func (c *client) step(f func(*client)) {
	c.busy.Add(1)
	defer c.busy.Add(-1)
	if !c.quiet.Load() && c.env.History.Now() >= time.Duration(c.idleUntil.Load()) {
		f(c)
	}
}

// misbehaves reports, once in n times, that a consumer fails or is slow. Consumers that catch up never are.
func (c *client) misbehaves(n int) bool { return c.oneIn(n) && !c.quiet.Load() }

// random is a random stream for several goroutines.
type random struct {
	mu     sync.Mutex
	source *rand.Rand
}

func (r *random) intN(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.IntN(n)
}

func (r *random) oneIn(n int) bool { return r.intN(n) == 0 }

// upTo returns a positive duration up to one of the limits.
func (r *random) upTo(limits ...time.Duration) time.Duration {
	return time.Duration(1+r.intN(int(pick(r, limits...).Microseconds()))) * time.Microsecond
}

func pick[T any](r *random, choices ...T) T { return choices[r.intN(len(choices))] }
