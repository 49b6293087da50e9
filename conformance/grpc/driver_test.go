// SPDX-License-Identifier: Apache-2.0

// Uses the Java, Python and Node.js clients through package drivers. Any failed call fails the test.

package grpc

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/drivers"
	"rocketd/conformance/target"
)

type language struct {
	tool  string
	build func() (drivers.Program, error)
}

func (l language) program(t *testing.T) drivers.Program {
	if l.tool == "java" {
		target.Require(t, target.Java)
	} else {
		target.UsesThirdParty(t, l.tool)
	}
	p, err := l.build()
	if errors.Is(err, exec.ErrNotFound) {
		t.Skipf("skipped: %v", err)
	}
	require.NoError(t, err)
	return p
}

type driver struct {
	*drivers.Process
	language
	options drivers.Fields // of every producer and consumer
}

func startDriver(t *testing.T, l language, c *target.Cluster) *driver {
	process, err := drivers.Start(l.program(t), t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() {
		process.Stop()
		if t.Failed() {
			t.Log(process.Log())
		}
	})
	options := drivers.Fields{"address": c.GRPC(), "timeout": "60000", "strict": "true"}
	if l.tool == "java" {
		options["tls"] = "true" // this client's default
	}
	return &driver{process, l, options}
}

// session has a driver's producer and consumer for one topic and consumer group.
type session struct {
	t            *testing.T
	driver       *driver
	cluster      *target.Cluster
	topic, group string
	hasProducer  bool

	mu       sync.Mutex
	received []arrival
}

func (s *session) producerName() string { return "producer-" + s.topic }
func (s *session) consumerName() string { return "consumer-" + s.topic }

func (s *session) call(verb, name string, command drivers.Fields) string {
	s.t.Helper()
	maps.Copy(command, s.driver.options)
	command["name"], command["topic"], command["group"] = name, s.topic, s.group
	result, err := s.driver.Call(verb, command, target.WaitTimeout)
	require.NoError(s.t, err, verb)
	return result
}

func (s *session) simple(tags string, invisible time.Duration) {
	s.startConsumer("simple", tags, invisible)
}
func (s *session) push(tags string) { s.startConsumer("push", tags, 0) }

// lite starts a consumer of the kind lite or litesimple.
func (s *session) lite(kind string) { s.startConsumer(kind, "*", time.Hour) }

func (s *session) subscribe(name string) {
	s.call("subscribe", s.consumerName(), drivers.Fields{"lite": name})
}
func (s *session) unsubscribe(name string) {
	s.call("unsubscribe", s.consumerName(), drivers.Fields{"lite": name})
}

// beginClose does not wait, because the Java client returns only when the consumer's open calls have ended.
func (s *session) beginClose() <-chan error {
	closed := make(chan error, 1)
	go func() {
		_, err := s.driver.Call("close", drivers.Fields{"name": s.consumerName()}, target.WaitTimeout)
		closed <- err
	}()
	return closed
}

// startConsumer lets the body select what happens on the first delivery: "fail" is not acknowledged, "shorten" gets an
// invisible time of one second, and "prolong" gets a longer one and is then acknowledged.
func (s *session) startConsumer(kind, tags string, invisible time.Duration) {
	command := drivers.Fields{"kind": kind, "tags": tags, "batch": "16", "invisible": fmt.Sprint(invisible.Milliseconds())}
	results := map[string]string{"fail": "failure", "shorten": "failure 1000", "prolong": fmt.Sprint("success ", 2*invisible.Milliseconds())}
	if kind == "litesimple" {
		command["batch"], results["fail"] = "1", results["shorten"]
	}
	// Java's lite simple consumer suspends a message, and Python retries ordered ones locally. Neither counts an attempt.
	uncounted := kind == "litesimple" || (s.driver.tool == "python3" && (kind == "lite" || kind == "ordered"))
	s.driver.Handle(s.consumerName(), func(f drivers.Fields) string {
		if m := s.record(f, uncounted); m.attempt == 1 && results[m.body] != "" {
			return results[m.body]
		}
		return "success"
	})
	s.call("consumer", s.consumerName(), command)
}

func (s *session) record(f drivers.Fields, uncounted bool) arrival {
	body, _ := hex.DecodeString(f["body"]) // malformed fields fail the comparison
	attempt, _ := strconv.Atoi(f["attempt"])
	m := arrival{string(body), f["messageId"], cmp.Or(f["lite"], f["tag"]), attempt}
	s.mu.Lock()
	defer s.mu.Unlock()
	if uncounted {
		m.attempt = 1
		for slices.Contains(s.received, m) {
			m = m.again()
		}
	}
	s.received = append(s.received, m)
	return m
}

// transactionOutcome gets the outcome of the local transaction as the message key. A check commits only those left open.
func transactionOutcome(f drivers.Fields) string {
	switch {
	case f["verb"] == "execute":
		return f["key"]
	case f["key"] == "unknown":
		return "commit"
	}
	return "unknown"
}

// send sends a message and returns what the consumer should receive. how is one of:
//
//	plain | shard MESSAGE_GROUP | due UNIX_SECONDS | lite NAME | transaction commit|rollback|unknown
func (s *session) send(body, tag, how string) arrival {
	if !s.hasProducer {
		s.driver.Handle(s.producerName(), transactionOutcome)
		s.call("producer", s.producerName(), drivers.Fields{"transactional": "true"})
		s.hasProducer = true
	}
	command := drivers.Fields{"mode": "sync", "key": "key", "tag": tag, "color": "red", "body": body}
	switch option, value, _ := strings.Cut(how, " "); option {
	case "transaction":
		command["mode"], command["key"] = option, value
	case "lite":
		command[option], tag = value, value
	case "shard", "due":
		command[option] = value
	}
	return arrival{body, s.call("send", s.producerName(), command), tag, 1}
}

// arrival is a received message. A lite message has its lite topic in place of the tag.
type arrival struct {
	body, id, tag string
	attempt       int
}

func (a arrival) again() arrival {
	a.attempt++
	return a
}

// arrivals waits for the first count messages that the consumer receives, and returns them.
func (s *session) arrivals(count int) []arrival {
	s.t.Helper()
	for deadline := time.Now().Add(target.WaitTimeout); ; {
		s.mu.Lock()
		received := slices.Clone(s.received)
		s.mu.Unlock()
		if len(received) >= count {
			return received[:count]
		}
		require.True(s.t, time.Now().Before(deadline), "timed out waiting for %d messages, got %v", count, received)
		select {
		case <-s.driver.Closed():
			s.t.Fatal(drivers.ErrExited)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
