// SPDX-License-Identifier: Apache-2.0

// permissions.go: authorization. With access control enabled, a page sends requests with its user's permissions, never
// with the Broker's internal credentials.

package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/base/run"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// baseNeeds are the permissions that every page requires, because all users share one snapshot of the whole cluster.
var baseNeeds = []protocol.Need{
	onCluster(protocol.Get), remoting.OnTopic(protocol.EveryName, protocol.List), remoting.OnGroup(protocol.EveryName, protocol.List),
}

func onCluster(oneOf protocol.Actions) protocol.Need {
	return protocol.Need{Resource: protocol.ResourceCluster, OneOf: oneOf}
}

// actions maps a request code to the permission needed on the request's topic and group, or else on the cluster. The
// console checks them itself, because a remote Broker may trust the console or see its IP instead of the user's.
var actions = map[int32]protocol.Actions{
	protocol.AuthGetUser:               protocol.Get,
	protocol.AuthListUser:              protocol.Get,
	protocol.AuthListAcl:               protocol.Get,
	protocol.GetTopicConfig:            protocol.Get,
	protocol.GetAllProducerInfo:        protocol.Get,
	protocol.GetBrokerConfig:           protocol.Get,
	protocol.GetBrokerRuntimeInfo:      protocol.Get,
	protocol.GetConsumeStats:           protocol.Get,
	protocol.GetConsumerConnectionList: protocol.Get,
	protocol.GetConsumerRunningInfo:    protocol.Get,
	protocol.GetLiteGroupInfo:          protocol.Get,
	protocol.GetLiteTopicInfo:          protocol.Get,
	protocol.GetNamespaces:             protocol.Get,
	protocol.GetTopicStatsInfo:         protocol.Get,
	protocol.QueryConsumeTimeSpan:      protocol.Get,
	protocol.ViewBrokerStatsData:       protocol.Get,
	protocol.ViewMessageByID:           protocol.Get,
	protocol.GetMaxOffset:              protocol.Sub | protocol.Get,
	protocol.GetMinOffset:              protocol.Sub | protocol.Get,
	protocol.QueryConsumerOffset:       protocol.Sub | protocol.Get,
	protocol.QueryMessage:              protocol.Sub | protocol.Get,
	protocol.SearchOffsetByTimestamp:   protocol.Sub | protocol.Get,
	protocol.GetDeadLetters:            protocol.Sub | protocol.Get,
	protocol.RedriveDeadLetters:        protocol.Sub | protocol.Update,
	protocol.DiscardDeadLetters:        protocol.Sub | protocol.Update,
	protocol.PullMessage:               protocol.Sub,
	protocol.ConsumeMessageDirectly:    protocol.Sub,
	protocol.UpdateConsumerOffset:      protocol.Sub | protocol.Update,
	protocol.GetRouteInfoByTopic:       protocol.Pub | protocol.Sub | protocol.Get,
	protocol.GetPlacement:              protocol.Pub,
	protocol.SendMessageV2:             protocol.Pub,
	protocol.UpdateAndCreateTopic:      protocol.Create,
	protocol.DeleteTopicInBroker:       protocol.Delete,
	protocol.DeleteTopicInNamesrv:      protocol.Delete,
	protocol.DeleteSubscriptionGroup:   protocol.Delete,
	protocol.EndTransaction:            protocol.Pub,
	protocol.RecallMessage:             protocol.Pub,
}

// needsOf returns the permissions that a request needs. A request code that is not in actions needs Update.
func needsOf(req *protocol.Command) (needs []protocol.Need) {
	switch req.Code {
	case protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig, protocol.GetHistory:
		return baseNeeds
	case protocol.UpdateAndCreateSubscriptionGroup:
		var group protocol.GroupConfig
		_ = fastjson.Unmarshal(req.Body, &group) // cannot fail: the console itself encoded the body
		return []protocol.Need{remoting.OnGroup(group.GroupName, protocol.Create)}
	}
	oneOf := cmp.Or(actions[req.Code], protocol.Update)
	for _, f := range req.Fields {
		switch f.Key {
		case "topic", "parentTopic", "b": // "b" is the topic in a SEND_MESSAGE_V2 header
			needs = append(needs, remoting.OnTopic(f.Value, oneOf))
		case "group", "groupName", "consumerGroup":
			needs = append(needs, remoting.OnGroup(f.Value, oneOf))
		}
	}
	if needs == nil {
		needs = append(needs, onCluster(oneOf))
	}
	return needs
}

