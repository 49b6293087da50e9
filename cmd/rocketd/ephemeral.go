// SPDX-License-Identifier: Apache-2.0

// ephemeral.go: `standalone --ephemeral`, a test fixture for any language. It has free ports on loopback and a temporary
// store, prints its addresses as one line of JSON, and exits when its standard input closes.

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/run"
	"rocketd/internal/monitoring/web"
	"rocketd/store"
	"rocketd/tools/resources"
)

const (
	loopback          = "127.0.0.1"
	readyPollInterval = 2 * time.Millisecond
)

// fixture is the line that is printed when clients can connect.
type fixture struct {
	NamesrvAddr  string `json:"namesrvAddr"`
	BrokerAddr   string `json:"brokerAddr"`
	GRPCEndpoint string `json:"grpcEndpoint,omitempty"`
	HTTPAddr     string `json:"httpAddr"`
	Dir          string `json:"dir"`
	PID          int    `json:"pid"`
}

// startFixture is startProcess with a temporary home directory, which end removes. Standard output is kept for the fixture's line.
func startFixture() (*process, error) {
	dir, err := os.MkdirTemp("", "rocketd-")
	if err != nil {
		return nil, err
	}
	signal.Ignore(syscall.SIGPIPE) // the parent's end of a pipe closes when it is killed, and the directory must still be removed
	p := newProcess()
	p.home, p.out, p.fixture = dir, os.Stderr, &fixture{Dir: dir, PID: os.Getpid()}
	p.start("broker", brokerGCPercent)
	return p, nil
}

// isolate replaces the addresses and paths of a configuration, so that a fixture can use a real Broker's file without touching
// its store or its cluster.
func (p *process) isolate(cfg *broker.Config, o *options) (err error) {
	if cfg.BrokerRole == store.Slave || cfg.ElectionVoters != "" || cfg.EnableControllerMode || cfg.EnableDLegerCommitLog {
		return errors.New("--ephemeral runs a single master: remove brokerRole=SLAVE, electionVoters, enableControllerMode and enableDLegerCommitLog")
	}
	cfg.StorePathRootDir, cfg.StorePathCommitLog, cfg.ReadOnlyCommitLogStorePaths = filepath.Join(p.home, "store"), "", ""
	cfg.ArchiveURL = ""
	cfg.BindAddress, cfg.BrokerIP1, cfg.BrokerIP2, cfg.BrokerAddr = loopback, loopback, "", ""
	cfg.MetricsExporterType, cfg.MetricsPromExporterHost = web.Prom, loopback
	cfg.FetchNameSrvAddrByDNSLookup, cfg.FetchNamesrvAddrByAddressServer = false, false
	cfg.ListenPort, cfg.HAListenPort, cfg.RouteFiles, cfg.ConsoleWebhookURL = 0, 0, "", ""
	if cfg.ResourcesFile != "" { // the Broker is not told its file, which it would rewrite
		cfg.ResourcesFile = resources.Resolve(cfg.ResourcesFile, o.file)
	}
	freePort := func(addr *string) int32 {
		port, failure := p.ports.reserve(loopback, 0)
		*addr, err = net.JoinHostPort(loopback, strconv.Itoa(int(port))), errors.Join(err, failure)
		return port
	}
	f := p.fixture
	freePort(&f.NamesrvAddr)
	cfg.NamesrvAddr, cfg.MetricsPromExporterPort, o.namesrvAddr = f.NamesrvAddr, freePort(&f.HTTPAddr), f.NamesrvAddr
	if o.hasProxy() {
		proxy, failure := o.loadProxyConfig(cfg.RocketmqHome)
		if failure != nil {
			return failure
		}
		proxy.GrpcServerPort, proxy.RemotingListenPort = freePort(&f.GRPCEndpoint), 0
		o.proxy, o.proxyConfig = "true", proxy
	}
	return err
}

// report prints the fixture's line when the Broker has registered.
func (f *fixture) report(ctx context.Context, b brokerServer) error {
	select {
	case <-ctx.Done():
		return nil
	case <-b.Ready():
	}
	const timeout = 10 * time.Second
	for began := time.Now(); ctx.Err() == nil; run.Sleep(ctx, clockwork.NewRealClock(), readyPollInterval) {
		if err := b.CheckReady(); err == nil {
			f.BrokerAddr = b.Config().AdvertisedAddr()
			line, err := fastjson.Marshal(f)
			if err == nil {
				_, err = fmt.Printf("%s\n", line)
			}
			return err
		} else if time.Since(began) > timeout {
			return fmt.Errorf("the Broker is not ready after %v: %w", timeout, err)
		}
	}
	return nil
}

// untilInputCloses returns a context that ends with standard input. A killed test process runs no cleanup, but its pipes close.
func (p *process) untilInputCloses(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	run.Spawn("standard input", func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the input too
		p.announce("Standard input is closed, so the servers stop")
	})
	return ctx
}
