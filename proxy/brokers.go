// SPDX-License-Identifier: Apache-2.0

// brokers.go: the Brokers interface, its two implementations on top of internal/backend, and the requests sent to it.

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"

	"rocketd/compat"
	"rocketd/internal/auth"
	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/proxy/internal/backend"
	"rocketd/remoting"
)

// Brokers is the backend of a Server: the Broker in this process (Own) or a cluster (NewCluster).
type Brokers interface {
	// Handle sends a client's request to the master of a Broker name.
	Handle(ctx context.Context, broker string, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error)
	// PeerClosed removes a client from the Brokers.
	PeerClosed(peer remoting.Peer)
	// Parts returns the topic's configuration on each Broker that is served, sorted by name; none for an unknown topic.
	Parts(ctx context.Context, topic string) ([]Part, error)
	// Route returns the topic route for a client. Unlike Parts, it includes Brokers that other Proxies serve.
	Route(ctx context.Context, topic string, client netip.Addr) ([]Place, error)
	// Homes returns the names of the Brokers to which a client of these topics must send heartbeats.
	Homes(ctx context.Context, topics []string) []string
	// Group returns a consumer group's configuration from the first listed Broker that has it, or else the defaults. An
	// empty list means all Brokers.
	Group(ctx context.Context, name string, brokers ...string) (*protocol.GroupConfig, error)
	// QualifiesNamespace reports whether a namespace is declared with its own stored names.
	QualifiesNamespace(ctx context.Context, ns string) (bool, error)
	// TopicOwner returns the namespace that owns a topic with a plain name, or "" if none is known.
	TopicOwner(ctx context.Context, topic string) string
	// Close closes all connections to Brokers.
	Close() error
}

// Part is the configuration of a topic on one Broker.
type Part struct {
	Broker string
	*protocol.TopicConfig
	OrderConf *string // the orderTopicConf of the topic's route, if the part comes from a route
}

// Place is one Broker in a topic route.
type Place struct {
	Part
	Hosts []string // master first, then slaves; if empty, the client keeps using its current endpoint
}

func (p *Part) writableQueues() int32 {
	if p.Perm&protocol.PermWrite == 0 {
		return 0
	}
	return max(p.WriteQueueNums, 0)
}

func (p *Part) readableQueues() int32 {
	if p.Perm&protocol.PermRead == 0 {
		return 0
	}
	return max(p.ReadQueueNums, 0)
}

func convertParts(from []backend.Part, err error) (parts []Part, _ error) {
	for _, p := range from {
		parts = append(parts, Part(p))
	}
	return parts, err
}

// Cluster implements Brokers for all Brokers that are registered with the NameServers.
type Cluster struct {
	// Dial connects to NameServers and Brokers. It may be replaced before the first request.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	backend  *backend.Cluster
	log      zerolog.Logger
	accounts *Accounts // users and ACLs fetched from the Brokers; nil without access control

	// clientSigner signs for all remoting clients. It is set only by enableAclRpcHookForClusterMode without authentication.
	clientSigner remoting.Signer
}

// NewCluster returns a Cluster. nameServers returns the NameServer addresses; tls is nil for plaintext connections.
func NewCluster(nameServers func() []string, tls *certs.Client, log zerolog.Logger) *Cluster {
	cl := &Cluster{Dial: new(net.Dialer).DialContext, log: log}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) { return cl.Dial(ctx, network, addr) }
	cl.backend = backend.NewCluster(backend.Config{NameServers: nameServers, TLS: tls, Guard: cl.guard, IsClientCall: hasCaller, Dial: dial, Log: log})
	return cl
}

func (cl *Cluster) guard() *auth.Guard {
	if cl.accounts == nil {
		return nil
	}
	return cl.accounts.Guard()
}

func (cl *Cluster) Handle(ctx context.Context, broker string, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	resp, err := cl.backend.Handle(ctx, broker, peer, req)
	if resp != nil && resp.Code == protocol.IllegalOperation && scopeIn(ctx).qualified { // see namespace.TranslatedField
		cl.backend.ExpireNamespaces()
	}
	return resp, err
}

func (cl *Cluster) PeerClosed(peer remoting.Peer) { cl.backend.PeerClosed(peer) }
func (cl *Cluster) Close() error                  { return cl.backend.Close() }

func (cl *Cluster) Parts(ctx context.Context, topic string) ([]Part, error) {
	return convertParts(cl.backend.Parts(ctx, topic))
}

// Route returns a topic route without hosts, so that clients keep using their endpoint, which may be a load balancer.
func (cl *Cluster) Route(ctx context.Context, topic string, _ netip.Addr) (route []Place, err error) {
	parts, err := cl.backend.Parts(ctx, topic)
	for _, p := range parts {
		route = append(route, Place{Part: Part(p)})
	}
	return route, err
}

func (cl *Cluster) Homes(ctx context.Context, topics []string) []string {
	return cl.backend.Homes(ctx, topics)
}

