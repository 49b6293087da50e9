// SPDX-License-Identifier: Apache-2.0

package dedup

import (
	"context"
	"strconv"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/groupcommit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestWindowOfATopic(t *testing.T) {
	for _, c := range []struct {
		topic, attribute string
		want             int32
	}{
		{"T", "", 15}, {"T", "30", 30}, {"T", "0", 0}, {"T", "soon", 0}, {"T", "99999", MaxWindowSeconds},
		{"%RETRY%G", "30", 0}, {"%DLQ%G", "", 0}, {message.TimerTopic, "", 0},
	} {
		topic := protocol.NewTopicConfig(c.topic, 1, 1, 6)
		if c.attribute != "" {
			topic.Attributes = map[string]string{WindowAttribute: c.attribute}
		}
		require.Equal(t, c.want, windowOf(15, topic), "%+v", c)
	}
}

func TestRecycledSendFollowsAChangedDefault(t *testing.T) {
	var s Send
	topic := protocol.NewTopicConfig("T", 1, 1, 6)
	s.SetWindow(15, topic, false)
	require.True(t, s.HasWindow())
	s = s.Recycled()
	require.False(t, s.HasWindow())
	s.SetWindow(0, topic, false)
	require.False(t, s.HasWindow())
}

func TestRecordsOfAnotherBrokerMustBeAsDurable(t *testing.T) {
	original := &message.Message{Topic: "T", Body: []byte("m")}
	record, err := message.AppendRecord(nil, original)
	require.NoError(t, err)
	for awaited, want := range map[groupcommit.For]error{0: errLessDurable, groupcommit.Slaves: errLessDurable, groupcommit.Disk: nil} {
		d := New(Deps{
			Clock: clockwork.NewFakeClock(), Durability: func() groupcommit.For { return groupcommit.Disk },
			Call: func(context.Context, string, *protocol.Command) (*protocol.Command, error) {
				resp := &protocol.Command{Body: record}
				resp.SetField(ExtDurable, strconv.Itoa(int(awaited)))
				return resp, nil
			},
		})
		found, err := d.queryRecords(t.Context(), "broker-b:10911", &Send{single: original, key: "K", batch: new([]message.Message)}, 0)
		require.ErrorIs(t, err, want)
		require.Equal(t, want == nil, len(found) == 1)
	}
}
