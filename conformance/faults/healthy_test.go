// SPDX-License-Identifier: Apache-2.0

// healthy_test.go: unusual but healthy workloads, which must raise no finding, or only a warning where they
// cannot be told from a fault.

package faults_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/tools/doctor"
)

// observation is how long the doctor runs repeatedly beside each workload.
const observation = 15 * time.Second

// sensitiveThresholds turn the observation into minutes of the default thresholds.
const sensitiveThresholds = "messageAge=5s,stall=2s,failureDuration=4s,timerDelay=10s"

// requireHealthy runs the doctor once. It ignores the topics and groups of other cases, which may be shutting down.
func (s *scene) requireHealthy() diagnosis {
	d := s.diagnose(s.t)
	require.Empty(s.t, slices.DeleteFunc(slices.Clone(d.Findings), func(f finding) bool {
		return (strings.HasSuffix(f.Subject, "x") && f.Subject != s.topic && f.Subject != s.group) || (f.Type == s.warns && f.Severity == warning)
	}))
	return d
}

// requireNoObservation also limits an all-clear. Other cases in a shared cluster can make the check incomplete.
func (s *scene) requireNoObservation() {
	out, _, _ := s.mqadmin("doctor", s.group)
	require.NotContains(s.t, out, "Observations:")
	if strings.HasPrefix(out, "Nothing is wrong") {
		require.LessOrEqual(s.t, len(strings.Fields(out)), 60, out)
	}
}

// consume starts a consumer and waits until it is connected. done reports whether it has consumed that many messages.
func (s *scene) consume(selector consumer.MessageSelector, l listener, options ...consumer.Option) (done func(int64) func() bool) {
	var consumed atomic.Int64
	s.pushConsumer(selector, func(m *primitive.MessageExt) bool {
		ok := l(m)
		if ok {
			consumed.Add(1)
		}
		return ok
	}, options...)
	s.awaitConsumer()
	return func(n int64) func() bool { return func() bool { return consumed.Load() >= n } }
}

