// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// sendDeadLetter sends a message that billing fails to consume.
func (s *shop) sendDeadLetter() sent {
	m := s.send("")
	s.call(adminclient.Request(protocol.ConsumerSendMsgBack, protocol.SendBackHeader{PhyOffset: m.phyOffset, Group: "billing", DelayLevel: -1}))
	time.Sleep(5 * time.Second) // until the NameServer has the topic
	return m
}

func TestADeletedDeadLetterDoesNotTakeTheStateOfTheNextOneAtItsOffset(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		c := s.join("one", protocol.Clustering, "orders", "*", 0)
		deleted := s.sendDeadLetter()
		s.callAs(c, protocol.DeleteTopicInBroker, "topic="+message.DLQTopic("billing"), "")
		s.prints("doctor billing -i "+deleted.id, "a dead letter, which has been deleted")
		next := s.sendDeadLetter()
		s.prints("redrive -g billing --discard", "Discarded 1 of 1 ")
		s.prints("doctor billing -i "+deleted.id, "a dead letter, which has been deleted")
		s.prints("doctor billing -i "+next.id, "a dead letter, which was discarded")
	})
}

func TestARedrivenMessageIsNotCreditedToAConsumerThatHadLeft(t *testing.T) {
	withShop(t, nil, func(s *shop) {
		broken := s.join("one", protocol.Clustering, "orders", "*", 0)
		time.Sleep(time.Second)
		m := s.sendDeadLetter()
		s.commit("orders", 1)
		s.callAs(broken, protocol.UnregisterClient, "clientID=one consumerGroup=billing", "")
		time.Sleep(5 * time.Second)
		s.prints("redrive -g billing --consumer remoting", "Redrove 1 of 1 ")
		s.join("two", protocol.Clustering, "orders", "*", 0)
		s.prints("doctor billing -i "+m.id, "which the connected consumers do not read.*--state redriven --consumer grpc")
		s.commit(message.RetryTopic("billing"), 1)
		require.NotContains(t, s.prints("doctor billing -i "+m.id, "billing: Consumed.*two reads its queue"), "received and acknowledged")
	})
}