func (cl *Cluster) Group(ctx context.Context, name string, brokers ...string) (*protocol.GroupConfig, error) {
	return cl.backend.Group(ctx, name, brokers...)
}

func (cl *Cluster) QualifiesNamespace(ctx context.Context, ns string) (bool, error) {
	known, err := cl.backend.Namespaces(ctx)
	return err == nil && known.Qualifies(ns), err
}

func (cl *Cluster) TopicOwner(ctx context.Context, topic string) (ns string) {
	if known, err := cl.backend.Namespaces(ctx); err == nil {
		ns, _ = known.OwnerOf(protocol.ResourceTopic, topic)
	}
	return ns
}

// Broker is a Broker in this process.
type Broker interface {
	Handle(ctx context.Context, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error)
	PeerClosed(peer remoting.Peer)
	Topic(name string) (*protocol.TopicConfig, bool)
	Group(name string) (*protocol.GroupConfig, bool)
	Name() string
	IsMaster() bool
	AdvertisedAddr() string // the address that the Broker registers with the NameServers
	NameServers() []string
	Guard() *auth.Guard
	HostFor(client netip.Addr) string // the host at which that client can reach the Broker
	Namespaces() namespace.Registry
}

// localBroker implements Brokers for the Broker in this process.
type localBroker struct {
	*backend.Local
	broker Broker
}

// Own returns the Brokers of a Proxy in local mode, which serves b. tls is used for connections to other servers.
func Own(b Broker, tls *certs.Client, log zerolog.Logger) Brokers {
	cfg := backend.Config{NameServers: b.NameServers, TLS: tls, Guard: b.Guard, IsClientCall: hasCaller, Log: log}
	return &localBroker{backend.NewLocal(b, cfg), b}
}

func (l *localBroker) Handle(ctx context.Context, broker string, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	resp, err := l.Local.Handle(ctx, broker, peer, req)
	switch unknown := errors.Is(err, backend.ErrUnknownBroker); {
	case unknown && req.Code == protocol.SendMessage:
		err = fmt.Errorf("%w: no master of broker %s is registered with the NameServers", err, clipName(broker))
	case unknown:
		err = fmt.Errorf("%w: %w", err, reject(v2.Code_INVALID_RECEIPT_HANDLE, "receipt handle is of broker %s, this is %s", clipName(broker), l.broker.Name()))
	}
	return resp, err
}

func (l *localBroker) Parts(_ context.Context, topic string) ([]Part, error) {
	if config, ok := l.broker.Topic(topic); ok {
		return []Part{{Broker: l.broker.Name(), TopicConfig: config}}, nil
	}
	return nil, nil
}

func (l *localBroker) QualifiesNamespace(_ context.Context, ns string) (bool, error) {
	return l.broker.Namespaces().Qualifies(ns), nil
}

func (l *localBroker) TopicOwner(_ context.Context, topic string) string {
	ns, _ := l.broker.Namespaces().OwnerOf(protocol.ResourceTopic, topic)
	return ns
}

func (l *localBroker) Route(ctx context.Context, topic string, client netip.Addr) (route []Place, err error) {
	places, err := l.Local.Route(ctx, topic, client)
	for _, p := range places {
		route = append(route, Place{Part(p.Part), p.Hosts})
	}
	return route, err
}

// request sends a request to a Broker on behalf of a client.
func request[T any](ctx context.Context, c *client, broker string, code int32, header *T, body []byte) (*protocol.Command, error) {
	return handle(ctx, c, broker, newRequest(ctx, code, header, body))
}

func newRequest[T any](ctx context.Context, code int32, header *T, body []byte) *protocol.Command {
	const typicalFieldCount = 16
	who := callerOf(ctx)
	req := &protocol.Command{Code: code, Language: who.language, Version: compat.Version, Body: body}
	if header != nil {
		req.Fields = protocol.CodecOf[T]("rmq").Append(make([]protocol.Field, 0, typicalFieldCount), header)
	}
	if code == protocol.SendMessage && who.hasUniqueID() {
		req.SetField(protocol.ExtClientInstance, who.id)
	}
	if who.scope.sharesNames() {
		req.SetField("ns", who.scope.namespace)
	} else if who.scope.qualified && code == protocol.SendMessage {
		req.SetField(namespace.TranslatedField, who.scope.namespace)
	}
	return req
}

func handle(ctx context.Context, c *client, broker string, req *protocol.Command) (*protocol.Command, error) {
	resp, err := c.server.Brokers.Handle(c.server.brokerContext(ctx), broker, c, req)
	if err == nil && resp != nil && !diagnostics.IsNormal(req, resp.Code, failure.OfResponse(resp)) {
		atomic.StoreInt32(&callerOf(ctx).recorded, 1)
	}
	return resp, err
}

func decodeHeader[T any](cmd *protocol.Command) (*T, error) {
	h := new(T)
	return h, protocol.CodecOf[T]("rmq").Decode(cmd.Fields, h)
}
