// SPDX-License-Identifier: Apache-2.0

// Package orderbench measures an ordered push consumer of the official Java gRPC client: with a slow listener beside Apache RocketMQ,
// with an instant one beside an earlier release, and with one poisoned key. It updates docs/reference/component-benchmarks.md.
// `make bench-order` runs it.
package orderbench

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/target"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	queues, threads = 8, 80
	slowListener    = 50 * time.Millisecond
	// limit ends a run whose backlog is not consumed.
	limit = 15 * time.Second
	// The goals: the ratios to Apache RocketMQ with a slow listener, and to the release with an instant one.
	slowGoal, instantGoal = 8, 1
)

// The flags, which Main describes.
var (
	keys, perKey, rounds int
	release              string
	withJava             bool
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&keys, "keys", 1000, "number of message groups")
	flag.IntVar(&perKey, "per-key", 20, "messages of each message group in the backlog")
	flag.IntVar(&rounds, "rounds", 3, "number of rounds with an instant listener, after one for the warm-up")
	flag.StringVar(&release, "release", "2b73c934", "git revision to compare with, by default 0.3.0; empty: none")
	flag.BoolVar(&withJava, "java", true, "measure Apache RocketMQ, too")
	benchrun.Main(benchrun.ComponentPage, report)
}

// client is the JVM that runs OrderLoad.java. All runs share it, so it stays warm.
type client struct {
	in   io.Writer
	out  *bufio.Scanner
	runs int
}

func withClient(use func(*client) error) error {
	checkout, err := target.Checkout("")
	if err != nil {
		return err
	}
	classes, err := target.ClassPath("client5-5.2.2", filepath.Join(checkout.Root, "conformance", "bench", "orderbench", "OrderLoad.java"))
	if err != nil {
		return err
	}
	home, err := os.MkdirTemp("", "rocketd-orderbench-")
	if err != nil {
		return err
	}
	cmd := exec.Command("java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Duser.home="+home, "-cp", classes, "OrderLoad")
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err = errors.Join(inErr, outErr); err == nil {
		err = cmd.Start()
	}
	if err == nil {
		err = errors.Join(use(&client{in: in, out: bufio.NewScanner(out)}), in.Close(), cmd.Wait())
	}
	return errors.Join(err, os.RemoveAll(home))
}

// load is one backlog and its listener.
type load struct {
	perKey, poisoned int
	listener         time.Duration
}

type result struct {
	rate                       float64
	clientMicros, serverMicros float64 // CPU time per message
	finished                   int     // the keys whose messages were all consumed
}

// run consumes a backlog in a new topic. It fails if a key is out of order.
func (c *client) run(cluster *target.Cluster, l load) (r result, err error) {
	c.runs++
	name := fmt.Sprint("orders", c.runs)
	if err := create(cluster, name); err != nil {
		return r, err
	}
	_, err = fmt.Fprintln(c.in, cluster.GRPC(), name, keys, l.perKey, threads, l.listener.Milliseconds(), limit.Milliseconds(), l.poisoned, cluster.Broker.PID())
	if err != nil {
		return r, err
	}
	for c.out.Scan() {
		switch word, rest, _ := strings.Cut(c.out.Text(), " "); word {
		case "error":
			return r, errors.New(rest)
		case "result":
			var outOfOrder int
			if _, err = fmt.Sscan(rest, &r.rate, &r.finished, &outOfOrder, &r.clientMicros, &r.serverMicros); err == nil && outOfOrder > 0 {
				err = fmt.Errorf("%d messages were out of order", outOfOrder)
			}
			return r, err
		}
	}
	return r, errors.Join(errors.New("the client has exited"), c.out.Err())
}

// create creates a FIFO topic and an ordered group of one name.
func create(c *target.Cluster, name string) (err error) {
	config := protocol.NewGroupConfig(name)
	config.ConsumeMessageOrderly = true
	group := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	if group.Body, err = fastjson.Marshal(config); err != nil {
		return err
	}
	topic := protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: name, DefaultTopic: "TBW102", ReadQueueNums: queues, WriteQueueNums: queues, Perm: protocol.PermRead | protocol.PermWrite,
		TopicFilterType: protocol.SingleTag, Attributes: "+message.type=FIFO",
	})
	for _, req := range []*protocol.Command{topic, group} {
		if _, err := rpc.Check(c.Request(req)); err != nil {
			return err
		}
	}
	return c.WaitRoute(name)
}

func options(root string) target.Options {
	return target.Options{Broker: benchrun.AsyncFlush(nil), Proxy: map[string]any{}, Root: root}
}

