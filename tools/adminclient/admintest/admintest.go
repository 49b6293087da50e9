// SPDX-License-Identifier: Apache-2.0

// Package admintest fakes a cluster of any size and in any state, for testing code that uses the admin client.
package admintest

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// Names is the address of the fake NameServer.
const Names = "names:9876"

// Cluster is a fake cluster that implements adminclient.Caller. Tests may change it between requests.
type Cluster struct {
	NamesDown bool
	Brokers   map[string]*Broker // the fake Brokers, keyed by address
	KV        map[string]string  // the NameServer's KV configuration, returned for any namespace
	Calls     atomic.Int64
}

// Broker is a fake Broker. For each consumer group it has one topic with the group's name and a single queue.
type Broker struct {
	Name                   string
	ID                     int64
	Unregistered, ReadOnly bool
	Down, Hangs            bool
	Status                 map[string]string
	Config                 string
	Groups                 map[string]*Group
}

type Group struct {
	Offset, End int64
	Oldest      time.Duration
	Clients     []string // client IDs; words after a space are the tags that the client subscribes to
	Model       string   // message model: CLUSTERING or BROADCASTING
	Pulled      int64    // the pull offset
	OKRate      float64  // the messages per second that each client reports as consumed
}

func (c *Cluster) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	c.Calls.Add(1)
	var body any
	switch b := c.Brokers[addr]; {
	case addr == Names && !c.NamesDown:
		body = c.respond(req)
	case b == nil || b.Down:
		return nil, errors.New("connect to " + addr)
	case b.Hangs:
		<-ctx.Done()
		return nil, ctx.Err()
	case req.Code == protocol.GetBrokerConfig:
		return &protocol.Command{Body: []byte(b.Config)}, nil
	default:
		body = b.respond(req)
	}
	if body == nil {
		return &protocol.Command{Code: protocol.RequestCodeNotSupported}, nil
	}
	text, err := fastjson.Marshal(body)
	return &protocol.Command{Body: text}, err
}

func (c *Cluster) respond(req *protocol.Command) any {
	if req.Code == protocol.GetKVListByNamespace {
		return protocol.KVTable{Table: c.KV}
	}
	info, route := protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{}}, protocol.TopicRoute{}
	for addr, b := range c.Brokers {
		if b.Unregistered {
			continue
		}
		data := protocol.BrokerData{BrokerName: b.Name, BrokerAddrs: map[int64]string{b.ID: addr}}
		maps.Copy(data.BrokerAddrs, info.BrokerAddrTable[b.Name].BrokerAddrs)
		if info.BrokerAddrTable[b.Name] = data; b.ReadOnly {
			route.QueueDatas = append(route.QueueDatas, protocol.QueueData{BrokerName: b.Name, Perm: protocol.PermRead})
		}
	}
	if req.Code == protocol.GetRouteInfoByTopic {
		return route
	}
	return info
}

func (b *Broker) respond(req *protocol.Command) any {
	field := func(name string) string { value, _ := req.Field(name); return value }
	switch req.Code {
	case protocol.GetBrokerRuntimeInfo:
		return protocol.KVTable{Table: b.Status}
	case protocol.GetAllTopicConfig:
		all := map[string]*protocol.TopicConfig{}
		for name := range b.Groups {
			all[name] = protocol.NewTopicConfig(name, 1, 1, protocol.PermRead|protocol.PermWrite)
		}
		return protocol.TopicConfigTable{TopicConfigTable: all}
	case protocol.GetBrokerConsumeStats:
		all := map[string][]protocol.ConsumeStats{}
		for name, g := range b.Groups {
			all[name] = []protocol.ConsumeStats{{OffsetTable: map[protocol.MessageQueue]protocol.ConsumeOffset{
				{Topic: name, BrokerName: b.Name}: {BrokerOffset: g.End, ConsumerOffset: g.Offset, PullOffset: g.Pulled},
			}}}
		}
		return protocol.BrokerConsumeStats{ConsumeStatsList: []map[string][]protocol.ConsumeStats{all}}
	case protocol.QueryConsumeTimeSpan:
		return protocol.ConsumeTimeSpans{ConsumeTimeSpanSet: []protocol.QueueTimeSpan{{MinTimeStampMs: 1e12, DelayTimeMs: b.Groups[field("group")].Oldest.Milliseconds()}}}
	case protocol.GetConsumerConnectionList:
		online := protocol.ConsumerConnection{MessageModel: b.Groups[field("consumerGroup")].Model}
		for _, id := range b.Groups[field("consumerGroup")].Clients {
			online.ConnectionSet = append(online.ConnectionSet, protocol.Connection{ClientID: id})
		}
		return online
	case protocol.GetConsumerRunningInfo:
		_, tags, _ := strings.Cut(field("clientId"), " ")
		group := field("consumerGroup")
		return map[string]any{
			"subscriptionSet": []protocol.SubscriptionData{{Topic: group, TagsSet: strings.Fields(tags)}},
			"statusTable":     map[string]any{group: map[string]float64{"consumeOKTPS": b.Groups[group].OKRate}},
		}
	}
	return nil
}