// authorize returns an error if the user lacks one of the permissions.
func (c *Console) authorize(account *viewer, needs ...protocol.Need) error {
	guard := c.deps.Broker.Guard()
	if guard == nil {
		return nil
	}
	err := guard.CheckPermission(account.name, account.addr, needs...)
	if rejection, ok := errors.AsType[*protocol.Error](err); ok {
		return adminclient.CodedFailure(protocol.NoPermission, rejection.Remark)
	}
	return err
}

// isSuperUser reports whether the user has every permission: a Super user, any ACL 1.0 login (only admins can log in),
// or any user if access control is disabled.
func (rq *request) isSuperUser() bool {
	guard := rq.deps.Broker.Guard()
	return guard == nil || guard.Plain != nil || guard.Accounts.IsSuper(rq.viewer.name)
}

// authorizeCluster lets only a Super user manage another cluster. The policies on this Broker cover only its own cluster,
// and a Java Broker in another one would trust the console's internal credentials.
func (rq *request) authorizeCluster(cluster string) error {
	if cluster != rq.deps.Cluster && !rq.isSuperUser() {
		return reject(http.StatusForbidden, i18n.T("Only a Super user can change the Brokers of another cluster here."))
	}
	return nil
}

// transport sends requests to the servers on behalf of a user.
type transport struct {
	*Console
	viewer *viewer // the logged-in user; nil for the console's own polling
	peer   browser
}

func (c *Console) transport(account *viewer) adminclient.Caller {
	return transport{c, account, browser{id: remoting.NewPeerID(), addr: cmp.Or(account, &viewer{addr: "127.0.0.1:0"}).addr}}
}

func (c transport) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if c.viewer == nil {
		ctx = auth.AsItself(ctx)
	} else {
		if err := c.authorize(c.viewer, needsOf(req)...); err != nil {
			return &protocol.Command{Code: protocol.NoPermission, Remark: adminclient.ReasonOf(err)}, nil
		}
		ctx = auth.As(ctx, c.viewer.name)
	}
	local := c.deps.Broker
	if addr == local.AdvertisedAddr() { // call the local Broker in-process: a container often cannot reach its advertised address
		// Sign user changes even in-process: the Broker identifies a Super user by the signature.
		if guard := local.Guard(); guard != nil && req.Code >= protocol.AuthCreateUser && req.Code <= protocol.AuthDeleteUser {
			req = guard.Sign(ctx, req, c.peer.addr)
		}
		return c.callLocal(ctx, req)
	}
	guard := local.Guard()
	if guard != nil && (c.cfg.ConsoleSignsFor(addr) || slices.Contains(local.NameServers(), addr)) {
		return c.client.Call(ctx, addr, guard.Sign(ctx, req, c.peer.addr))
	}
	resp, err := c.client.Call(ctx, addr, req)
	if guard != nil && err == nil && resp.Code == protocol.NoPermission {
		host, _, _ := net.SplitHostPort(addr)
		resp.Remark = fmt.Sprintf("the console did not sign the request: add %s to consoleBrokers of the Broker %s: %s", host, local.AdvertisedAddr(), resp.Remark)
	}
	return resp, err
}

// Peer connects to addr without sending a request. The doctor uses it to check advertised addresses.
func (c transport) Peer(ctx context.Context, addr string) (remoting.Peer, error) {
	if client, ok := c.client.(*remoting.Client); ok {
		return client.Peer(ctx, addr)
	}
	return c.peer, nil
}

// callLocal calls the Broker in this process and returns when ctx ends, even if the handler is blocked on a disk or a
// lock.
func (c transport) callLocal(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case c.localCalls <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var resp *protocol.Command
	done := make(chan error, 1)
	run.Spawn("console call", func() {
		var err error
		resp, err = c.deps.Broker.Handle(ctx, c.peer, req)
		<-c.localCalls
		done <- err
	})
	select {
	case err := <-done:
		return resp, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// browser is the remoting.Peer of a console user. Metrics count its requests under protocol_type="console".
type browser struct {
	id   uint64
	addr string
}

func (b browser) ID() uint64                   { return b.id }
func (b browser) RemoteAddr() string           { return b.addr }
func (browser) LocalAddr() string              { return "" }
func (browser) Protocol() string               { return "console" }
func (browser) Close() error                   { return nil }
func (browser) Oneway(*protocol.Command) error { return remoting.ErrClosed }
func (browser) Call(context.Context, *protocol.Command) (*protocol.Command, error) {
	return nil, remoting.ErrClosed
}
