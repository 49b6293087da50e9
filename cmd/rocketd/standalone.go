// SPDX-License-Identifier: Apache-2.0

// standalone.go: `rocketd standalone`, which bin/standalone runs: a NameServer and a Broker in one process, with no
// configuration needed.

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rocketd/broker"
	"rocketd/internal/auth"
	"rocketd/internal/base/run"
	"rocketd/internal/monitoring/web"
	"rocketd/namesrv"
	"rocketd/remoting"
)

// standaloneKeys are the NameServer keys that standalone reads in addition to the Broker's.
type standaloneKeys struct {
	AuthenticationEnabled bool `conf:"namesrvAuthenticationEnabled,static"`

	followsBroker bool // the key is not set, and the Broker's ACL has enabled it
}

// followBrokerACL protects the NameServer of standalone if its Broker has ACL, unless the user has decided.
func (o *options) followBrokerACL(cfg *broker.Config) {
	if o.standalone != nil && hasACL(cfg) && !slices.Contains(o.chosen, nameServerAuthKey) {
		*o.standalone = standaloneKeys{AuthenticationEnabled: true, followsBroker: true}
		o.sources.mark("the Broker's ACL", o.standalone)
	}
}

// extraTargets returns the structs besides the Broker's that the configuration file and the environment fill.
func (o *options) extraTargets() []any {
	if o.standalone == nil {
		return nil
	}
	return []any{o.standalone}
}

func standaloneCommand() *cobra.Command {
	o := options{proxy: proxyIfPortFree, standalone: new(standaloneKeys)}
	cmd := &cobra.Command{Use: "standalone", Short: "Run a NameServer and a Broker in one process", Args: cobra.ArbitraryArgs}
	o.bindBroker(cmd, "standalone")
	cmd.Flags().BoolVar(&o.ephemeral, "ephemeral", false, "")
	_ = cmd.Flags().MarkHidden("ephemeral") // brokerHelpFooter describes it
	cmd.RunE = func(_ *cobra.Command, args []string) error { return o.serveBroker(args, o.standalone.nameServerConfig) }
	return cmd
}

// keepStandaloneLocal keeps a standalone Broker from joining another cluster by accident. NAMESRV_ADDR is often
// exported for other programs, so only the port of its first address is used. With -n or namesrvAddr, the first address
// must be local.
func (o *options) keepStandaloneLocal(cfg *broker.Config, warn func(string)) error {
	first, rest, _ := strings.Cut(strings.Trim(cfg.NamesrvAddr, "; "), ";")
	colon := strings.LastIndexByte(first, ':')
	if colon < 0 {
		return nil
	}
	local := isThisMachine(strings.Trim(first[:colon], "[]"))
	inherited := o.namesrvAddr == "" && cfg.NamesrvAddr == os.Getenv("NAMESRV_ADDR")
	switch {
	case !inherited && !local:
		return fmt.Errorf("namesrvAddr=%s: standalone runs its own NameServer, so the first address must be on this machine; "+
			"use mqbroker to join another cluster", cfg.NamesrvAddr)
	case !inherited || local && rest == "":
		return nil
	case !local:
		first = "127.0.0.1" + first[colon:]
	}
	warn(fmt.Sprintf("NAMESRV_ADDR=%s names other NameServers: standalone registers only with its own, %s. Give that address to clients and tools",
		cfg.NamesrvAddr, first))
	cfg.NamesrvAddr = first
	return nil
}

// isThisMachine reports whether a host name or IP address belongs to one of this machine's interfaces.
func isThisMachine(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		ip, err = resolveHost(host)
	}
	if host == "" || ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	return err == nil && slices.ContainsFunc(hostNetworks(), func(n broker.HostNetwork) bool { return n.Addr.Addr() == ip.Unmap() })
}

// nameServerConfig returns the configuration of the in-process NameServer, which listens on the Broker's
// bindAddress, and on the port of its first NameServer address.
func (k *standaloneKeys) nameServerConfig(cfg *broker.Config) (namesrv.Config, error) {
	namesrvConfig := namesrv.DefaultConfig()
	if cfg.NamesrvAddr == "" {
		cfg.NamesrvAddr = net.JoinHostPort("127.0.0.1", strconv.Itoa(int(namesrvConfig.ListenPort)))
	}
	first, _, _ := strings.Cut(cfg.NamesrvAddr, ";")
	port, err := strconv.Atoi(first[strings.LastIndexByte(first, ':')+1:])
	if host := remoting.BareHost(cfg.BindAddress); host != "" && !net.ParseIP(host).IsUnspecified() {
		namesrvConfig.BindAddress = cfg.BindAddress
		cfg.NamesrvAddr = net.JoinHostPort(host, strconv.Itoa(port)) + cfg.NamesrvAddr[len(first):]
	}
	namesrvConfig.ListenPort = int32(port)
	namesrvConfig.AccessSettings = namesrv.AccessSettings{
		AuthenticationEnabled:     k.AuthenticationEnabled,
		AuthenticationDryRun:      cfg.AuthenticationDryRun,
		InnerClientCredentials:    cfg.InnerClientCredentials,
		InnerAlternateCredentials: cfg.InnerAlternateCredentials,
		InitAuthenticationUser:    cfg.InitAuthenticationUser,
	}
	if k.followsBroker {
		if inner, _ := auth.InnerKeys(cfg.InnerClientCredentials); inner.AccessKey == "" { // the Broker reports an error
			cfg.RegistrationKeys = remoting.Credentials{AccessKey: "standalone-" + rand.Text(), SecretKey: rand.Text()}
		}
		namesrvConfig.Local = &namesrv.LocalBroker{Keys: cfg.RegistrationKeys}
	}
	namesrvConfig.ConfigBlackList += ";" + cfg.ConfigBlackList
	namesrvConfig.TLSConfig = cfg.TLSConfig
	namesrvConfig.ProxyProtocolTrustedAddresses = cfg.ProxyProtocolTrustedAddresses
	namesrvConfig.MetricsLabel = cfg.MetricsLabel                                     // both servers export metrics on one port
	namesrvConfig.MaxFrameBytes = max(namesrvConfig.MaxFrameBytes, cfg.MaxFrameBytes) // the Broker's registration can be this large
	return namesrvConfig, err
}

// startStandalone starts a NameServer and, once it is ready, the Broker, so that the first registration succeeds.
func (p *process) startStandalone(g *run.Group, namesrvConfig namesrv.Config, w *web.Server, b brokerServer) error {
	if namesrvConfig.Local != nil {
		namesrvConfig.Local.Guard = b.Guard
	}
	n, err := p.startNameServer(g, namesrvConfig, w, nil)
	if err != nil {
		return err
	}
	g.Go(stageBroker, "start", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-n.Ready():
			p.startBroker(g, b)
		}
		return nil
	})
	return nil
}
