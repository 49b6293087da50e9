// SPDX-License-Identifier: Apache-2.0

// register.go: the configuration of NameServer discovery and registration, and the construction of the Registrar.

package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"rocketd/broker/internal/registrar"
	"rocketd/internal/base/run"
	"rocketd/internal/base/settings"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// DiscoverySettings configure how the Broker finds the NameServers and registers with them.
type DiscoverySettings struct {
	// The NameServers, as `host:port;host:port`. Can also be set with `NAMESRV_ADDR`.
	NamesrvAddr string `conf:"namesrvAddr,static"`
	// Resolve the hosts in `namesrvAddr` with DNS, and treat every address as a NameServer.
	FetchNameSrvAddrByDNSLookup bool `conf:"fetchNameSrvAddrByDnsLookup,static"`
	// Interval in milliseconds between DNS lookups of the NameServers.
	UpdateNameServerAddrPeriod int32 `conf:"updateNameServerAddrPeriod,static"`
	// If `namesrvAddr` is empty, fetch the list of NameServers from an HTTP address server.
	FetchNamesrvAddrByAddressServer bool `conf:"fetchNamesrvAddrByAddressServer,static"`
	// Interval in milliseconds between requests to the HTTP address server.
	FetchNamesrvAddrInterval int64 `conf:"fetchNamesrvAddrInterval,static"`
	// The host of the HTTP address server, with a port if it is not 8080.
	RMQAddressServerDomain string `conf:"rmqAddressServerDomain,static"`
	// The part of the address server's URL that follows `/rocketmq/`.
	RMQAddressServerSubGroup string `conf:"rmqAddressServerSubGroup,static"`
	// Interval in milliseconds between registrations with the NameServers, clamped to between 10 s and 60 s.
	RegisterNameServerPeriod int32 `conf:"registerNameServerPeriod,hot"`
	// Timeout in milliseconds of a registration with a NameServer.
	RegisterBrokerTimeoutMills int32 `conf:"registerBrokerTimeoutMills,hot"`
	// Compress registrations.
	CompressedRegister bool `conf:"compressedRegister,hot"`
	// Register all topics after each change; Apache RocketMQ registers only the changed topic with this key. If false,
	// changed topics are registered first, with NameServers for which that is safe.
	EnableSingleTopicRegister bool `conf:"enableSingleTopicRegister,hot"`

	// RegistrationKeys sign the requests to the NameServers if there are no internal credentials. Only standalone sets them.
	RegistrationKeys remoting.Credentials
}

func defaultDiscoverySettings() DiscoverySettings {
	return DiscoverySettings{
		UpdateNameServerAddrPeriod: 120_000,
		FetchNamesrvAddrInterval:   10_000,
		RMQAddressServerDomain:     "jmenv.tbsite.net",
		RMQAddressServerSubGroup:   "nsaddr",
		RegisterNameServerPeriod:   30_000,
		RegisterBrokerTimeoutMills: 24_000,
	}
}

// CheckNameServers validates a value of namesrvAddr, with the same rules and error text as Java.
func CheckNameServers(list string) error {
	for addr := range strings.SplitSeq(strings.TrimRight(list, ";"), ";") {
		if addr == "" && list == "" {
			return nil
		}
		host, port, err := net.SplitHostPort(strings.TrimSpace(addr))
		number, portErr := strconv.ParseUint(port, 10, 16)
		if errors.Join(err, portErr) != nil || host == "" || number == 0 {
			list = settings.Hide("namesrvAddr", list)
			return fmt.Errorf("The Name Server Address[%s] illegal, please set it as follows, \"127.0.0.1:9876;192.168.0.1:9876\"", list) //nolint:staticcheck // Java's text
		}
	}
	return nil
}

func (c *DiscoverySettings) discovery() registrar.Discovery {
	d := registrar.Discovery{NamesrvAddr: c.NamesrvAddr, DNS: c.FetchNameSrvAddrByDNSLookup}
	switch {
	case c.NamesrvAddr == "" && c.FetchNamesrvAddrByAddressServer:
		host := c.RMQAddressServerDomain
		if !strings.Contains(host, ":") {
			host += ":8080"
		}
		d.URL = "http://" + host + "/rocketmq/" + c.RMQAddressServerSubGroup
		d.Interval = max(time.Duration(c.FetchNamesrvAddrInterval)*time.Millisecond, time.Second)
	case c.NamesrvAddr != "" && d.DNS:
		d.Interval = max(time.Duration(c.UpdateNameServerAddrPeriod)*time.Millisecond, time.Second)
	}
	return d
}

