// SPDX-License-Identifier: Apache-2.0

// servers.go: assembles the servers as cmd/rocketd does. Each function runs until its process stops, without cluster.mu.

package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/run"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
	"rocketd/namesrv"
	"rocketd/namesrv/controller"
	"rocketd/remoting"
	"rocketd/store/archive"
)

// clock is virtual, and shows the wall time of the calling process (package sched).
var clock = clockwork.NewRealClock()

// busyClock simulates a slow CPU: each reading takes the host's cpuDelay. Computation takes no virtual time otherwise,
// so no service would ever have a backlog.
type busyClock struct {
	clockwork.Clock
	host *host
}

func (c busyClock) Now() time.Time {
	time.Sleep(time.Duration(c.host.cpuDelay.Load()))
	return c.Clock.Now()
}

func (c *cluster) serveBroker(p *process) error { return c.serveBrokerAs(p, p.host) }

// serveBrokerAs runs a Broker with the configuration of the given replica.
func (c *cluster) serveBrokerAs(p *process, replica *host) error {
	h := p.host
	h.c.mu.Lock()
	cfg, err := c.brokerConfig(replica)
	deps := broker.Deps{
		FS: p.fs, Clock: busyClock{clock, h}, Log: p.log, Listen: p.net.Listen, Dial: p.net.Dial,
		Host: broker.Host{Name: h.name, IP: h.ip.String(), PID: 1 + h.rand.IntN(30000), MemoryBytes: 8 << 30,
			BootID: fmt.Sprintf("%x-0000-0000-0000-%012d", h.ip.As4(), h.boots)},
		LookupHost: func(_ context.Context, name string) ([]string, error) { return []string{name}, nil },
		OpenBucket: func(b archive.Bucket) (archive.Objects, error) { return bucketClient{c, p, b.Prefix}, nil },
	}
	h.c.mu.Unlock()
	if err != nil {
		return err
	}
	var server brokerServer
	if c.plan.Mode.FailsOver() {
		server, err = broker.NewMember(cfg, deps, func(cfg election.Config) broker.Vote { return vote.New(cfg) })
	} else {
		server, err = broker.New(cfg, deps)
	}
	if err != nil {
		return err
	}
	p.addSyncCheck(server.CheckInSync)
	if c.plan.HasLocalProxies() {
		return p.runWithProxy(server)
	}
	return server.Run(p.ctx)
}

func (c *cluster) serveNameServer(p *process) error {
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress, cfg.KVConfigPath = p.host.ip.String(), "/namesrv/kvConfig.json"
	cfg.SupportActingMaster = c.plan.Mode == history.ActingMaster
	cfg.NotifyMinBrokerIDChanged = cfg.SupportActingMaster && c.plan.Seed%2 == 0
	server, err := namesrv.New(cfg, namesrv.Deps{FS: p.fs, Clock: clock, Log: p.log, Listen: p.net.Listen, Dial: p.net.Dial})
	if err != nil {
		return err
	}
	p.addSyncCheck(func(context.Context) error { return server.CheckReady() })
	parts := run.NewGroup(p.ctx)
	parts.Go(0, "namesrv", server.Run)
	if c.nameServerVotes() && p.host == c.nameServers[0] {
		for _, g := range c.groups {
			parts.Go(0, "voter", func(ctx context.Context) error { return c.serveVoter(ctx, p, &cfg, g) })
		}
	}
	return parts.Wait()
}

func (c *cluster) serveVoter(ctx context.Context, p *process, cfg *namesrv.Config, g *group) error {
	voters, err := election.ParseVoters(c.electionVoters(g))
	if err != nil {
		return err
	}
	links, err := innerlink.New(cfg.InnerConfig, cfg.TLSConfig, remoting.Credentials{}, p.log)
	if err != nil {
		return err
	}
	node := vote.New(election.Config{Voters: voters, Bind: cfg.BindAddress, FS: p.fs, Dir: fmt.Sprint("/namesrv/election-", g.raftPort),
		Clock: clock, Log: p.log, Listen: links.Listen(p.net.Listen), Dial: links.Dial(p.net.Dial), Aside: true})
	p.addSyncCheck(func(context.Context) error { return node.CheckVoter() })
	return node.Run(ctx)
}

func (c *cluster) serveController(p *process) error {
	cfg := controller.DefaultConfig()
	cfg.DLedgerGroup, cfg.DLedgerPeers, cfg.DLedgerSelfID = "controllers", dledgerPeers(c.controllers, controllerPort), dledgerID(p.host)
	cfg.BindAddress, cfg.ControllerStorePath = p.host.ip.String(), "/controller"
	if admin := c.credentials(); admin.AccessKey != "" { // a controller signs its requests only if it authenticates the Brokers
		cfg.AuthenticationEnabled, cfg.InnerClientCredentials = true, workload.InnerCredentials
		cfg.InitAuthenticationUser = fmt.Sprintf(`{"username":%q,"password":%q}`, admin.AccessKey, admin.SecretKey)
	}
	server, err := controller.New(cfg, controller.Deps{FS: p.fs, Clock: clock, Log: p.log, Listen: p.net.Listen, Dial: p.net.Dial})
	if err != nil {
		return err
	}
	p.addSyncCheck(server.CheckInSync)
	return server.Run(p.ctx)
}
