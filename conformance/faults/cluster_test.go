// SPDX-License-Identifier: Apache-2.0

// Package faults_test injects faults into real clusters and checks that mqadmin doctor reports each, and that healthy
// workloads raise no finding. Each doctor run is a new invocation, so it knows only what the servers have recorded.
//
// cluster_test.go: in-process servers on sockets, with disks in memory and a Broker clock that can be advanced.
package faults_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/conf"
	"rocketd/conformance/target"
	"rocketd/internal/auth"
	"rocketd/internal/base/vfs"
	"rocketd/namesrv"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/mqadmin"
)

const (
	waitTimeout = 90 * time.Second

	// shortThresholds let faults appear within seconds.
	shortThresholds   = "restart=2s,messageAge=2s,stall=2s,job=4s,lagAge=3s,failureDuration=2s,timerDelay=2s"
	defaultThresholds = ""
)

type cluster struct {
	t          *testing.T
	thresholds string
	clock      *target.MovableClock
	names      []string
	master     string // the address of the first Broker
	grpc       string
	keys       remoting.Credentials // of mqadmin
	guard      *auth.Guard          // of the first Broker, with access control
	site       site

	mu      sync.Mutex // held while the doctor runs
	lastRun time.Time
	last    diagnosis
}

// server can be stopped and started again with the same address and disk.
type server struct {
	addr   string
	disk   *vfs.Mem
	log    syncBuffer
	launch func() (run func(context.Context) error, ready <-chan struct{})
	stop   func()
	broker *broker.Broker
}

type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func newCluster(t *testing.T, thresholds string) *cluster {
	return &cluster{t: t, thresholds: thresholds, clock: target.NewMovableClock()}
}

// standalone returns a cluster with a NameServer, broker-a and its Proxy.
func standalone(t *testing.T, thresholds string, keys ...string) (*cluster, *server) {
	c := newCluster(t, thresholds)
	c.addNameServer()
	b := c.addBroker("broker-a", keys...)
	c.addProxy(b)
	return c, b
}

func (c *cluster) freeAddr() (addr string, port int) {
	port, err := target.FreePort()
	require.NoError(c.t, err)
	return fmt.Sprint("127.0.0.1:", port), port
}

// configure applies key=value lines as a configuration file does. Later lines override earlier ones.
func (c *cluster) configure(cfg any, lines ...string) {
	file := filepath.Join(c.t.TempDir(), "server.conf")
	require.NoError(c.t, os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600))
	_, err := conf.Load(file, cfg)
	require.NoError(c.t, err)
}

func (c *cluster) start(s *server) {
	run, ready := s.launch()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	select {
	case <-ready:
	case err := <-done:
		cancel()
		c.t.Fatalf("%s failed to start: %v", s.addr, err)
	}
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			c.t.Errorf("%s failed: %v", s.addr, err)
		}
	})
	c.t.Cleanup(s.stop)
}

func (c *cluster) addNameServer(keys ...string) *server {
	addr, port := c.freeAddr()
	s, cfg := &server{addr: addr, disk: vfs.NewMem()}, namesrv.DefaultConfig()
	c.configure(&cfg, append([]string{fmt.Sprint("listenPort=", port), "bindAddress=127.0.0.1", "kvConfigPath=/namesrv/kvConfig.json"}, keys...)...)
	s.launch = func() (func(context.Context) error, <-chan struct{}) {
		ns, err := namesrv.New(cfg, namesrv.Deps{FS: s.disk, Clock: clockwork.NewRealClock(), Log: zerolog.New(&s.log), Listen: net.Listen})
		require.NoError(c.t, err)
		return ns.Run, ns.Ready()
	}
	c.start(s)
	c.names = append(c.names, addr)
	return s
}

var slaveKeys = []string{"brokerId=1", "brokerRole=SLAVE"}

