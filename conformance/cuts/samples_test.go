// SPDX-License-Identifier: Apache-2.0

// Power losses of a Broker without keys, and of the clusters that the sample files in conf/ describe.

package cuts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	sampleDir   = "../../conf"
	sampleNames = "127.0.0.1:9876"
)

// sample is one server of a sample cluster.
type sample struct {
	script string
	file   string            // empty: the server starts without a file
	keys   map[string]string // of the file
	env    []string          // addresses that the sample leaves to the operator
	addr   string            // of a Broker
}

func (s *sample) isBroker() bool { return s.script == "mqbroker" || s.script == "standalone" }
func (s *sample) isSlave() bool  { return s.keys["brokerRole"] == "SLAVE" }

// readSamples returns the servers of all sample files, by directory.
func readSamples(t *testing.T) map[string][]sample {
	clusters := map[string][]sample{}
	require.NoError(t, filepath.WalkDir(sampleDir, func(name string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(name); err != nil || (ext != ".conf" && ext != ".properties") {
			return err
		}
		s := sample{script: "mqnamesrv", keys: map[string]string{}}
		s.file, err = filepath.Abs(name)
		require.NoError(t, err)
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		properties, err := compat.ParseProperties(text)
		for _, p := range properties {
			s.keys[p.Key] = p.Value
		}
		if s.keys["brokerName"] != "" {
			s.script = "mqbroker"
		} else if s.keys["controllerDLegerPeers"] != "" && s.keys["enableControllerInNamesrv"] == "" {
			s.script = "mqcontroller"
		}
		dir := strings.TrimPrefix(filepath.Dir(name), "../../")
		clusters[dir] = append(clusters[dir], s)
		return err
	}))
	return clusters
}

// sampleClusters returns every way to start that rocketd ships. A directory without a NameServer gets one without keys, and
// one with only controllers gets the Brokers of the controller's quick start.
func sampleClusters(t *testing.T) map[string][]sample {
	files := readSamples(t)
	clusters := map[string][]sample{"no keys": {{script: "mqnamesrv"}, {script: "mqbroker"}}, "standalone": {{script: "standalone"}}}
	for dir, servers := range files {
		if !slices.ContainsFunc(servers, func(s sample) bool { return s.isBroker() }) {
			controllers := regexp.MustCompile(`n\d+-`).ReplaceAllString(servers[0].keys["controllerDLegerPeers"], "")
			require.NotEmpty(t, controllers, "%s has neither Brokers nor controllers", dir)
			for _, s := range files["conf/controller/quick-start"] {
				if s.env = []string{"ROCKETD_CONTROLLER_ADDR=" + controllers}; s.isBroker() {
					servers = append(servers, s)
				}
			}
		}
		if !slices.ContainsFunc(servers, func(s sample) bool { return s.script == "mqnamesrv" }) {
			servers = append(servers, sample{script: "mqnamesrv"})
		}
		clusters[dir] = servers
	}
	return clusters
}

// sampleCluster runs on loopback. Each server's home directory is on a disk of its own.
type sampleCluster struct {
	*testbed
	servers []sample // their machines are named by index
}

func newSampleCluster(t *testing.T, servers []sample) *sampleCluster {
	c := &sampleCluster{&testbed{t: t, machines: map[string]*machine{}}, servers}
	for i := range servers {
		s, m := &servers[i], &machine{w: c.testbed, name: strconv.Itoa(i), dir: t.TempDir()}
		c.machines[m.name] = m
		c.giveDisk(m.name)
		t.Cleanup(func() {
			if m.kill(); t.Failed() {
				out, _ := os.ReadFile(filepath.Join(m.dir, "out")) // it is missing if the server has not started
				t.Logf("the end of the output of %s %s:\n%s", s.script, s.file, out[max(0, len(out)-3000):])
			}
		})
		port := 10911 + 100*i
		if s.addr = "127.0.0.1:" + cmp.Or(s.keys["listenPort"], strconv.Itoa(port)); s.isBroker() && s.keys["listenPort"] == "" {
			s.env = append(s.env, fmt.Sprint("ROCKETD_LISTEN_PORT=", port), fmt.Sprint("ROCKETD_HA_LISTEN_PORT=", port+1))
		}
	}
	return c
}

// start starts the servers that are down and match.
func (c *sampleCluster) start(matches func(*sample) bool) {
	for i, s := range c.servers {
		m := c.machines[strconv.Itoa(i)]
		if m.process != nil || !matches(&s) {
			continue
		}
		in, err := target.Checkout(filepath.Join(m.dir, "store"))
		require.NoError(c.t, err)
		cmd := in.Command(s.script)
		if s.file != "" {
			cmd = in.Command(s.script, "-c", s.file)
		}
		cmd = m.disk.mounted(in.Home, cmd)
		alone := exec.Command("unshare", append([]string{"-m"}, cmd.Args...)...)
		alone.Dir, alone.Env = cmd.Dir, slices.Concat(cmd.Env, s.env, []string{"NAMESRV_ADDR=" + sampleNames, "ROCKETD_LOG_STDOUT=true"})
		m.process, err = target.Spawn(alone, filepath.Join(m.dir, "out"))
		require.NoError(c.t, err)
	}
}

func (c *sampleCluster) startAll() {
	c.start(func(s *sample) bool { return !s.isBroker() })
	c.start((*sample).isBroker)
}

