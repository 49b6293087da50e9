// SPDX-License-Identifier: Apache-2.0

// voter.go: a NameServer as the third Raft voter (a witness) for replica groups of two Brokers.

package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"

	"rocketd/internal/auth"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/metrics"
	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/namesrv"
	"rocketd/remoting"
)

// startVoters starts one Raft voter for each replica group in electionVoters. A voter that fails does not stop the
// NameServer.
func (p *process) startVoters(g *run.Group, cfg *namesrv.Config, w *web.Server, rejections *diagnostics.Recorder) error {
	registry := prometheus.WrapRegistererWith(cfg.Labels("", "nameserver", ""), w.Metrics())
	if cfg.ElectionVoters == "" {
		return nil
	}
	log := p.log.With().Str("part", "election").Logger()
	credentials, err := auth.InnerKeys(cfg.InnerClientCredentials)
	if err != nil {
		return err
	}
	links, err := innerlink.New(cfg.InnerConfig, cfg.TLSConfig, credentials, log)
	if err != nil {
		return err
	}
	alternate, err := auth.AlternateKeys(cfg.InnerAlternateCredentials)
	if err != nil {
		return err
	}
	links.AcceptAlternate(alternate)
	links.RecordRejections(rejections)
	links.Protect(innerlink.MainPort{ACL: cfg.ProtectsVoter(), Trust: cfg.Trust, Authenticated: cfg.Authenticated})
	for list := range strings.SplitSeq(cfg.ElectionVoters, ",") {
		if strings.TrimSpace(list) == "" {
			continue
		}
		voters, err := election.ParseVoters(list)
		if err != nil {
			return err
		}
		_, port, err := net.SplitHostPort(election.AddrOf(voters, 0))
		if err != nil {
			return fmt.Errorf("electionVoters=%s: the list has no voter with id 0, which is the NameServer's id", list)
		}
		var node *vote.Node
		links := links.ForVoters(func(context.Context) []string { return election.Addrs(node.KnownVoters()) })
		node = vote.New(election.Config{
			Voters: voters, Bind: remoting.BareHost(cfg.BindAddress), Dir: filepath.Join(filepath.Dir(cfg.KVConfigPath), "election-"+port),
			Clock: clockwork.NewRealClock(), Log: log, Listen: links.Listen(p.listenFor(raftPurpose)), Dial: links.Dial(new(net.Dialer).DialContext), Aside: true,
		})
		if err := registry.Register(voterMetric(node, port)); err != nil {
			return err
		}
		w.Add(voterHealth{node, port})
		g.Go(stageNamesrv, "voter "+port, node.Run)
	}
	return nil
}

// voterHealth affects only /readyz?sync: a NameServer serves topic routes without its vote.
type voterHealth struct {
	node *vote.Node
	port string
}

func (voterHealth) CheckReady() error { return nil }

func (v voterHealth) CheckInSync(context.Context) error {
	if err := v.node.CheckVoter(); err != nil {
		return fmt.Errorf("the election on port %s: %w", v.port, err)
	}
	return nil
}

func voterMetric(node *vote.Node, port string) prometheus.Collector {
	return metrics.Value("rocketd_namesrv_can_vote", "1 if this NameServer can vote in the replica group's master election, else 0.", func() int {
		if node.Votes() {
			return 1
		}
		return 0
	}, "port", port)
}
