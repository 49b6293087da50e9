// SPDX-License-Identifier: Apache-2.0

// broker.go: queries for a Broker's status, statistics and configuration. Codes: 21, 26, 201, 315, 319, 328, 907.

package adminclient

import (
	"rocketd/compat"
	"rocketd/protocol"
)

// HAStatus returns the replication status of a master (with its slaves' offsets) or of a slave.
func (a *Admin) HAStatus(addr string) (*protocol.HAStatus, error) {
	return Decode[protocol.HAStatus](a.CallBroker(addr, Request(protocol.GetBrokerHAStatus, protocol.Empty{})))
}

// Counted returns a Broker statistic, such as TOPIC_PUT_NUMS. The Broker rejects the request if it has no data yet.
func (a *Admin) Counted(addr, name, key string) (*protocol.StatsData, error) {
	return Decode[protocol.StatsData](a.CallServer(addr, Request(protocol.ViewBrokerStatsData, protocol.ViewStatsHeader{StatsName: name, StatsKey: key})))
}

// TopicsAt returns the configuration of all topics on a Broker.
func (a *Admin) TopicsAt(addr string) (*protocol.TopicConfigTable, error) {
	return Decode[protocol.TopicConfigTable](a.CallBroker(addr, Request(protocol.GetAllTopicConfig, protocol.Empty{})))
}

// GroupsAt returns the configuration of all consumer groups on a Broker.
func (a *Admin) GroupsAt(addr string) (*protocol.GroupConfigTable, error) {
	return Decode[protocol.GroupConfigTable](a.CallBroker(addr, Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
}

// ProducersAt returns the producers that are connected to a Broker.
func (a *Admin) ProducersAt(addr string) (*protocol.ProducerTable, error) {
	return Decode[protocol.ProducerTable](a.CallBroker(addr, Request(protocol.GetAllProducerInfo, protocol.Empty{})))
}

// ConfigAt returns a server's configuration. code is GetBrokerConfig or the NameServer's equivalent.
func (a *Admin) ConfigAt(addr string, code int32) (map[string]string, error) {
	resp, err := a.CallBroker(addr, Request(code, protocol.Empty{}))
	if err != nil {
		return nil, err
	}
	pairs, err := compat.ParseProperties(resp.Body)
	config := make(map[string]string, len(pairs))
	for _, p := range pairs {
		config[p.Key] = p.Value
	}
	return config, err
}
