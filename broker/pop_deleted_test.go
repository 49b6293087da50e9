// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Deleting a group and a topic, in either order, leaves no POP retry topic, offset, order info or request mode.
func TestDeletedGroupsAndTopicsLeaveNothing(t *testing.T) {
	t.Parallel()
	deleteGroup := func(m *popModel) { m.mustCall(protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName=G", "") }
	deleteTopic := func(m *popModel) { m.mustCall(protocol.DeleteTopicInBroker, "topic=T", "") }
	for name, deletions := range map[string][2]func(*popModel){
		"group first": {deleteGroup, deleteTopic},
		"topic first": {deleteTopic, deleteGroup},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, 1, nil)
				m.mustCall(protocol.SetMessageRequestMode, "", `{"topic":"T","consumerGroup":"G","mode":"POP"}`)
				for _, v2 := range []bool{false, true} {
					next := *m.b.cfg.Load()
					next.EnableRetryTopicV2 = v2
					m.b.cfg.Store(&next)
					m.send("T")
					m.pop(m.groups[0], "T", -1, 32, time.Second)
					m.pass(20 * time.Second)
				}
				retryTopics := []string{message.PopRetryTopic("T", "G"), message.PopRetryTopicV2("T", "G")}
				require.Subset(t, m.topics(), retryTopics)
				m.send("T")
				m.call(protocol.PopMessage, popFields("T", "order=true"), "")
				deletions[0](m)
				deletions[1](m)
				m.pass(20 * time.Second) // the last pop expires
				for _, topic := range m.topics() {
					require.NotContains(t, retryTopics, topic)
				}
				var tables strings.Builder
				w := bufio.NewWriter(&tables)
				for _, print := range []func(*bufio.Writer) error{m.b.offsets.Print, m.b.pops.Orders().Print, m.b.replication.Modes.Print} {
					require.NoError(t, print(w))
				}
				require.NoError(t, w.Flush())
				require.NotContains(t, tables.String(), "@G")
				require.NotContains(t, tables.String(), `"G"`)
			})
		})
	}
}

// A POP retry topic is deleted even if a power loss has lost the group's offsets.
func TestDeletionsWithoutOffsets(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for code, fields := range map[int32]string{
			protocol.DeleteTopicInBroker: "topic=T", protocol.DeleteSubscriptionGroup: "cleanOffset=true groupName=G",
		} {
			m := newPopModel(t, 1, nil)
			m.send("T")
			m.pop(m.groups[0], "T", -1, 32, time.Second)
			m.pass(20 * time.Second)
			m.pass(time.Second)
			require.Contains(t, m.topics(), message.PopRetryTopic("T", "G"))
			m.b.offsets.DeleteGroup("G")
			m.mustCall(code, fields, "")
			require.NotContains(t, m.topics(), message.PopRetryTopic("T", "G"))
		}
	})
}

// The ordinary retry topic of another group may have the same name as a POP retry topic, and must not be deleted.
func TestRetryTopicsOfOtherGroupsAreKept(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	m.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G_T"}`)
	m.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("%RETRY%G_T", ""), "")
	m.send("T")
	m.pop(m.groups[0], "T", -1, 32, time.Second)
	m.mustCall(protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName=G", "")
	m.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
	require.Contains(t, m.topics(), "%RETRY%G_T")
}

func (m *popModel) topics() (names []string) {
	all, _ := m.b.topics.All()
	for name := range all {
		names = append(names, name)
	}
	return names
}

// A receipt from a deleted topic does not affect the messages of a recreated topic.
func TestReceiptsOfADeletedTopic(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		g := m.groups[0]
		m.ordered = nil
		m.mustCall(protocol.SendMessage, sendFields("T", ""), "old")
		_, receipts := popped(t, m.mustCall(protocol.PopMessage, popFields("T", ""), ""))
		m.recreateTopic("T")
		m.pass(time.Second)
		m.mustCall(protocol.SendMessage, sendFields("T", ""), "m0")
		g.messages["m0"] = &popMessage{body: "m0", topic: "T", from: m.clock.Now(), held: &receipts[0]}
		m.handled(g, g.messages["m0"], protocol.ChangeMessageInvisibleTime, "invisibleTime=3000")
		m.handled(g, g.messages["m0"], protocol.AckMessage, "")
		m.pop(g, "T", -1, 32, 10*time.Second)
		m.ack(g, g.messages["m0"])
		m.drain()
	})
}
