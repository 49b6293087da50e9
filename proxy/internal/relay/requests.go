// SPDX-License-Identifier: Apache-2.0

// requests.go: the request table, with the codes of Java's Proxy. The permissions are those for the names in a
// request. A Java Broker sees only the Proxy's credentials. A rocketd Broker checks the client's again, and adds those
// for stored messages.

package relay

import (
	"context"
	"strings"

	"rocketd/internal/clientnames"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/publish"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// noEstimate marks a request whose body the Proxy does not decode.
var noEstimate = remoting.WithMemoryEstimate(nil)

func (s *Server) requests() *remoting.Mux {
	m := remoting.NewMux(s.cfg.Log, remoting.WithInterceptor(s.resolveNamespace), clientnames.Translator(isQualified),
		remoting.WithCheck(s.checkAccess), clientrelay.AdaptFailures(s.cfg.Log), remoting.WithRejections(s.cfg.Rejections))
	lane := remoting.NewLane("relay", 0, false) // limited by admit
	inline := remoting.NewLane("relayInOrder", 0, true)
	v2 := remoting.Keys("v2")

	// route.go
	remoting.Handle(m, protocol.GetRouteInfoByTopic, lane, serve(s, route), remoting.NeedsBy(routeNeeds))

	// send.go
	light := remoting.NeedsBy(lightQueueNeeds)
	remoting.Handle(m, protocol.SendMessage, lane, serve(s, send), remoting.Needs(protocol.Pub), light, noEstimate)
	remoting.Handle(m, protocol.SendMessageV2, lane, serve(s, send), remoting.Needs(protocol.Pub), light, noEstimate, v2)
	remoting.Handle(m, protocol.SendBatchMessage, lane, serve(s, send), remoting.Needs(protocol.Pub), light, noEstimate, v2)
	remoting.Handle(m, protocol.ConsumerSendMsgBack, lane, serve(s, sendBack), remoting.Needs(protocol.Sub))
	remoting.Handle(m, protocol.EndTransaction, lane, serve(s, endTransaction), remoting.NeedsBy(transactionNeeds))
	remoting.Handle(m, protocol.RecallMessage, lane, serve(s, forward[protocol.RecallMessageHeader]), remoting.Needs(protocol.Pub))

	// groups.go
	remoting.Handle(m, protocol.HeartBeat, lane, serve(s, heartbeat), remoting.NeedsBy(inBody(heartbeatNeeds)))
	remoting.Handle(m, protocol.UnregisterClient, inline, inOrder(s, unregister), remoting.Needs(protocol.Sub))
	remoting.Handle(m, protocol.CheckClientConfig, lane, serve(s, checkClientConfig), remoting.NeedsBy(inBody(clientConfigNeeds)))
	remoting.Handle(m, protocol.GetConsumerListByGroup, lane, serve(s, queryGroup[protocol.ConsumerListHeader]), remoting.Needs(protocol.Sub|protocol.Get))
	remoting.Handle(m, protocol.GetConsumerConnectionList, lane, serve(s, queryGroup[protocol.ConsumerConnectionHeader]), remoting.Needs(protocol.Get))

	// forward.go
	remoting.Handle(m, protocol.PullMessage, lane, s.pull, remoting.Needs(protocol.Sub), remoting.LongPolls())
	remoting.Handle(m, protocol.LitePullMessage, lane, s.pull, remoting.Needs(protocol.Sub), remoting.LongPolls())
	remoting.Handle(m, protocol.PopMessage, lane, s.pop, remoting.Needs(protocol.Sub), remoting.LongPolls())
	remoting.Handle(m, protocol.AckMessage, lane, serve(s, forward[protocol.AckHeader]), remoting.NeedsBy(poppedNeeds))
	remoting.Handle(m, protocol.ChangeMessageInvisibleTime, lane, serve(s, forward[protocol.ChangeInvisibleHeader]), remoting.NeedsBy(poppedNeeds))
	remoting.Handle(m, protocol.GetMaxOffset, lane, serve(s, forward[protocol.GetMaxOffsetHeader]), remoting.Needs(protocol.Sub|protocol.Get))
	remoting.Handle(m, protocol.GetMinOffset, lane, serve(s, forward[protocol.GetMinOffsetHeader]), remoting.Needs(protocol.Sub|protocol.Get))
	remoting.Handle(m, protocol.SearchOffsetByTimestamp, lane, serve(s, forward[protocol.SearchOffsetHeader]), remoting.Needs(protocol.Sub|protocol.Get))
	remoting.Handle(m, protocol.QueryConsumerOffset, inline, inOrder(s, forward[protocol.QueryConsumerOffsetHeader]), remoting.Needs(protocol.Sub|protocol.Get))
	remoting.Handle(m, protocol.UpdateConsumerOffset, inline, inOrder(s, forward[protocol.UpdateConsumerOffsetHeader]), remoting.Needs(protocol.Sub|protocol.Update))
	remoting.Handle(m, protocol.LockBatchMQ, inline, inOrder(s, lock), remoting.NeedsBy(inBody(lockNeeds)))
	remoting.Handle(m, protocol.UnlockBatchMQ, inline, inOrder(s, lock), remoting.NeedsBy(inBody(lockNeeds)))
	return m
}

func (s *Server) checkAccess(ctx context.Context, c *remoting.Call) error {
	if guard := s.cfg.Guard(); guard != nil {
		if err := s.cfg.CheckUsersLoaded(guard); err != nil && guard.Check(ctx, c) != nil { // a whitelist needs no users
			return err
		}
		return guard.Audit.Watch(guard.Check)(ctx, c)
	}
	return nil
}

// inBody derives the required permissions from the request's JSON body.
func inBody[B any](needs func(body *B) []protocol.Need) func(*remoting.Call, []protocol.Need) ([]protocol.Need, error) {
	return func(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
		body := new(B)
		if err := rpc.DecodeBody(c.Request(), body); err != nil {
			return nil, err
		}
		return append(to, needs(body)...), nil
	}
}

// routeNeeds exempts the default topic, whose route producers need to auto-create a topic. The send itself is checked.
func routeNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	if topic, _ := c.Request().Field("topic"); topic != message.DefaultTopic {
		to = append(to, remoting.OnTopic(topic, protocol.Pub|protocol.Sub|protocol.Get))
	}
	return to, nil
}

func lightQueueNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	return publish.RemotingLightQueueNeeds(to, c.Request())
}

func heartbeatNeeds(body *protocol.Heartbeat) (needs []protocol.Need) {
	for _, data := range body.ConsumerDataSet {
		needs = append(needs, remoting.OnGroup(data.GroupName, protocol.Sub))
		for i := range data.SubscriptionDataSet {
			needs = append(needs, remoting.OnTopic(data.SubscriptionDataSet[i].Topic, protocol.Sub))
		}
	}
	return needs
}

func clientConfigNeeds(body *protocol.CheckClientConfigBody) []protocol.Need {
	needs := []protocol.Need{remoting.OnGroup(body.Group, protocol.Sub)}
	if body.SubscriptionData != nil {
		needs = append(needs, remoting.OnTopic(body.SubscriptionData.Topic, protocol.Sub))
	}
	return needs
}

func lockNeeds(body *protocol.LockBatch) []protocol.Need {
	needs := []protocol.Need{remoting.OnGroup(body.ConsumerGroup, protocol.Sub)}
	for _, mq := range body.MQSet {
		needs = append(needs, remoting.OnTopic(mq.Topic, protocol.Sub))
	}
	return needs
}

// poppedNeeds checks the original topic if the request names one of the group's POP retry topics.
func poppedNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	group, _ := c.Request().Field("consumerGroup")
	topic, _ := c.Request().Field("topic")
	if rest, ok := strings.CutPrefix(topic, message.RetryTopic(group)); ok && len(rest) > 1 && (rest[0] == '_' || rest[0] == '+') {
		topic = rest[1:]
	}
	return append(to, remoting.OnGroup(group, protocol.Sub), remoting.OnTopic(topic, protocol.Sub)), nil
}

// transactionNeeds checks the optional topic. A rocketd Broker also checks the topic of the half message.
func transactionNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	if topic, _ := c.Request().Field("topic"); topic != "" && topic != message.HalfTopic {
		to = append(to, remoting.OnTopic(topic, protocol.Pub))
	}
	return to, nil
}
