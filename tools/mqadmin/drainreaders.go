// SPDX-License-Identifier: Apache-2.0

// drainreaders.go: finds the consumer groups that read the topics of a draining Broker only on other Brokers, for example
// because it was down when they last ran. Codes: 28, 106, 300.

package mqadmin

import (
	"fmt"
	"maps"
	"slices"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
)

// unreadByRemoteGroups returns an entry for each group that reads a stored topic on another master, and that the report lacks.
// It fails unless every other replica group of the cluster responds.
func (d *drainSession) unreadByRemoteGroups(r *diagnostics.DrainReport) (unread []diagnostics.Remaining, err error) {
	topics := slices.DeleteFunc(slices.Sorted(maps.Keys(r.Stored)), func(topic string) bool { return d.lists("ignoreTopic", topic) })
	if len(topics) == 0 {
		return nil, nil
	}
	readers, err := d.remoteReaders(topics)
	if err != nil {
		return nil, err
	}
	for _, topic := range topics {
		slices.Sort(readers[topic])
		for _, group := range slices.Compact(readers[topic]) {
			if !slices.Contains(r.Readers[topic], group) && !message.IsSystemGroup(group) {
				unread = append(unread, diagnostics.Remaining{Kind: diagnostics.KindUnconsumed, Topic: topic, Group: group, Count: r.Stored[topic]})
			}
		}
	}
	return unread, nil
}

// remoteReaders returns the consumer groups of some topics on the other masters, by topic.
func (d *drainSession) remoteReaders(topics []string) (map[string][]string, error) {
	info, err := d.Clusters()
	if err != nil {
		return nil, err
	}
	cluster := clusterOf(info, d.BrokerName)
	if !slices.Contains(info.ClusterAddrTable[cluster], d.BrokerName) {
		return nil, errNoDrainMaster
	}
	names, err := doctor.KnownGroups(d.Admin, cluster)
	if err != nil {
		return nil, err
	}
	names = append(names, info.ClusterAddrTable[cluster]...)
	slices.Sort(names)
	all := map[string][]string{}
	for _, name := range slices.Compact(names) {
		if name == d.BrokerName {
			continue
		}
		addr := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]
		if addr == "" {
			return nil, fmt.Errorf("waiting for a master of %s, which may know more consumer groups; %s", name, decommissionHint)
		}
		readers, err := d.readersAt(name, addr, topics)
		if adminclient.CodeOf(err) == protocol.NoPermission {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("waiting for %s to list its consumer groups: %s", name, adminclient.ReasonOf(err))
		}
		for _, topic := range topics {
			all[topic] = append(all[topic], readers[topic]...)
		}
	}
	return all, nil
}

// readersAt returns the consumer groups on one master. A Java master is queried topic by topic.
func (d *drainSession) readersAt(name, addr string, topics []string) (map[string][]string, error) {
	switch r, err := d.fetchReport(addr, diagnostics.DrainReaders); {
	case adminclient.CodeOf(err) == protocol.SystemError: // a Java Broker without messages fails this request
	case err != nil:
		return nil, err
	case r.BrokerName != "" && r.BrokerName != name:
		return nil, fmt.Errorf("its address %s now belongs to %s", addr, r.BrokerName)
	case r.Readers != nil:
		return r.Readers, nil
	}
	readers := map[string][]string{}
	for _, topic := range topics {
		list, err := adminclient.Decode[protocol.GroupList](d.CallBroker(addr,
			adminclient.Request(protocol.QueryTopicConsumeByWho, protocol.TopicConsumersHeader{Topic: topic})))
		if err != nil {
			return nil, err
		}
		readers[topic] = list.GroupList
	}
	return readers, nil
}
