// SPDX-License-Identifier: Apache-2.0

// statictopic.go: updateStaticTopic. Java: UpdateStaticTopicSubCommand, TopicQueueMappingUtils. Codes: 106, 351, 513.
// Deviations: new queues are assigned in the order of the Brokers' names (Java shuffles them); the mappings are printed
// instead of being written to temporary files.

package mqadmin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/queuemap"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// maxStaticQueues is the Broker's limit on the logical queues of a topic.
const maxStaticQueues = 65_536

func updateStaticTopicCommand() *command {
	return &command{
		name: "updateStaticTopic", class: "UpdateStaticTopicSubCommand", text: "Update or create static topic, which has fixed number of queues.", run: updateStaticTopic,
		options: []option{
			{short: "c", long: "clusters", arg: true, required: true, group: "where", text: "remapping static topic to clusters, comma separated"},
			{short: "b", long: "brokers", arg: true, required: true, group: "where", text: "remapping static topic to brokers, comma separated"},
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "qn", long: "totalQueueNum", arg: true, required: true, text: "total queue num"},
			{short: "mf", long: "mapFile", arg: true, text: "The mapping data file name"},
			{short: "fr", long: "forceReplace", arg: true, text: "Force replace the old mapping"},
		},
	}
}

// staticPart is one Broker's part of a static topic. Java: TopicConfigAndQueueMapping.
type staticPart struct {
	Mapping        *queuemap.Mapping `json:"mappingDetail"`
	Perm           int32             `json:"perm"`
	ReadQueueNums  int32             `json:"readQueueNums"`
	WriteQueueNums int32             `json:"writeQueueNums"`
}

// staticTopic has the parts of a static topic by Broker name. It is the result of updateStaticTopic.
type staticTopic map[string]*staticPart

func updateStaticTopic(s *session, o parsedOptions) error {
	if o.has("mf") {
		return errors.New("-mf is not supported: the mapping is computed from -qn")
	}
	total, err := parseInt32(o.text("qn"))
	if err != nil {
		return err
	}
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	targets, err := staticTargets(info, o)
	if err != nil {
		return err
	}
	for cluster := range strings.FieldsFuncSeq(o.text("c"), func(r rune) bool { return r == ',' || r == ' ' }) {
		s.warnDownGroups(info, cluster)
	}
	topic := o.text("t")
	parts, err := s.readStaticTopic(info, topic)
	if err != nil {
		return err
	}
	if err := parts.grow(info, topic, targets, total, s.Clock.Now().UnixMilli()); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		part := parts[name]
		req := adminclient.Request(protocol.UpdateAndCreateStaticTopic, protocol.CreateTopicHeader{
			Topic: topic, DefaultTopic: message.DefaultTopic, TopicFilterType: protocol.SingleTag,
			ReadQueueNums: part.ReadQueueNums, WriteQueueNums: part.WriteQueueNums, Perm: part.Perm,
		})
		if req.Body, err = fastjson.Marshal(part.Mapping); err != nil {
			return err
		}
		if _, err := s.CallBroker(info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID], req); err != nil {
			return err
		}
		s.printf("static topic %s on %s: logical queues %v\n", topic, name, slices.Sorted(maps.Keys(part.Mapping.HostedQueues)))
	}
	return s.report(parts)
}

// staticTargets returns the names of the Brokers that -b or -c selects.
func staticTargets(info *protocol.ClusterInfo, o parsedOptions) (targets []string, err error) {
	list := o.text("b")
	if o.has("c") {
		list = o.text("c")
	}
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		names := info.ClusterAddrTable[name]
		if _, known := info.BrokerAddrTable[name]; !o.has("c") {
			if names = []string{name}; !known {
				names = nil
			}
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("the NameServer does not know %q; -c takes cluster names and -b takes Broker names", name)
		}
		targets = append(targets, names...)
	}
	return targets, nil
}

// readStaticTopic queries every master, because any of them may have logical queues of the topic.
func (s *session) readStaticTopic(info *protocol.ClusterInfo, topic string) (staticTopic, error) {
	parts := staticTopic{}
	for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
		addr, ok := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]
		if !ok {
			return nil, fmt.Errorf("%s has no master now, and may have queues of the topic", name)
		}
		part, err := adminclient.Decode[staticPart](s.CallBroker(addr, adminclient.Request(protocol.GetTopicConfig,
			protocol.GetTopicConfigHeader{Topic: topic, Logical: new(true)})))
		switch {
		case err != nil && adminclient.CodeOf(err) == protocol.TopicNotExist:
		case err != nil:
			return nil, err
		case part.Mapping == nil:
			return nil, fmt.Errorf("%s is an ordinary topic on %s", topic, name)
		case part.Mapping.Remapped():
			return nil, fmt.Errorf("%s has remapped queues on %s, which is not supported", topic, name)
		default:
			parts[name] = part
		}
	}
	return parts, nil
}

// state returns the number of logical queues and the newest epoch. It fails unless each queue is on exactly one Broker.
func (t staticTopic) state() (total int32, epoch int64, err error) {
	hosts := map[int32]int{}
	for _, part := range t {
		total, epoch = max(total, part.Mapping.TotalQueues), max(epoch, part.Mapping.Epoch)
		for id := range part.Mapping.HostedQueues {
			hosts[id]++
		}
	}
	for id := range total {
		if hosts[id] != 1 {
			return 0, 0, fmt.Errorf("logical queue %d is on %d Brokers: a Broker is down, or an earlier update was interrupted", id, hosts[id])
		}
	}
	return total, epoch, nil
}

// grow adds logical queues up to total, each on the Broker that has the fewest. The other Brokers of the same clusters
// get a part without queues, so that they cannot auto-create an ordinary topic of that name.
func (t staticTopic) grow(info *protocol.ClusterInfo, topic string, targets []string, total int32, nowMs int64) error {
	current, epoch, err := t.state()
	if err != nil {
		return err
	}
	if total <= current || total > maxStaticQueues {
		return fmt.Errorf("-qn must be from %d to %d: the topic has %d queues, and their number can only grow", current+1, maxStaticQueues, current)
	}
	targets = slices.Sorted(slices.Values(slices.AppendSeq(targets, maps.Keys(t))))
	names := slices.Clone(targets)
	for _, cluster := range info.ClusterAddrTable {
		if slices.ContainsFunc(cluster, func(name string) bool { return slices.Contains(targets, name) }) {
			names = append(names, cluster...)
		}
	}
	for _, name := range names {
		if t[name] == nil {
			t[name] = &staticPart{Perm: protocol.PermRead | protocol.PermWrite, Mapping: &queuemap.Mapping{BrokerName: name, Topic: topic, Scope: queuemap.GlobalScope}}
		}
		m := t[name].Mapping
		if m.TotalQueues, m.Epoch = total, max(epoch+1000, nowMs); m.HostedQueues == nil {
			m.HostedQueues = map[int32][]queuemap.Item{}
		}
	}
	for id := current; id < total; id++ {
		name := slices.MinFunc(targets, func(a, b string) int { return len(t[a].Mapping.HostedQueues) - len(t[b].Mapping.HostedQueues) })
		part := t[name]
		physical := max(part.ReadQueueNums, part.WriteQueueNums)
		part.Mapping.HostedQueues[id] = queuemap.Whole(name, physical)
		part.ReadQueueNums, part.WriteQueueNums = physical+1, physical+1
	}
	return nil
}