func (c *cluster) addBroker(name string, keys ...string) *server {
	addr, port := c.freeAddr()
	s, cfg := &server{addr: addr, disk: vfs.NewMem()}, broker.DefaultConfig()
	c.configure(&cfg, append([]string{
		"brokerName=" + name, fmt.Sprint("listenPort=", port), "bindAddress=127.0.0.1", "brokerIP1=127.0.0.1", "brokerIP2=127.0.0.1",
		"namesrvAddr=" + strings.Join(c.names, ";"), "registerNameServerPeriod=10000", "storePathRootDir=/store", "storePathCommitLog=/store/commitlog",
		"mappedFileSizeCommitLog=8388608", "mappedFileSizeConsumeQueue=60000", "maxHashSlotNum=1000", "maxIndexNum=100000", "maxMessageSize=65536",
		"messageDelayLevel=1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s", "channelExpiredTimeout=86400000",
		"autoCreateTopicEnable=false", "autoCreateSubscriptionGroup=false",
	}, keys...)...)
	s.launch = func() (func(context.Context) error, <-chan struct{}) {
		var err error
		s.broker, err = broker.New(cfg, broker.Deps{FS: s.disk, Clock: c.clock, Log: zerolog.Nop(), Host: broker.Host{Name: "host", PID: os.Getpid(), IP: "127.0.0.1"}})
		require.NoError(c.t, err)
		return s.broker.Run, s.broker.Ready()
	}
	c.start(s)
	c.master = cmp.Or(c.master, addr)
	c.awaitRegistered(c.t, c.names[0], addr)
	return s
}

func (c *cluster) addProxy(b *server) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(c.t, err)
	cfg := proxy.DefaultConfig()
	cfg.GrpcServerPort, cfg.MinInvisibleTimeMs = int32(l.Addr().(*net.TCPAddr).Port), 1000
	p, err := proxy.New(cfg, proxy.Deps{
		Brokers: proxy.Own(b.broker, nil, zerolog.Nop()), Guard: b.broker.Guard, Clock: c.clock, Log: zerolog.Nop(),
	})
	require.NoError(c.t, err)
	ready := make(chan struct{})
	close(ready)
	c.grpc = l.Addr().String()
	c.start(&server{addr: c.grpc, launch: func() (func(context.Context) error, <-chan struct{}) {
		return func(ctx context.Context) error { return p.Run(ctx, l) }, ready
	}})
}

// admin returns an admin client with its own connections.
func (c *cluster) admin(t *testing.T) *adminclient.Admin {
	cfg := remoting.DefaultClientConfig()
	if c.keys.AccessKey != "" {
		cfg.Signer = c.keys
	}
	client := remoting.NewClient(cfg, nil, zerolog.Nop(), nil)
	t.Cleanup(func() { _ = client.Close() })
	return &adminclient.Admin{
		Ctx: context.Background(), Client: client, Names: c.names, Clock: clockwork.NewRealClock(), Timeout: 20 * time.Second, Warn: func(error) {},
	}
}

func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for began := time.Now(); !condition(); time.Sleep(50 * time.Millisecond) {
		require.Less(t, time.Since(began), waitTimeout, "timed out waiting for %s", what)
	}
}

func (c *cluster) awaitRegistered(t *testing.T, nameServer, addr string) {
	a := c.admin(t)
	a.Names = []string{nameServer}
	await(t, "the registration of "+addr, func() bool { name, _ := a.NameAt(addr); return name != "" })
}

// mqadmin runs a command with --strict and returns its output and exit code.
func (c *cluster) mqadmin(args ...string) (stdout, stderr string, code int) {
	var out, errs strings.Builder
	env := map[string]string{
		"NAMESRV_ADDR": strings.Join(c.names, ";"), "ROCKETMQ_ACCESS_KEY": c.keys.AccessKey, "ROCKETMQ_SECRET_KEY": c.keys.SecretKey, "USER": "operator",
	}
	code = mqadmin.Main(append(args, "--strict"), &out, &errs, func(key string) string { return env[key] })
	return out.String(), errs.String(), code
}

type finding struct {
	ID                                                 string `json:"findingId"`
	Type, Severity, Subject, Summary, Evidence, Advice string
	ServerSide                                         bool
}

type diagnosis struct {
	Findings           []finding
	Checked, Unchecked []string
	Notes              []string
	Results            []struct{ Type, Severity, Subject, Summary, Evidence, Advice string }
	Proxies            []struct{ Online bool }
	Incomplete         bool
	Dismissed          []struct{ FindingID, By string }

	exitCode int
}

// diagnose returns the result of a doctor run that started after this call. Concurrent callers share one run.
func (c *cluster) diagnose(t *testing.T) diagnosis {
	called := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastRun.Before(called) {
		began := time.Now()
		out, errs, code := c.mqadmin("doctor", "-o", "json", "--thresholds="+c.thresholds)
		result := diagnosis{exitCode: code}
		require.NoError(t, json.Unmarshal([]byte(out), &result), "%s%s", out, errs)
		require.NotEmpty(t, result.Checked, "%s%s", out, errs)
		for _, r := range result.Results {
			require.NotContains(t, []string{r.Type, r.Severity, r.Subject, r.Summary, r.Evidence, r.Advice}, "")
		}
		c.lastRun, c.last = began, result
	}
	return c.last
}
