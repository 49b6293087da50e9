// SPDX-License-Identifier: Apache-2.0

// Package topicbench measures what creating one more topic or consumer group costs among 1,000, 30,000 and 100,000, on
// the master, its slave and the NameServer. `make bench-topics` runs it. It needs Linux.
package topicbench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// The flags, which Main describes.
var (
	count, creations int
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 7, "number of rounds at each size")
	flag.IntVar(&creations, "creations", 100, "creations per round")
	benchrun.Main("", report)
}

var sizes = []int{1000, 30_000, 100_000}

const (
	listLength = 15_000          // entries per request while the tables are filled
	settleTime = 6 * time.Second // longer than the interval of the Broker's background saves
)

// kind is a table, with the requests that create and read its entries.
type kind struct {
	name   string
	create func(name string) (*protocol.Command, error)
	fill   func(names []string) (*protocol.Command, error)
	get    func(name string) *protocol.Command
}

func withBody(code int32, body any) (cmd *protocol.Command, err error) {
	cmd = protocol.NewRequest[protocol.Empty](code, nil)
	cmd.Body, err = fastjson.Marshal(body)
	return cmd, err
}

var kinds = []kind{{
	name: "topic",
	create: func(name string) (*protocol.Command, error) {
		return protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
			Topic: name, DefaultTopic: "TBW102", ReadQueueNums: 8, WriteQueueNums: 8, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
		}), nil
	},
	fill: func(names []string) (*protocol.Command, error) {
		var list protocol.CreateTopicList
		for _, name := range names {
			list.TopicConfigList = append(list.TopicConfigList, protocol.NewTopicConfig(name, 8, 8, protocol.PermRead|protocol.PermWrite))
		}
		return withBody(protocol.UpdateAndCreateTopicList, list)
	},
	get: func(name string) *protocol.Command {
		return protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: name})
	},
}, {
	name: "group",
	create: func(name string) (*protocol.Command, error) {
		return withBody(protocol.UpdateAndCreateSubscriptionGroup, protocol.NewGroupConfig(name))
	},
	fill: func(names []string) (*protocol.Command, error) {
		var list protocol.GroupConfigList
		for _, name := range names {
			list.GroupConfigList = append(list.GroupConfigList, protocol.NewGroupConfig(name))
		}
		return withBody(protocol.UpdateAndCreateSubscriptionGroupList, list)
	},
	get: func(name string) *protocol.Command {
		return protocol.NewRequest(protocol.GetSubscriptionGroupConfig, &protocol.GetGroupConfigHeader{Group: name})
	},
}}

// cost is the CPU time and the bytes written to files and sockets.
type cost struct{ micros, bytes float64 }

// costOf returns a process's cost so far. schedstat counts nanoseconds, whereas /proc/PID/stat counts 10 ms.
func costOf(pid int) (c cost, err error) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, name := range threads {
		var nanos float64
		text, err := os.ReadFile(name)
		if err == nil {
			_, err = fmt.Sscan(string(text), &nanos)
		}
		if err != nil {
			return c, err
		}
		c.micros += nanos / 1000
	}
	if len(threads) == 0 {
		return c, fmt.Errorf("/proc has no schedstat for process %d", pid)
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err == nil {
		_, written, _ := strings.Cut(string(text), "wchar:")
		_, err = fmt.Sscan(written, &c.bytes)
	}
	return c, err
}

// cluster is a NameServer, a master and optionally a slave, with the results for each.
type cluster struct {
	client  *remoting.Client
	servers []*target.Server // master, NameServer, slave
	entries map[string]int   // by kind
	results map[row][]cost   // one per size
}

type row struct {
	kind   string
	server int
}

func (c *cluster) call(server *target.Server, cmd *protocol.Command, err error) error {
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err = rpc.Check(c.client.Call(ctx, server.Addr, cmd))
	return err
}

func (c *cluster) nextNames(k kind, n int) (names []string) {
	for range n {
		c.entries[k.name]++
		names = append(names, fmt.Sprintf("bench_%s_%06d", k.name, c.entries[k.name]))
	}
	return names
}