// workloads start in a shared cluster, and may replace it with their own.
var workloads = map[string]func(s *scene){
	"a listener has worked on one job for 14 minutes (default thresholds)": func(s *scene) {
		s.alone(defaultThresholds)
		s.create("", "")
		s.commit(0)
		l, working := s.hang()
		s.consume(everything, l)
		s.send(4)
		await(s.t, "the listener", working)
		s.clock.Advance(14 * time.Minute)
		s.warns = "queue-stalled"
		s.awaitFinding("queue-stalled/GROUP", warning)
	},
	"a gRPC consumer works on a long job while its other queues wait": func(s *scene) {
		s.warns = "queue-stalled"
		s.create("-r 4 -w 4", "")
		s.commit(0)
		s.simpleConsumer(1, 10*time.Minute, func(ctx context.Context) bool { <-ctx.Done(); return true })
		s.awaitConsumer()
		s.send(8)
	},
	"a group without consumers has been idle for a day (default thresholds)": func(s *scene) {
		s.alone(defaultThresholds, "timerWheelEnable=false")
		s.create("", "")
		s.send(4)
		s.commit(4)
		s.clock.Advance(24 * time.Hour)
	},
	"a consumer waits on an empty topic": func(s *scene) {
		s.create("", "")
		s.consume(everything, succeed)
	},
	"a topic has no consumer group": func(s *scene) {
		s.warns = "topic-unread"
		s.create("", "")
		s.keepSending(s.producer())
	},
	"a burst of 2,000 messages": func(s *scene) {
		s.create("-r 4 -w 4", "")
		done := s.consume(everything, s.slow(20*time.Millisecond))
		s.send(2000)
		s.requireHealthy()
		await(s.t, "the burst", done(2000))
	},
	"a short burst exceeds a rate limit": func(s *scene) {
		s.topic = "limitedx"
		s.create("", "")
		p := s.producer()
		await(s.t, "a rejected send", func() bool {
			_, err := p.SendSync(s.t.Context(), s.message())
			return err != nil
		})
	},
	"broadcasting consumers": func(s *scene) {
		s.create("", "-d true")
		done := s.consume(everything, succeed, consumer.WithConsumerModel(consumer.BroadCasting))
		s.keepSending(s.producer())
		await(s.t, "a message", done(1))
	},
	"one of two Proxies is shut down": func(s *scene) {
		s.alone(shortThresholds)
		s.addSeparateProxy(func(*proxy.Config) {})
		second := s.addSeparateProxy(func(*proxy.Config) {})
		await(s.t, "both Proxies", func() bool { return len(s.requireHealthy().Proxies) == 2 })
		second.stop()
	},
	"a filter matches nothing (default thresholds)": func(s *scene) {
		s.warns = "matches-nothing"
		s.alone(defaultThresholds)
		s.create("", "")
		s.consume(tags("refunded"), succeed)
		s.keepSending(s.producer())
		s.repeat(time.Second, func(context.Context) { s.clock.Advance(4 * time.Second) })
	},
	"messages are scheduled for tomorrow": func(s *scene) {
		s.create("", "")
		s.consume(everything, succeed)
		m := s.message()
		m.WithProperty("TIMER_DELIVER_MS", fmt.Sprint(time.Now().Add(24*time.Hour).UnixMilli()))
		_, err := s.producer().SendSync(s.t.Context(), m)
		require.NoError(s.t, err)
	},
	"every third message succeeds only on its retry": func(s *scene) {
		s.create("", "")
		done := s.consume(everything, func(m *primitive.MessageExt) bool { return m.ReconsumeTimes > 0 || m.QueueOffset%3 != 0 })
		s.keepSending(s.producer())
		await(s.t, "some messages", done(10))
	},
	"a gRPC consumer misses every fourth acknowledgement": func(s *scene) {
		s.warns = "queue-stalled"
		s.create("", "")
		s.commit(0)
		var received atomic.Int64
		s.simpleConsumer(4, 3*time.Second, func(context.Context) bool { return received.Add(1)%4 != 0 })
		s.awaitConsumer()
		s.keepSending(s.producer())
	},
	"an orderly listener reads a FIFO topic": func(s *scene) {
		s.create("-a +message.type=FIFO", "")
		done := s.consume(everything, succeed, consumer.WithConsumerOrder(true))
		s.keepSending(s.producer())
		await(s.t, "a message", done(1))
	},
	"a group has more consumers than its topic has queues": func(s *scene) {
		s.create("", "")
		s.consume(everything, succeed)
		s.consume(everything, succeed)
		s.keepSending(s.producer())
		await(s.t, "the note", func() bool {
			return slices.ContainsFunc(s.requireHealthy().Notes, func(note string) bool { return strings.Contains(note, "more consumers than queues") })
		})
	},
	"a pull consumer of a rare tag has committed its last match (default thresholds)": func(s *scene) {
		s.alone(defaultThresholds)
		s.create("", "")
		c := s.wireConsumer("app", protocol.ConsumeActively, "refunded")
		_, err := s.producer().SendSync(s.t.Context(), s.message().WithTag("refunded"))
		require.NoError(s.t, err)
		s.send(20)
		c.pull(0)
		s.commit(1)
		s.requireHealthy()
		s.clock.Advance(20 * time.Minute)
		require.False(s.t, s.requireHealthy().Incomplete)
		g := doctor.Look(*s.admin(s.t), nil).Group(s.group)
		require.EqualValues(s.t, 20, g.Lag)
		require.Zero(s.t, g.Inflight)
	},
	"a batch job has shut down until its next run (default thresholds)": func(s *scene) {
		s.alone(defaultThresholds)
		s.warns = "no-consumers"
		s.create("", "")
		s.commit(0)
		s.wireConsumer("job", protocol.ConsumeActively, "*").leave()
		s.send(1)
		s.clock.Advance(time.Hour)
	},
	"one of two Brokers is replaced at a new address (default thresholds)": func(s *scene) {
		s.alone(defaultThresholds)
		old := s.addBroker("broker-b")
		// A Broker unregisters only if it has received the response to a registration; otherwise its stop looks like a crash.
		await(s.t, "the Broker is ready", func() bool { return old.broker.CheckReady() == nil })
		old.stop()
		s.requireHealthy()
		s.addBroker("broker-b")
		require.False(s.t, s.requireHealthy().Incomplete, "the old address is forgotten")
	},
	"a rolling restart of three Brokers that elect their master (default thresholds)": func(s *scene) {
		members, err := s.processes().AddElected("broker-e", 0)
		for _, m := range members {
			s.added(m, err)
		}
		require.NoError(s.t, err)
		inSync := func() bool { return target.MasterOf(members, 2) != nil }
		await(s.t, "a master with two slaves", inSync)
		master := target.MasterOf(members, 2)
		for _, restarted := range []*target.Server{members[(slices.Index(members, master)+1)%3], master} {
			require.NoError(s.t, restarted.Stop())
			s.requireHealthy()
			require.NoError(s.t, restarted.Start())
			s.requireHealthy()
			await(s.t, "a master with two slaves", inSync)
		}
	},
	"a rolling restart of NameServers, masters and a slave (default thresholds)": func(s *scene) {
		s.cluster = newCluster(s.t, defaultThresholds)
		servers := []*server{s.addNameServer(), s.addNameServer(), s.addBroker("broker-a"), s.addBroker("broker-a", slaveKeys...), s.addBroker("broker-b")}
		s.create("", "")
		s.run("updateTopic -t placed -b " + servers[4].addr) // each master has a topic of its own
		s.consume(everything, succeed)
		s.keepSending(s.producer())
		s.awaitRegistered(s.t, s.names[1], servers[4].addr)
		for i, restarted := range servers {
			restarted.stop()
			require.True(s.t, s.requireHealthy().Incomplete, "there is no all-clear while %s is down", restarted.addr)
			s.start(restarted)
			s.requireHealthy()
			for _, b := range servers[2:] {
				s.awaitRegistered(s.t, s.names[min(i, 1)], b.addr)
			}
		}
	},
}

func TestHealthyWorkloadsRaiseNoFinding(t *testing.T) {
	t.Parallel()
	shared, _ := standalone(t, sensitiveThresholds, "sendLimits=topic:limitedx=2")
	require.GreaterOrEqual(t, len(workloads), 10)
	for name, start := range workloads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, began := newScene(t, shared), time.Now()
			start(s)
			s.consoleFindings()
			for s.requireHealthy(); time.Since(began) < observation; {
				s.requireHealthy()
			}
			s.requireSameFindings("")
			if s.warns == "" {
				require.Empty(t, s.levels(s.alerts(), ""))
				s.requireNoObservation()
			}
		})
	}
}