// results are those of one run of the benchmark. A side that was not measured has a rate of 0.
type results struct {
	slow, slowJava            float64
	instant, instantRelease   result
	finished, finishedRelease int // beside a poisoned key
}

// measureInstant lets the clusters take turns, and returns the round with the median rate of each.
func (c *client) measureInstant(clusters ...*target.Cluster) (medians []result, err error) {
	rates := make([][]result, len(clusters))
	for round := range rounds + 1 {
		for i, cluster := range clusters {
			r, err := c.run(cluster, load{perKey: perKey})
			if err != nil {
				return nil, err
			}
			if round > 0 {
				rates[i] = append(rates[i], r)
			}
		}
	}
	for _, all := range rates {
		fmt.Printf("instant listener: %+.4v\n", all)
		slices.SortFunc(all, func(a, b result) int { return cmp.Compare(a.rate, b.rate) })
		medians = append(medians, all[len(all)/2])
	}
	return medians, nil
}

var poisoned = load{perKey: 5, poisoned: 1}

func (all *results) measureRelease(c *client, ours *target.Cluster) error {
	root, err := benchrun.BuildRevision(release)
	if err != nil {
		return err
	}
	return benchrun.WithCluster(options(root), func(earlier *target.Cluster) error {
		rates, err := c.measureInstant(ours, earlier)
		if err != nil {
			return err
		}
		r, err := c.run(earlier, poisoned)
		all.instant, all.instantRelease, all.finishedRelease = rates[0], rates[1], r.finished
		return err
	})
}

func (all *results) measureJava(c *client) (err error) {
	o := options("")
	o.Proxy, o.RocketdNames = nil, true
	cluster, err := target.Start(target.Java, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Broker.Kill(), cluster.Close(false)) }()
	front, proxy, err := cluster.WithProxy(target.Java)
	if err != nil {
		return err
	}
	// Its rate does not depend on the backlog, so a short one saves sends.
	r, err := c.run(front, load{perKey: min(perKey, 4), listener: slowListener})
	all.slowJava = r.rate
	return errors.Join(err, proxy.Kill())
}

func (all *results) measure(c *client, ours *target.Cluster) error {
	if release != "" {
		if err := all.measureRelease(c, ours); err != nil {
			return err
		}
	}
	slow, err := c.run(ours, load{perKey: perKey, listener: slowListener})
	if err != nil {
		return err
	}
	r, err := c.run(ours, poisoned)
	if all.slow, all.finished = slow.rate, r.finished; err != nil || !withJava {
		return err
	}
	return all.measureJava(c)
}

func (all *results) markdown() string {
	row := func(name string, ours float64, peer string, theirs float64, goal int) string {
		if theirs == 0 {
			return fmt.Sprintf("| %s | %.0f | | |\n", name, ours)
		}
		return fmt.Sprintf("| %s | %.0f | %s: %.0f | %.2f (goal: %d) |\n", name, ours, peer, theirs, ours/theirs, goal)
	}
	text := "| Listener | rocketd | Compared with | Ratio |\n|---|---|---|---|\n" +
		row(fmt.Sprint(slowListener.Milliseconds(), " ms, messages/s"), all.slow, "Apache RocketMQ", all.slowJava, slowGoal)
	earlier := ""
	if release != "" {
		text += row("Instant, messages/s", all.instant.rate, "`"+release+"`", all.instantRelease.rate, instantGoal)
		ours, theirs := all.instant, all.instantRelease
		text += fmt.Sprintf("| Instant, CPU µs per message of client + server | %.0f + %.0f | `%s`: %.0f + %.0f | %.2f |\n", ours.clientMicros, ours.serverMicros,
			release, theirs.clientMicros, theirs.serverMicros, (ours.clientMicros+ours.serverMicros)/(theirs.clientMicros+theirs.serverMicros))
		earlier = fmt.Sprintf("`%s`: %d", release, all.finishedRelease)
	}
	return text + fmt.Sprintf("| Fails for one key: other keys that finish, of %d | %d | %s | |\n", keys-1, all.finished, earlier)
}

func report() error {
	if rounds < 1 || keys < 2 || perKey < 1 {
		return errors.New("-rounds and -per-key must be at least 1, and -keys at least 2")
	}
	var all results
	err := withClient(func(c *client) error {
		return benchrun.WithCluster(options(""), func(ours *target.Cluster) error { return all.measure(c, ours) })
	})
	fmt.Println(all.markdown()) // after an error, the rows that were measured
	if err != nil {
		return err
	}
	return benchrun.Publish("bench-order", all.markdown())
}