func (c *cluster) fill(size int) error {
	for _, k := range kinds {
		for c.entries[k.name] < size {
			cmd, err := k.fill(c.nextNames(k, min(listLength, size-c.entries[k.name])))
			if err := c.call(c.servers[0], cmd, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// round creates entries one by one, and returns each server's cost per creation.
func (c *cluster) round(k kind) ([]cost, error) {
	costs := make([]cost, len(c.servers))
	add := func(sign float64) (err error) {
		for i, server := range c.servers {
			now, failed := costOf(server.PID())
			costs[i].micros += sign * now.micros / float64(creations)
			costs[i].bytes += sign * now.bytes / float64(creations)
			err = errors.Join(err, failed)
		}
		return err
	}
	if err := add(-1); err != nil {
		return nil, err
	}
	names := c.nextNames(k, creations)
	for _, name := range names {
		cmd, err := k.create(name)
		if err := c.call(c.servers[0], cmd, err); err != nil {
			return nil, err
		}
	}
	err, last := add(1), names[len(names)-1]
	if err == nil && len(c.servers) > 2 { // the measurement must include the slave's and the NameServer's work
		err = c.call(c.servers[2], k.get(last), nil)
	}
	if err == nil && k.name == "topic" {
		err = c.call(c.servers[1], protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: last}), nil)
	}
	return costs, err
}

func (c *cluster) measure(k kind, size int) error {
	micros, bytes := make([]rounds.Values, len(c.servers)), make([]rounds.Values, len(c.servers))
	for range count {
		costs, err := c.round(k)
		if err != nil {
			return err
		}
		for i, one := range costs {
			micros[i], bytes[i] = append(micros[i], one.micros), append(bytes[i], one.bytes)
		}
	}
	fmt.Printf("| %s among %s | %d servers | master's CPU, µs: %v |\n", k.name, rounds.Count(size), len(c.servers), micros[0])
	for i := range c.servers {
		c.results[row{k.name, i}] = append(c.results[row{k.name, i}], cost{micros[i].Median(), bytes[i].Median()})
	}
	return nil
}

// run measures one cluster at all sizes, and returns its rows of the table.
func run(withSlave bool) (text string, err error) {
	keys, setup := map[string]string{}, "no"
	if withSlave { // each creation waits for the slave, so that no two share a sync
		keys, setup = map[string]string{"brokerRole": "SYNC_MASTER", "totalReplicas": "2", "inSyncReplicas": "2", "slaveTimeout": "50000"}, "yes"
	}
	started, err := target.Start(target.Binary, target.Options{Broker: benchrun.AsyncFlush(keys)})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, started.Broker.Kill(), started.Close(false)) }()
	c := &cluster{servers: []*target.Server{started.Broker, started.Names}, entries: map[string]int{}, results: map[row][]cost{}}
	c.client = remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	defer c.client.Close()
	if withSlave {
		slave, startErr := started.AddSlave(target.Binary, benchrun.AsyncFlush(map[string]string{"autoCreateSubscriptionGroup": "false"}))
		if startErr != nil {
			return "", startErr
		}
		defer func() { err = errors.Join(err, slave.Kill()) }()
		c.servers = append(c.servers, slave)
		if !benchrun.Await(time.Minute, 100*time.Millisecond, func() bool { return target.MasterOf(c.servers[:1], 1) != nil }) {
			return "", errors.New("the slave did not connect")
		}
	}
	for _, size := range sizes {
		if err := c.fill(size); err != nil {
			return "", err
		}
		time.Sleep(settleTime)
		for _, k := range kinds {
			if err := c.measure(k, size); err != nil {
				return "", err
			}
		}
	}
	return c.rows(setup), nil
}

func (c *cluster) rows(setup string) (text string) {
	for _, k := range kinds {
		for i, server := range []string{"master", "NameServer", "slave"}[:len(c.servers)] {
			if server == "NameServer" && k.name == "group" {
				continue // groups are not registered
			}
			r := c.results[row{k.name, i}]
			text += rounds.Row(k.name, setup, server,
				rounds.Figure(r[0].micros), rounds.RoundedRatio(r[1].micros, r[0].micros), rounds.RoundedRatio(r[2].micros, r[0].micros),
				rounds.Figure(r[0].bytes), rounds.RoundedRatio(r[1].bytes, r[0].bytes), rounds.RoundedRatio(r[2].bytes, r[0].bytes))
		}
	}
	return text
}

func report() error {
	text := fmt.Sprintf("Medians of %d rounds of %d creations. The ratios are to the cost among 1,000.\n\n", count, creations) +
		rounds.Header("Creation of a", "With a slave", "Server", "CPU among 1,000, µs", "Ratio at 30,000", "Ratio at 100,000", "Bytes among 1,000", "Ratio at 30,000", "Ratio at 100,000")
	for _, withSlave := range []bool{false, true} {
		rows, err := run(withSlave)
		if err != nil {
			return err
		}
		text += rows
	}
	fmt.Println(text)
	return nil
}
