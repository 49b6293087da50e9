// SPDX-License-Identifier: Apache-2.0

// Which libraries and paths can run the producers and the consumers of each workload.

package workload

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

// Choice names the clients of a workload as LIBRARY or LIBRARY@PATH. An empty name is the workload's default.
type Choice struct {
	Producer string `json:"producer,omitempty"`
	Consumer string `json:"consumer,omitempty"`
}

// Topology is what limits the choice in a cluster.
type Topology struct {
	Mode   history.Mode
	Groups int
}

// profile is a library and its path to the Brokers.
type profile struct {
	sdk  *sdk
	path history.Path
}

func (p profile) name() string { return strings.TrimSuffix(p.sdk.name+"@"+string(p.path), "@") }

// profileOf returns the profile of a valid name.
func profileOf(name string) profile {
	library, path, _ := strings.Cut(name, "@")
	return profile{sdks[slices.IndexFunc(sdks, func(s *sdk) bool { return s.name == library })], history.Path(path)}
}

// requirement reports whether a client has the features that its role in a workload needs.
type requirement func(profile, Topology) bool

func anyClient(profile, Topology) bool       { return true }
func anyRemoting(p profile, _ Topology) bool { return !p.sdk.grpc }
func anyGRPC(p profile, _ Topology) bool     { return p.sdk.grpc }
func direct(p profile, _ Topology) bool      { return p.path == history.Direct }
func notRelayed(p profile, t Topology) bool  { return p.sdk.grpc || direct(p, t) }
func directV5(p profile, t Topology) bool    { return p.sdk.pops && direct(p, t) }
func anyV5(p profile, t Topology) bool       { return p.sdk.grpc || directV5(p, t) }
func sendsBatches(p profile, _ Topology) bool {
	return !p.sdk.grpc || p.sdk.language == protocol.LangRust
}

func hasLiteTopics(p profile, _ Topology) bool {
	return p == profile{sdk: generic} || (p.sdk.grpc && p.sdk.language != protocol.LangCPP)
}

// isDeduplicated is false for gRPC with several replica groups, because the Proxy may pass a retry to another one.
func isDeduplicated(p profile, t Topology) bool {
	if p.sdk.grpc {
		return t.Groups == 1 && slices.Contains([]protocol.Language{protocol.LangJava, protocol.LangGo, protocol.LangPython}, p.sdk.language)
	}
	return p.sdk != golang && direct(p, t)
}

// isFollowedByRoutes excludes gRPC with acting masters, whose unacknowledged POP messages a route cannot see.
func isFollowedByRoutes(p profile, t Topology) bool {
	return direct(p, t) || (p.sdk.grpc && t.Mode != history.ActingMaster)
}

func via(path history.Path, r requirement) requirement {
	return func(p profile, t Topology) bool { return p.path == path && r(p, t) }
}

