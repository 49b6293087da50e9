// SPDX-License-Identifier: Apache-2.0

// Package javaclient runs the published Java clients against rocketd and against Apache RocketMQ. The Java driver in
// src/rocketd runs a client in a separate process and executes JSON commands; the Go tests hold the scenarios and
// assertions.
package javaclient

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/report"
	"rocketd/conformance/target"
)

// shared holds the clusters for all tests that do not stop servers.
var shared target.Pool

// The client releases that scenarios run with. forms adds the binary (ROCKETMQ) header format, for scenarios with
// request headers that others do not cover.
var (
	releases = []release{{version: "4.9.8"}, {version: "5.5.1"}}
	forms    = append(releases[:2:2], release{version: "5.5.0", form: "ROCKETMQ"})
)

func TestMain(m *testing.M) {
	flag.Parse()
	// Tests mostly wait for the clients, so run many in parallel.
	if f := flag.Lookup("test.parallel"); f != nil && f.Value.String() == f.DefValue {
		_ = f.Value.Set("8")
	}
	code := m.Run()
	for _, err := range []error{closeJVMs(code != 0), shared.Close(code != 0)} {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = max(code, 1)
		}
	}
	os.Exit(code)
}

// each runs test with every release against the shared cluster of every chosen kind.
func each(t *testing.T, with []release, test func(t *testing.T, j *client)) {
	run(t, with, nil, func(t *testing.T, kind target.Kind) *target.Cluster { return shared.Get(t, kind) }, test)
}

// eachAlone runs test against dedicated clusters, which it may reconfigure and stop. It omits Java, which takes half a
// minute to stop.
func eachAlone(t *testing.T, with []release, o target.Options, test func(t *testing.T, j *client)) {
	run(t, with, []target.Kind{target.InProc, target.Binary}, func(t *testing.T, kind target.Kind) *target.Cluster {
		return target.New(t, kind, o)
	}, test)
}

func run(t *testing.T, with []release, only []target.Kind, cluster func(*testing.T, target.Kind) *target.Cluster, test func(*testing.T, *client)) {
	chosen, err := target.Chosen()
	require.NoError(t, err)
	t.Parallel()
	for _, kind := range chosen {
		if only != nil && !slices.Contains(only, kind) {
			continue
		}
		for _, r := range with {
			t.Run(fmt.Sprintf("%s on %s", r, kind), func(t *testing.T) {
				t.Parallel()
				name, _, _ := strings.Cut(strings.TrimPrefix(t.Name(), "Test"), "/")
				report.Test(t, report.Features, report.Words(name), fmt.Sprintf("%s on %s", r, kind))
				requireJDK(t)
				test(t, &client{jvm: shareJVM(t, r), t: t, c: cluster(t, kind), topics: map[string]bool{}})
			})
		}
	}
}

var names atomic.Int64

// unique returns a name that no other test uses, even in another process that shares the Java cluster.
func (j *client) unique(what string) string {
	test, _, _ := strings.Cut(j.t.Name(), "/")
	return fmt.Sprintf("java_%s_%s_%d_%d", test, what, os.Getpid(), names.Add(1))
}

func (j *client) newTopic(queues int32) string {
	j.t.Helper()
	topic := j.unique("topic")
	require.NoError(j.t, j.c.CreateTopic(topic, queues))
	j.topics[topic] = true
	return topic
}

// eventually waits until cond is true.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	require.Eventually(t, cond, target.WaitTimeout, 10*time.Millisecond, what)
}

// stored waits until a topic has at least count messages and returns all of them.
func (j *client) stored(topic string, count int) []target.Record {
	j.t.Helper()
	require.NoError(j.t, j.c.WaitStored(topic, int64(count)))
	records, err := j.c.Read(topic)
	require.NoError(j.t, err)
	return records
}

// mustHoldOnce requires that a topic has exactly count distinct bodies and no duplicates.
func (j *client) mustHoldOnce(topic string, count int) {
	j.t.Helper()
	times := map[string]int{}
	for _, r := range j.stored(topic, count) {
		times[string(r.Body)]++
	}
	require.Equal(j.t, count, len(times), "distinct bodies") //nolint:testifylint // Len prints all of them
	for body, n := range times {
		require.Equal(j.t, 1, n, body)
	}
}
