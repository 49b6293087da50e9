// SPDX-License-Identifier: Apache-2.0

// topic.go: the changes of a topic. Code: 17.

package resources

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/attribute"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	defaultQueues = 8 // as for updateTopic
	readWrite     = protocol.PermRead | protocol.PermWrite
	maxPerm       = readWrite | protocol.PermInherit
)

func (p *planner) topic(t Topic) {
	if IsSystemTopic(t.Name, p.Cluster, p.Name) {
		p.err = cmp.Or(p.err, fmt.Errorf("%s: %s is a system topic, which the servers manage", p.Name, t.Name))
		return
	}
	if _, static := p.static[t.Name]; static {
		p.keep(KindTopic, t.Name, "it is a static topic; use updateStaticTopic")
		return
	}
	old, exists := p.topics[t.Name]
	if !exists {
		queues := *cmp.Or(t.Queues, new(int32(defaultQueues)))
		old = protocol.NewTopicConfig(t.Name, queues, *cmp.Or(t.WriteQueues, &queues), *cmp.Or(t.Perm, new(readWrite)))
	}
	read, write := p.queues(t, old)
	perm := *cmp.Or(t.Perm, &old.Perm)
	if perm&^old.Perm != 0 && !p.Undrain {
		p.keep(KindTopic, t.Name, "perm stays %d instead of %d, because the topic may be draining; use mqadmin resources apply", old.Perm, perm)
		perm = old.Perm
	}
	var d differences
	d.add("queues", old.ReadQueueNums, read)
	d.add("writeQueues", old.WriteQueueNums, write)
	d.add("perm", old.Perm, perm)

	declared := merged(t.Attributes, nil)
	if t.Type != "" {
		declared[attribute.MessageType] = t.Type
	}
	next := protocol.NewTopicConfig(t.Name, read, write, perm)
	next.Order, next.TopicSysFlag, next.TopicFilterType = old.Order, old.TopicSysFlag, cmp.Or(old.TopicFilterType, protocol.SingleTag)
	next.Attributes = map[string]string{}
	var alterations []string
	for _, key := range slices.Sorted(maps.Keys(declared)) {
		was := cmp.Or(old.Attributes[key], attribute.Topic.Fixed(key))
		switch value := declared[key]; {
		case exists && value == was:
		case exists && attribute.Topic.Fixed(key) != "":
			p.keep(KindTopic, t.Name, "%s stays %s instead of %s, because it can be set only when the topic is created", key, was, value)
		default:
			d.add(key, was, value)
			alterations = append(alterations, "+"+key+"="+value)
			next.Attributes["+"+key] = value
		}
	}
	added := p.put(exists, KindTopic, t.Name, d, rpc.AsTool(protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: t.Name, DefaultTopic: message.DefaultTopic, ReadQueueNums: read, WriteQueueNums: write, Perm: perm, Order: old.Order,
		TopicFilterType: next.TopicFilterType, TopicSysFlag: &old.TopicSysFlag, Attributes: strings.Join(alterations, ","),
	})), nil)
	// A Broker may warn of removed queues and of a queue type, and a response has room for one warning.
	if added && read >= old.ReadQueueNums && next.Attributes["+queue.type"] != "BatchCQ" {
		p.allowBatch(next)
	}
}

// queues returns a topic's next queue counts. With fewer write queues than read queues, the others are being drained.
func (p *planner) queues(t Topic, old *protocol.TopicConfig) (read, write int32) {
	if t.Queues == nil {
		return old.ReadQueueNums, old.WriteQueueNums
	}
	read, write = *t.Queues, *cmp.Or(t.WriteQueues, t.Queues)
	draining := old.WriteQueueNums < old.ReadQueueNums || old.WriteQueueNums == 0
	if draining && write > old.WriteQueueNums && (t.WriteQueues == nil || !p.Undrain) {
		p.keep(KindTopic, t.Name, "writeQueues stays %d instead of %d, because the topic is draining; declare writeQueues and use mqadmin resources apply", old.WriteQueueNums, write)
		write = old.WriteQueueNums
	}
	if !p.Shrink && (read < old.ReadQueueNums || write < old.WriteQueueNums) {
		p.keep(KindTopic, t.Name, "%d read and %d write queues are not lowered to %d and %d; use mqadmin resources apply --shrink", old.ReadQueueNums, old.WriteQueueNums, read, write)
		write = max(write, old.WriteQueueNums)
		read = max(read, old.ReadQueueNums)
	}
	return read, write
}