// roles has the requirements of each workload. A role without one always has the default client.
var roles = map[string]struct {
	producer, consumer requirement
	messageType        string // of the topic, if a Proxy checks it; NORMAL by default
	fallback           string // the default client, if that is not the generic one
}{
	"plain":                 {producer: anyClient, consumer: anyClient},
	"batch":                 {producer: sendsBatches, consumer: anyClient},
	"bodies":                {producer: anyClient, consumer: anyClient},
	"dedup":                 {producer: isDeduplicated, consumer: anyClient},
	"filter":                {producer: anyClient, consumer: anyClient},
	"delay":                 {producer: anyRemoting, consumer: anyClient, messageType: "DELAY"},
	"delay-steady":          {producer: direct, consumer: direct},
	"scheduled":             {producer: anyV5, consumer: anyClient, messageType: "DELAY"},
	"recall":                {producer: anyV5, consumer: anyClient, messageType: "DELAY"},
	"recall-backlog":        {producer: directV5, consumer: direct},
	"transaction":           {producer: anyClient, consumer: anyClient, messageType: "TRANSACTION"},
	"transaction-undecided": {producer: anyClient, consumer: anyClient, messageType: "TRANSACTION"},
	"transaction-slow":      {producer: anyClient, consumer: anyClient, messageType: "TRANSACTION"},
	"retry":                 {producer: notRelayed, consumer: anyClient, messageType: "FIFO"},
	"own-offsets":           {producer: anyRemoting, consumer: anyRemoting},
	"late-restart":          {producer: anyClient, consumer: direct},
	"light-queue":           {producer: anyClient, consumer: direct},
	"broadcast":             {producer: anyClient, consumer: anyRemoting},
	"rebalance":             {producer: anyClient, consumer: direct},
	"resubscribe":           {producer: anyClient, consumer: directV5},
	"lock":                  {producer: notRelayed, consumer: direct, messageType: "FIFO"},
	"pop":                   {producer: anyClient, consumer: anyV5},
	"pop-latest":            {consumer: directV5},
	"pop-ordered":           {producer: notRelayed, consumer: anyV5, messageType: "FIFO"},
	"lite":                  {producer: hasLiteTopics, consumer: hasLiteTopics},
	"reset":                 {consumer: direct},
	"recreate":              {consumer: direct},
	"recreate-pending":      {consumer: directV5},
	"archive":               {producer: direct, consumer: directV5},
	"archive-unconsumed":    {producer: direct, consumer: directV5},
	aclWorkload:             {producer: anyClient, consumer: anyClient},
	routeWorkload:           {producer: notRelayed, consumer: isFollowedByRoutes, messageType: "FIFO"},

	KeyOrder:         {producer: anyGRPC, consumer: anyV5, messageType: "FIFO", fallback: "grpc-java@proxy"},
	GRPCBroadcast:    {producer: anyClient, consumer: anyGRPC, fallback: "grpc-java@proxy"},
	Redrive:          {producer: anyClient, consumer: direct},
	"invalid":        {producer: anyGRPC, consumer: anyGRPC, fallback: "grpc-java@proxy"},
	"grpc":           {producer: via(history.ViaProxy, anyGRPC), consumer: via(history.ViaProxy, anyGRPC), fallback: "grpc-java@proxy"},
	"grpc-local":     {producer: via(history.LocalProxy, anyGRPC), consumer: via(history.LocalProxy, anyGRPC), fallback: "grpc-java@local-proxy"},
	"proxy-remoting": {producer: via(history.ViaProxy, anyRemoting), consumer: via(history.ViaProxy, anyRemoting), fallback: "generic@proxy"},
}

// Libraries returns the names of all libraries.
func Libraries() (names []string) {
	for _, s := range sdks {
		names = append(names, s.name)
	}
	return names
}

// Candidates returns the names of the clients that can run a workload.
func Candidates(workload string, t Topology) (producers, consumers []string) {
	return roles[workload].producer.candidates(t), roles[workload].consumer.candidates(t)
}

func (r requirement) candidates(t Topology) (names []string) {
	for _, s := range sdks {
		paths := []history.Path{history.Direct, history.ViaProxy}
		if s.grpc {
			paths = []history.Path{history.ViaProxy, history.LocalProxy}
		} else if s == golang && t.Groups > 1 { // its requests do not name their Broker
			paths = paths[:1]
		}
		for _, path := range paths {
			if p := (profile{s, path}); r != nil && r(p, t) {
				names = append(names, p.name())
			}
		}
	}
	return names
}

// Validate returns an error if the clients cannot run a workload.
func (c Choice) Validate(workload string, t Topology) error {
	producers, consumers := Candidates(workload, t)
	if c.Producer != "" && !slices.Contains(producers, c.Producer) {
		return fmt.Errorf("the producer %q of the workload %s is not one of %v", c.Producer, workload, producers)
	}
	if c.Consumer != "" && !slices.Contains(consumers, c.Consumer) {
		return fmt.Errorf("the consumer %q of the workload %s is not one of %v", c.Consumer, workload, consumers)
	}
	return nil
}

// Uses reports whether the producers or the consumers of a workload take a path.
func (c Choice) Uses(workload string, path history.Path) bool {
	producers, consumers := c.profiles(workload)
	return producers.path == path || consumers.path == path
}

func (c Choice) profiles(workload string) (producers, consumers profile) {
	fallback := cmp.Or(roles[workload].fallback, generic.name)
	return profileOf(cmp.Or(c.Producer, fallback)), profileOf(cmp.Or(c.Consumer, fallback))
}

// profileFor returns the profile of one of the workload's clients.
func (l *load) profileFor(role string) profile {
	switch {
	case role == "reader", role == "operator", strings.HasSuffix(role, "admin"):
		return profile{sdk: generic}
	case role == "bursts", role == history.ShortTimeout, strings.Contains(role, "producer"):
		return l.producers
	}
	return l.consumers
}

// typed adds the message type to the attributes of the workload's topic, if a Proxy checks it.
func (l *load) typed(attributes string) string {
	kind := roles[l.topic].messageType
	if kind == "" || l.producers.path == history.Direct {
		return attributes
	}
	return strings.TrimPrefix(attributes+",+message.type="+kind, ",")
}
