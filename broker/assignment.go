// SPDX-License-Identifier: Apache-2.0

// assignment.go: the configuration of server-side rebalancing, and the wiring of broker/internal/assignment.

package broker

import (
	"errors"

	"rocketd/broker/internal/assignment"
	"rocketd/protocol"
)

// AssignmentSettings configure server-side rebalancing, in which the Broker assigns queues to consumers.
type AssignmentSettings struct {
	// With server-side rebalancing, divide a topic's queues among the members of a group. If false, every member gets
	// all queues.
	ServerLoadBalancerEnable bool `conf:"serverLoadBalancerEnable,hot"`
	// `PULL` or `POP`: the request mode of consumer groups for which `mqadmin setConsumeMode` has not set one.
	DefaultMessageRequestMode RequestMode `conf:"defaultMessageRequestMode,hot"`
	// In `POP` mode, the number of other members whose queues each member also pops from. 0 or less: all queues.
	DefaultPopShareQueueNum int32 `conf:"defaultPopShareQueueNum,hot"`
}

func defaultAssignmentSettings() AssignmentSettings {
	return AssignmentSettings{ServerLoadBalancerEnable: true, DefaultMessageRequestMode: protocol.PullMode, DefaultPopShareQueueNum: -1}
}

// RequestMode is protocol.PullMode or protocol.PopMode.
type RequestMode string

func (m RequestMode) MarshalText() ([]byte, error) { return []byte(m), nil }

func (m *RequestMode) UnmarshalText(text []byte) error {
	*m = RequestMode(text)
	if *m != protocol.PullMode && *m != protocol.PopMode {
		return errors.New("must be PULL or POP")
	}
	return nil
}

func (b *Broker) newAssignment() *assignment.Service {
	return &assignment.Service{
		BrokerName: b.cfg.Load().BrokerName, MaxQueues: maxTopicQueues, Topics: b.topics, Modes: b.replication.Modes, Consumers: b.clients.Consumers,
		FindGroup: b.clients.FindGroupFor, RemoteQueues: b.registrar.RemoteQueues,
		Settings: func() assignment.Settings {
			cfg := b.cfg.Load()
			return assignment.Settings{
				Balances: cfg.ServerLoadBalancerEnable, BrokerPermission: cfg.BrokerPermission,
				DefaultMode: string(cfg.DefaultMessageRequestMode), DefaultPopShareQueueNum: cfg.DefaultPopShareQueueNum,
			}
		},
	}
}
