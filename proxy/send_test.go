// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// The expected queues are those that Java's Proxy selects, so that a message group stays ordered across a migration.
func TestMessageGroupMapsToSameQueueAsInJava(t *testing.T) {
	part := func(broker string, queues int32) Part {
		return Part{Broker: broker, TopicConfig: protocol.NewTopicConfig("T", queues, queues, protocol.PermWrite)}
	}
	one, two := []Part{part("a", 4)}, []Part{part("a", 1), part("b", 3)}
	for _, row := range []struct {
		topic  []Part
		group  string
		broker string
		queue  int32
	}{{one, "ga", "a", 2}, {one, "gb", "a", 1}, {two, "ga", "b", 1}, {two, "gb", "b", 0}} {
		chosen, queue := new(Server).queueFor(row.topic, row.group)
		require.Equal(t, row.broker, chosen.Broker, row.group)
		require.Equal(t, row.queue, queue, row.group)
	}
}

func TestTransactionIDs(t *testing.T) {
	for _, id := range []transactionID{{"broker-a", "01A", 0, 0}, {"b @ c", "with@signs@in it", 5, 1 << 40}} {
		read, err := parseTransactionID(id.String())
		require.NoError(t, err)
		require.Equal(t, id, read)
	}
	for _, text := range []string{"", " ", "01A", "01A@1", "01A@b@one@2", "01A@b@1@two", "01A@%@1@2"} {
		_, err := parseTransactionID(text)
		require.ErrorContains(t, err, "transaction id", text)
	}
}