func (c *Config) registrarSettings() *registrar.Settings {
	return &registrar.Settings{
		Cluster: c.BrokerClusterName, Name: c.BrokerName, ID: c.BrokerID, Permission: c.BrokerPermission, HAAddr: c.haAddr(),
		Addr: c.AdvertisedAddr(), IP: c.BrokerIP1, BrokerAddr: c.BrokerAddr, Port: c.ListenPort,
		Discovery: c.discovery(),
		Period:    time.Duration(min(max(c.RegisterNameServerPeriod, 10_000), 60_000)) * time.Millisecond,
		Timeout:   time.Duration(c.RegisterBrokerTimeoutMills) * time.Millisecond,
		Compress:  c.CompressedRegister, FullOnly: c.EnableSingleTopicRegister,

		ActingMaster: c.EnableSlaveActingMaster, NotActiveTimeoutMs: c.BrokerNotActiveTimeoutMillis,
		HeartbeatInterval: period(c.BrokerHeartbeatInterval), HeartbeatTimeout: period(c.SendHeartbeatTimeoutMillis),
	}
}

// newRegistrar creates the Broker's Registrar. detectedIP is the auto-detected brokerIP1, or "" if it was configured.
func (b *Broker) newRegistrar(client *remoting.Client, detectedIP string) *registrar.Registrar {
	return registrar.New(registrar.Deps{
		Clock: b.clock, Log: b.log, Client: signedWith(b.cfg.Load().RegistrationKeys, client), Dial: b.deps.Dial, LookupHost: b.deps.LookupHost,
		Connect: func(ctx context.Context, addr string) (<-chan struct{}, error) {
			peer, err := client.Peer(ctx, addr)
			if conn, ok := peer.(interface{ Closed() <-chan struct{} }); ok {
				return conn.Closed(), nil
			}
			return nil, err
		},
		Host: registrar.Host{DetectedIP: detectedIP, Networks: b.deps.Host.networks, Listener: b.lifecycle.addr.Load},
		Settings: func() *registrar.Settings {
			s := b.cfg.Load().registrarSettings()
			if b.drain != nil && b.drain.State() != diagnostics.NotDraining { // nil during New
				s.Permission &^= protocol.PermWrite
			}
			return s
		},
		Topics: func() registrar.Topics {
			topics, version := b.topics.All()
			b.replication.StampVersion(&version)
			return registrar.Topics{Configs: topics, Version: version, BootMs: b.lifecycle.bootMs, Mappings: b.static.Registered(topics)}
		},
		ChangedTopics: func(counter int64) (registrar.Topics, bool) {
			c := b.topics.ChangedSince(counter)
			if c == nil {
				return registrar.Topics{}, false
			}
			b.replication.StampVersion(&c.Version)
			return registrar.Topics{Configs: c.Entries, Version: c.Version, BootMs: b.lifecycle.bootMs, Mappings: b.static.Registered(c.Entries)}, true
		},
		Online:      func() <-chan struct{} { return b.replication.Online() },
		NeedsMaster: func() bool { return b.replication.SeeksMaster() },
		Deposed:     func() bool { return b.replication.Deposed() },
		ReplicaID:   func() int64 { return b.replication.ReplicaID() },
		NonEmpty:    func() bool { return b.store.Marks().Appended > 0 },
		Draining:    func() bool { return b.drain.State() != diagnostics.NotDraining },
		OnMarkers: func(markers []string) {
			if err := b.namespaces.Learn(markers); err != nil {
				b.log.Warn().Err(err).Msg("failed to save the declaration of a namespace; the next registration retries it")
			}
		},
		OnRegistered: func(result *protocol.RegisterBrokerResult, orderedTopics map[string]string) error {
			b.replication.SetMaster(result)
			return markOrdered(b.topics, orderedTopics)
		},
	})
}

func (b *Broker) runRegistration(ctx context.Context) error {
	g := run.NewGroup(ctx)
	b.replication.JoinCluster(ctx, g)
	if b.lifecycle.wasMaster && !b.IsMaster() {
		b.awaitSuccessor(ctx)
	}
	g.Go(0, "registrar", b.registrar.Run)
	return g.Wait()
}

// markOrdered sets Order on the topics that a NameServer lists as ordered. As in Java, the flag is never cleared.
func markOrdered(topics *metadata.Topics, ordered map[string]string) error {
	var changed []*protocol.TopicConfig
	for name := range ordered {
		if topic, ok := topics.Get(name); ok && !topic.Order {
			marked := *topic
			marked.Order = true
			changed = append(changed, &marked)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return topics.PutAll(changed)
}
