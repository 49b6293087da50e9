// SPDX-License-Identifier: Apache-2.0

// remoting.go: connects the relay for remoting clients (internal/relay) to remotingListenPort, and exports the metrics.

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/metrics"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy/internal/backend"
	"rocketd/proxy/internal/relay"
	"rocketd/proxy/internal/transport"
	"rocketd/remoting"
)

// accessAddr returns the host and port for the topic routes of remoting clients. The host may be empty.
func (c *Config) accessAddr() (host, port string, err error) {
	host, port, err = net.SplitHostPort(c.RemotingAccessAddr)
	if err != nil {
		host, port = remoting.BareHost(c.RemotingAccessAddr), strconv.Itoa(int(c.RemotingListenPort))
	} else if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "", "", fmt.Errorf("remotingAccessAddr=%q: a port from 1 to 65535 is needed", c.RemotingAccessAddr)
	}
	if host != "" && !remoting.IsHost(host) {
		return "", "", fmt.Errorf("remotingAccessAddr=%q: HOST or HOST:PORT is needed", c.RemotingAccessAddr)
	}
	return host, port, nil
}

// newRelay returns the server for remoting clients, or nil if Brokers is not one of this package's implementations.
func (s *Server) newRelay(limiter *remoting.ConnLimiter) *relay.Server {
	cfg := relay.Config{Guard: s.guard, CheckSend: s.checkRelayedSend, Limiter: limiter, Clock: wall, Log: s.Log, Rejections: s.rejections}
	cfg.AccessHost, cfg.AccessPort, _ = s.cfg.accessAddr() // Validate has reported the error
	cfg.CheckUsersLoaded = s.checkUsersLoaded
	switch brokers := s.Brokers.(type) {
	case *Cluster:
		cfg.Cluster = signingCluster{brokers.backend, brokers.clientSigner}
	case *localBroker:
		cfg.Cluster, cfg.Local = brokers.Remote(), brokers.broker
	default:
		return nil
	}
	cfg.Qualifies = s.Brokers.QualifiesNamespace
	return relay.New(cfg)
}

// signingCluster applies enableAclRpcHookForClusterMode to the Broker connections of remoting clients.
type signingCluster struct {
	*backend.Cluster
	signer remoting.Signer // may be nil
}

func (cl signingCluster) NewClient(callbacks *remoting.Mux) *remoting.Client {
	return cl.NewSigningClient(callbacks, cl.signer)
}

// acceptRemoting passes the connection of a remoting client to the relay, or returns the reason to close it.
func (s *Server) acceptRemoting(nc net.Conn, slot *remoting.ConnSlot, isTLS bool) error {
	switch {
	case s.relay == nil || int32(remoting.AddrPort(nc.LocalAddr().String()).Port()) != s.cfg.RemotingListenPort:
		return transport.ErrRemotingClient
	case isTLS && s.cfg.TLS.RequiresCertificates() && !certs.HasPeerCertificate(nc):
		return errors.New("tls.server.need.client.auth=require: the remoting client has presented no certificate")
	}
	s.relay.Accept(nc, slot)
	return nil
}

// checkRelayedSend applies enableTopicMessageTypeCheck to the send of a remoting client.
func (s *Server) checkRelayedSend(ctx context.Context, topic, properties string) error {
	if _, transferred := message.Property(properties, message.PropTransferFlag); transferred || !s.cfg.EnableTopicMessageTypeCheck || message.ValidTopic(topic) != nil {
		return nil //nolint:nilerr // the Broker rejects an invalid topic name
	}
	parts, _ := s.Brokers.Parts(ctx, topic) // if the type is unknown, the Broker decides
	if local, ok := s.Brokers.(*localBroker); ok && len(parts) == 0 {
		parts, _ = convertParts(local.Remote().Parts(ctx, topic))
	}
	if len(parts) == 0 {
		return nil
	}
	if err := s.checkMessageType(parts, typeOf(message.ParseProperties(properties))); err != nil {
		return failure.MessageType.Errorf(protocol.MessageIllegal, "%s", statusOf(err).GetMessage())
	}
	return nil
}

// RegisterMetrics registers rocketmq_proxy_up, the trace counters and, in cluster mode, the metrics of remoting clients. In local mode the
// Broker has metrics of the same names, which include the relayed requests. Java: ProxyMetricsManager.
func (s *Server) RegisterMetrics(registry prometheus.Registerer) error {
	mode := "cluster"
	if _, ok := s.Brokers.(*localBroker); ok {
		mode = "local"
	}
	err := registry.Register(metrics.Value("rocketmq_proxy_up", "1 while the Proxy runs.", func() int { return 1 }, "proxy_mode", mode))
	if err == nil {
		err = registry.Register(s.traces.Metrics())
	}
	if err != nil || mode == "local" || s.relay == nil {
		return err
	}
	return registry.Register(s.relay.Metrics())
}
