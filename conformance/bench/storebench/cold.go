// SPDX-License-Identifier: Apache-2.0

// cold.go: measures send latency while a consumer reads a commit log that is not in the page cache.

package storebench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

const (
	coldTopic = "storebench_cold"
	bareFor   = 3 * time.Second // duration of the sends to the floor; shorter than reading 4 GiB, which takes at least 4 s
)

// coldRows are the rows of measureCold.
type coldRows struct{ cold, bare, warm, beside, coldFirst, warmFirst, speed *row }

// measureCold compares sends during a full-speed cold read with undisturbed sends. Further rows show how much of the
// slowdown is due to the machine: sends to the floor during plain reads of the same files, sends while the consumer
// reads from the page cache, and sends to the floor during that read, which share only the CPUs with it. The
// rows with senderFirst show how much is due to the Broker.
func measureCold(dir string) ([]*row, error) {
	c, err := target.Start(target.Binary, target.Options{Home: dir, Broker: benchrun.AsyncFlush(nil)})
	if err != nil {
		return nil, err
	}
	floor, stop, err := benchrun.StartFloor(benchrun.Bin, false)
	if err != nil {
		return nil, errors.Join(err, c.Close(true))
	}
	name := fmt.Sprintf("%s sends/s%%s while %s MiB are read %%s (baseline: sends only)", rounds.Count(pace), rounds.Count(coldMiB))
	rows := coldRows{
		cold:      &row{name: fmt.Sprintf(name, "", "cold"), unit: "p99 ms", goal: "<= 2.00"},
		bare:      &row{name: fmt.Sprintf(name, " to the floor", "cold with plain file reads"), unit: "p99 ms"},
		warm:      &row{name: fmt.Sprintf(name, "", "from the page cache"), unit: "p99 ms"},
		beside:    &row{name: fmt.Sprintf(name, " to the floor", "from the Broker's page cache"), unit: "p99 ms"},
		coldFirst: &row{name: fmt.Sprintf(name, " at real-time priority", "cold at idle priority"), unit: "p99 ms"},
		warmFirst: &row{name: fmt.Sprintf(name, " at real-time priority", "from the page cache at idle priority"), unit: "p99 ms"},
		speed:     &row{name: "cold read during the sends (baseline: read from the page cache)", unit: "MB/s"},
	}
	err = coldRounds(c, floor, rows)
	return []*row{rows.cold, rows.bare, rows.warm, rows.beside, rows.coldFirst, rows.warmFirst, rows.speed}, errors.Join(err, stop(), c.Close(true))
}

func coldRounds(c *target.Cluster, floor benchrun.Server, rows coldRows) error {
	broker := benchrun.BrokerOf(c)
	messages := strconv.Itoa(coldMiB << 20 / bodyBytes)
	if _, err := benchrun.CleanResultOf(load(broker, "batch", "-w", "8", "-t", coldTopic, "-n", messages)); err != nil {
		return err
	}
	alone, err := benchrun.CleanResultOf(load(broker, "pull", "-t", coldTopic))
	if err != nil {
		return err
	}
	// The sends must end before the read does. They only slow it down, so 0.8 of its undisturbed duration is safe.
	d := max(time.Duration(0.8*alone.Seconds*float64(time.Second)), time.Second)
	for range count {
		rounds.Settle()
		quiet, err := sendPaced(broker, d)
		if err != nil {
			return err
		}
		fromMemory, warmRead, err := sendWhileReading(broker, broker, d, priorities{})
		if err != nil {
			return err
		}
		beside, _, err := sendWhileReading(floor, broker, d, priorities{})
		if err != nil {
			return err
		}
		if err := benchrun.DropLog(benchrun.Bin, c, coldTopic); err != nil {
			return err
		}
		fromDisk, coldRead, err := sendWhileReading(broker, broker, d, priorities{})
		if err != nil {
			return err
		}
		rows.cold.add(fromDisk, quiet)
		rows.warm.add(fromMemory, quiet)
		rows.speed.add(coldRead, warmRead)
		if err := senderFirstRound(c, d, rows); err != nil {
			return err
		}
		quietFloor, err := sendPaced(floor, sendFor)
		if err != nil {
			return err
		}
		reading, err := sendDuringFileReads(c, floor)
		if err != nil {
			return err
		}
		rows.beside.add(beside, quietFloor)
		rows.bare.add(reading, quietFloor)
		// The plain reads may have stopped early, and the next round begins with a read from the page cache.
		if _, err := benchrun.CleanResultOf(load(broker, "pull", "-t", coldTopic)); err != nil {
			return err
		}
	}
	return nil
}

// senderFirstRound measures sends during both kinds of read with the priorities of senderFirst. The commit log must be
// in the page cache.
func senderFirstRound(c *target.Cluster, d time.Duration, rows coldRows) error {
	broker := benchrun.BrokerOf(c)
	rounds.Settle()
	quiet, err := sendPaced(broker, d, senderFirst.sender...)
	if err != nil {
		return err
	}
	fromMemory, _, err := sendWhileReading(broker, broker, d, senderFirst)
	if err != nil {
		return err
	}
	if err := benchrun.DropLog(benchrun.Bin, c, coldTopic); err != nil {
		return err
	}
	fromDisk, _, err := sendWhileReading(broker, broker, d, senderFirst)
	if err != nil {
		return err
	}
	rows.warmFirst.add(fromMemory, quiet)
	rows.coldFirst.add(fromDisk, quiet)
	return nil
}

// sendDuringFileReads returns the p99 latency of sends to the floor while the commit log files are read cold.
func sendDuringFileReads(c *target.Cluster, floor benchrun.Server) (p99 float64, err error) {
	if err := benchrun.DropLog(benchrun.Bin, c, coldTopic); err != nil {
		return 0, err
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- readLog(ctx, c) }()
	p99, err = sendPaced(floor, bareFor)
	stop()
	return p99, errors.Join(err, <-ended)
}

// readLog reads the commit log files sequentially and discards the data, until all are read or ctx is done.
func readLog(ctx context.Context, c *target.Cluster) error {
	files, err := filepath.Glob(filepath.Join(c.StoreDir(), "commitlog/*"))
	if err != nil {
		return err
	}
	for _, name := range files {
		if err := readFile(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func readFile(ctx context.Context, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	for buf := make([]byte, 1<<20); ctx.Err() == nil; {
		if _, err := f.Read(buf); err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return err
		}
	}
	return nil
}

// sendWhileReading returns the p99 latency of sends to server, and the throughput of the read from broker in MB/s.
func sendWhileReading(server, broker benchrun.Server, d time.Duration, p priorities) (p99, speed float64, err error) {
	var read *bench.Result
	ended := make(chan error, 1)
	go func() {
		var err error
		read, err = benchrun.CleanResultOf(withPolicy(p.reader, load(broker, "pull", "-t", coldTopic)))
		ended <- err
	}()
	p99, err = sendPaced(server, d, p.sender...)
	if err = errors.Join(err, <-ended); err != nil {
		return 0, 0, err
	}
	return p99, read.MBPerSecond, nil
}