func (c *sampleCluster) brokers() (brokers []*target.Cluster) {
	for _, s := range c.servers {
		if s.isBroker() && !s.isSlave() {
			brokers = append(brokers, &target.Cluster{Broker: &target.Server{Addr: s.addr}})
		}
	}
	return brokers
}

// requireStoresAtHome fails if a Broker stores elsewhere, such as in /tmp, where the power loss would miss it.
func (c *sampleCluster) requireStoresAtHome() {
	for i, s := range c.servers {
		if s.isBroker() {
			broker := target.Cluster{Broker: &target.Server{Addr: s.addr}}
			resp, err := broker.Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil))
			require.NoError(c.t, err)
			require.Contains(c.t, string(resp.Body), "storePathRootDir="+filepath.Join(c.machines[strconv.Itoa(i)].dir, "store")+"/")
		}
	}
}

// sampleLoad sends plain, delayed and scheduled messages, and some with WAIT=false, to each Broker.
type sampleLoad struct {
	mu    sync.Mutex
	acked map[string][]string // bodies by brokerName
}

var sampleProperties = []string{
	"", "", string(message.AppendProperty(nil, "WAIT", "false")),
	string(message.AppendProperty(nil, message.PropDelay, "1")), string(message.AppendProperty(nil, message.PropTimerDelayMs, "1000")),
}

func (l *sampleLoad) send(ctx context.Context, sender int, to *sample, properties string) {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	defer client.Close()
	for n := 0; ctx.Err() == nil; n++ {
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
			ProducerGroup: "cut_producer", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 1, Properties: properties,
		})
		body := fmt.Sprintf("<%d-%d>", sender, n)
		req.Body = []byte(body)
		if resp, err := client.Call(ctx, to.addr, target.Unrelayed(req)); err != nil || resp.Code != protocol.Success {
			time.Sleep(20 * time.Millisecond) // this Broker is not the master, or is down
			continue
		}
		l.mu.Lock()
		l.acked[to.keys["brokerName"]] = append(l.acked[to.keys["brokerName"]], body)
		l.mu.Unlock()
	}
}

// losePowerUnderLoad cuts the power of all servers while they acknowledge sends, and returns those bodies by brokerName.
func (c *sampleCluster) losePowerUnderLoad() map[string][]string {
	l := &sampleLoad{acked: map[string][]string{}}
	ctx, stop := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	groups := map[string]bool{}
	for i, s := range c.servers {
		if s.isBroker() && !s.isSlave() {
			groups[s.keys["brokerName"]] = true
			for kind, properties := range sampleProperties {
				running.Go(func() { l.send(ctx, i*len(sampleProperties)+kind, &s, properties) })
			}
		}
	}
	testkit.Eventually(c.t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return !slices.ContainsFunc(slices.Collect(maps.Keys(groups)), func(name string) bool { return len(l.acked[name]) < 300 })
	}, "each replica group acknowledges messages")
	c.requireStoresAtHome()
	c.losePower(slices.Collect(maps.Keys(c.machines))...)
	return l.acked
}

// requireOnSlaves fails unless the slave of each synchronous master has its messages without that master's help.
func (c *sampleCluster) requireOnSlaves(acked map[string][]string) {
	c.start((*sample).isSlave)
	for i, s := range c.servers {
		name := s.keys["brokerName"]
		isItsMaster := func(m sample) bool { return m.keys["brokerName"] == name && m.keys["brokerRole"] == "SYNC_MASTER" }
		if !s.isSlave() || !slices.ContainsFunc(c.servers, isItsMaster) {
			continue
		}
		var log []byte
		f, err := os.Open(filepath.Join(c.machines[strconv.Itoa(i)].store(), "store", "commitlog", "00000000000000000000"))
		if err == nil {
			log, err = io.ReadAll(io.LimitReader(f, 32<<20)) // the rest of the file is empty
			err = errors.Join(err, f.Close())
		}
		require.NoError(c.t, err)
		require.Empty(c.t, missing(acked[name], count(log)), "acknowledged messages that the slave of %s lacks, of %d", name, len(acked[name]))
	}
}

func missing(acked []string, times map[string]int) []string {
	return slices.DeleteFunc(slices.Clone(acked), func(body string) bool { return times[body] > 0 })
}

// With no keys and with each sample, consumers get every acknowledged message after all servers have lost power at once.
// To see it fail, run it with ROCKETD_FLUSH_DISK_TYPE=ASYNC_FLUSH.
func TestSamplesLosePower(t *testing.T) {
	target.RequireAlone(t)
	if _, err := os.Stat("/tmp/rmqstore"); err == nil { // the samples would continue with this machine's data
		target.Mount(t, "/tmp/rmqstore", 1<<16)
	}
	clusters := sampleClusters(t)
	for _, name := range slices.Sorted(maps.Keys(clusters)) {
		t.Run(name, func(t *testing.T) {
			c := newSampleCluster(t, clusters[name])
			c.startAll()
			byGroup := c.losePowerUnderLoad()
			c.requireOnSlaves(byGroup)
			c.startAll()
			acked := slices.Concat(slices.Collect(maps.Values(byGroup))...)
			lost := acked
			defer func() { t.Logf("%d of %d acknowledged messages are missing", len(lost), len(acked)) }()
			testkit.Eventually(t, func() bool {
				for _, broker := range c.brokers() {
					records, _ := broker.ReadQueues(topic, 1) // only a master responds
					times := map[string]int{}
					for _, r := range records {
						times[string(r.Body)]++
					}
					lost = missing(lost, times)
				}
				return len(lost) == 0
			}, "all acknowledged messages are delivered")
		})
	}
}
