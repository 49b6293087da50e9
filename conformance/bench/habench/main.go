// SPDX-License-Identifier: Apache-2.0

// Package habench compares master-slave replication in rocketd and Apache RocketMQ 5.5.1: synchronously replicated
// sends, catch-up speed, replication lag and the master's CPU time. The two pairs take turns in each round.
// `make bench-ha` runs it.
package habench

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	count, sends, pace, backlog int
	withJava                    bool
	warmUp, paceFor             time.Duration
	heap                        string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 3, "number of measured rounds")
	flag.BoolVar(&withJava, "java", true, "also measure Java")
	flag.DurationVar(&warmUp, "warm-up", time.Minute, "duration of the warm-up load at -rate on each pair")
	flag.IntVar(&sends, "n", 200_000, "number of synchronously replicated 1 KiB messages")
	flag.IntVar(&pace, "rate", 20_000, "messages per second while replication lag and the master's CPU time are measured")
	flag.DurationVar(&paceFor, "d", 10*time.Second, "duration of each load at -rate")
	flag.IntVar(&backlog, "backlog", 2048, "backlog to replicate, in MiB; reduced if disk space is short")
	flag.StringVar(&heap, "heap", "4g", "heap of each of Java's two Brokers")
	benchrun.Main("", run)
}

// metric is a row of the results. Its goal is a performance target.
type metric struct{ name, goal string }

// The first three goals apply to the ratio rocketd / Java, the others to rocketd's value.
var (
	syncRate      = &metric{"send with inSyncReplicas=2, 4 x 32 in flight, messages/s", "ratio >= 3"}
	syncP99       = &metric{"send with inSyncReplicas=2, p99, ms", "ratio <= 0.25"}
	catchUpRate   = &metric{"slave catching up on a backlog, MB/s", "ratio >= 2"}
	lagP99        = &metric{"replication lag, p99, ms", "rocketd < 10"}
	cpuAlone      = &metric{"master's CPU per message without a slave, µs", ""}
	cpuReplicated = &metric{"master's CPU per message with a slave, µs", ""}
	cpuRatio      = &metric{"master's CPU with / without a slave", "rocketd <= 1.3"}

	metrics = []*metric{syncRate, syncP99, catchUpRate, lagP99, cpuAlone, cpuReplicated, cpuRatio}
)

func run() (err error) {
	if err := fitBacklog(); err != nil {
		return err
	}
	kinds := []target.Kind{target.Binary}
	if withJava {
		kinds = append(kinds, target.Java)
	}
	var pairs []*pair
	for _, kind := range kinds {
		p, startErr := startPair(kind)
		if p != nil {
			defer func() { err = errors.Join(err, p.close()) }()
		}
		if startErr != nil {
			return startErr
		}
		pairs = append(pairs, p)
		if _, err := p.load("send", "-r", strconv.Itoa(pace), "-d", warmUp.String()); err != nil {
			return err
		}
	}
	for n := range count {
		for _, p := range pairs {
			rounds.TouchMemory(2 * rounds.Touched) // master and slave each store the backlog
			syscall.Sync()                         // keeps the other pair's writeback out of the measurement
			others := rounds.Others(pairs, p, func(other *pair) []int { return []int{other.cluster.Broker.PID(), other.slave.PID()} })
			if err := rounds.Alone(others, p.round); err != nil {
				return fmt.Errorf("round %d, %s: %w", n+1, p.cluster.Kind, err)
			}
		}
	}
	fmt.Print(details(pairs))
	return nil
}

// fitBacklog reduces the backlog so that the run uses at most two thirds of the free disk space.
func fitBacklog() error {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(os.TempDir(), &disk); err != nil {
		return err
	}
	const (
		stores      = 4    // two pairs
		recordBytes = 1250 // of a 1 KiB message
	)
	paced := warmUp + time.Duration(3*count)*paceFor
	otherMiB := (count*sends + int(paced.Seconds())*pace) * recordBytes >> 20
	roomMiB := int(int64(disk.Bavail)*disk.Bsize>>20) * 2 / 3 / stores
	if backlog = min(backlog, (roomMiB-otherMiB)*1024/recordBytes/max(count, 1)); backlog <= 0 {
		return fmt.Errorf("%s has too little free space; reduce -rounds, -rate or -warm-up", os.TempDir())
	}
	return nil
}

// details formats the medians with their ranges, ratios and goals.
func details(pairs []*pair) string {
	var b strings.Builder
	b.WriteString(rounds.Header("", "rocketd", "Java", "rocketd / Java", "goal"))
	for _, f := range metrics {
		ours, java, ratio := pairs[0].values[f], rounds.Values(nil), ""
		if len(pairs) > 1 {
			java = pairs[1].values[f]
			ratio = rounds.Ratio(ours.Median(), java.Median())
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", f.name, ours.Spread(), java.Spread(), ratio, f.goal)
	}
	return b.String()
}

// round measures each metric once.
func (p *pair) round() error {
	if _, err := p.await(); err != nil { // the slave may have to reconnect
		return err
	}
	if err := p.setInSyncReplicas(2); err != nil {
		return err
	}
	waiting, err := p.load("send", "-n", strconv.Itoa(sends))
	if err != nil {
		return err
	}
	p.add(syncRate, waiting.PerSecond)
	p.add(syncP99, waiting.P99Ms)
	if err := p.setInSyncReplicas(1); err != nil {
		return err
	}
	paced := []string{"-r", strconv.Itoa(pace), "-d", paceFor.String()}
	lag, err := p.lagWhile(func() error {
		_, err := p.load("send", paced...)
		return err
	})
	if err != nil {
		return err
	}
	p.add(lagP99, lag)
	replicated, err := p.load("send", paced...)
	if err != nil {
		return err
	}
	if err := p.slave.Kill(); err != nil {
		return err
	}
	alone, err := p.load("send", paced...)
	if err != nil {
		return err
	}
	p.add(cpuReplicated, replicated.CPUMicros)
	p.add(cpuAlone, alone.CPUMicros)
	p.add(cpuRatio, replicated.CPUMicros/alone.CPUMicros)
	if _, err := p.load("batch", "-w", "8", "-n", strconv.Itoa(backlog<<10)); err != nil {
		return err
	}
	syscall.Sync()
	speed, err := p.catchUp()
	p.add(catchUpRate, speed)
	return err
}
