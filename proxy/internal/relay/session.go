// SPDX-License-Identifier: Apache-2.0

// session.go: one client connection. It has its own connections to the Brokers, so they keep its group membership and
// send it notifications as for any client, and Proxies need not share any state. Java: RemotingChannel.

package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/auth"
	"rocketd/internal/base/ttlcache"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// brokerTimeout exceeds the time that a Broker waits for an fsync or for slaves. Clients have their own timeouts.
const brokerTimeout = 15 * time.Second

// writeRequests are served only by a master. A slave rejects a send with SYSTEM_BUSY, which older clients do not retry.
var writeRequests = []int32{
	protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.ConsumerSendMsgBack, protocol.EndTransaction, protocol.RecallMessage,
}

// session is the remoting.Peer that the local Broker sees.
type session struct {
	remoting.Peer
	server    *Server
	state     *clientrelay.Session
	brokers   *remoting.Client
	pins      *ttlcache.Cache[string, string] // see soleBroker
	inFlight  atomic.Int64
	namespace atomic.Pointer[namespaceState] // of the latest request that had one
	ctx       context.Context                // canceled when the client disconnects
	cancel    context.CancelFunc

	mu        sync.Mutex
	heartbeat heartbeatState  // guarded by mu
	watched   map[string]bool // the Broker names for which stayJoined is running; guarded by mu
}

// request is a client's request without its credentials. It stays valid when the call is parked.
type request struct {
	*session
	cmd       protocol.Command
	user      string // empty unless the client is authenticated
	qualifier string // the request's namespace, if that has stored names of its own
}

func (s *Server) requestOf(c *remoting.Call) *request {
	return &request{session: s.sessionOf(c), cmd: clientrelay.Unsigned(c.Request()), user: c.User(), qualifier: qualifierOf(c)}
}

// call sends the request to a Broker.
func (r *request) call(ctx context.Context, broker string, timeout time.Duration) (*protocol.Command, error) {
	cfg := &r.server.cfg
	ctx, cancel := clockwork.WithTimeout(ctx, cfg.Clock, timeout)
	defer cancel()
	if local := cfg.Local; local != nil && local.Name() == broker && local.IsMaster() {
		if resp, err := r.callOver(ctx, link{broker: broker}, &r.cmd); !errors.Is(err, remoting.ErrClosed) { // or else its role is changing
			return resp, err
		}
	}
	resp, err := cfg.Cluster.Forward(ctx, broker, &r.cmd, func(ctx context.Context) (string, callFunc, error) {
		l, err := r.connect(ctx, broker, slices.Contains(writeRequests, r.cmd.Code))
		return l.addr, func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
			return r.callOver(ctx, l, cmd)
		}, err
	})
	if err != nil && !rpc.Rejected(err) && ctx.Err() != context.Canceled {
		return nil, protocol.Errorf(protocol.SystemError, "the Proxy cannot reach broker %s: %v", broker, err)
	}
	return resp, err
}

// link is a session's connection to a Broker. addr and conn are empty for the Broker in this process.
type link struct {
	broker, addr string
	conn         remoting.Peer
}

func (se *session) connect(ctx context.Context, broker string, write bool) (l link, err error) {
	l.broker = broker
	if l.addr, err = se.server.addrOf(ctx, broker, write); l.addr != "" {
		l.conn, err = se.server.cfg.Cluster.Peer(ctx, se.brokers, broker, l.addr)
	}
	return l, err
}

// send sends cmd with the permissions of the client only. The request of an unauthenticated client stays unsigned.
func (r *request) send(ctx context.Context, l link, original *protocol.Command) (*protocol.Command, error) {
	cfg, cmd := &r.server.cfg, *original
	ctx, cmd.Fields = auth.As(ctx, r.user), slices.Clone(cmd.Fields)
	if l.addr == "" {
		resp, err := cfg.Local.Handle(ctx, r.session, &cmd)
		if errors.Is(err, remoting.ErrClosed) {
			err = rpc.NotSentError{Err: err}
		}
		return resp, err
	}
	rpc.SetBrokerName(&cmd, l.broker)
	cmd.SetField(protocol.ExtForClient, "true")
	if guard := cfg.Guard(); guard != nil && r.user != "" {
		cmd = *guard.Sign(ctx, &cmd, r.RemoteAddr())
	}
	return r.brokers.Call(ctx, l.addr, &cmd)
}

// addrOf returns the address of the master of a Broker name or, if there is none and the request is no write, of its
// first slave. It returns "" for the Broker in this process.
func (s *Server) addrOf(ctx context.Context, broker string, write bool) (string, error) {
	local := s.cfg.Local
	isLocal := local != nil && local.Name() == broker
	if isLocal && local.IsMaster() {
		return "", nil
	}
	known, err := s.cfg.Cluster.Brokers(ctx)
	addrs := known[broker].BrokerAddrs
	hasMaster := addrs[0] != "" && (!isLocal || addrs[0] != local.AdvertisedAddr())
	switch {
	case write && !hasMaster && (isLocal || len(addrs) > 0):
		s.warnings.Warn().Str("broker", broker).Msg("a remoting write request is delayed or rejected because its Broker has no master")
		return "", protocol.Errorf(protocol.ServiceNotAvailable, "broker %s has no master", broker)
	case len(addrs) > 0:
		if addr := addrs[slices.Min(slices.Collect(maps.Keys(addrs)))]; !isLocal || addr != local.AdvertisedAddr() {
			return addr, nil
		}
	case isLocal:
	case err != nil:
		return "", noNameServer(err)
	default:
		return "", protocol.Errorf(protocol.SystemError, "broker %.254s is not registered with the NameServers", broker)
	}
	return "", nil
}

func noNameServer(err error) error {
	return protocol.Errorf(protocol.SystemError, "the Proxy cannot query the NameServers: %v", err)
}

// respond copies a response into c.
func respond(c *remoting.Call, resp *protocol.Command, err error) error {
	if err != nil {
		return err
	}
	clientrelay.CopyResponse(c, resp)
	return nil
}

// Oneway forwards a Broker's one-way request to the client.
func (se *session) Oneway(req *protocol.Command) error {
	if req.Code == protocol.CheckTransactionState {
		se.server.recordCheck(req)
	}
	return se.Peer.Oneway(req)
}
