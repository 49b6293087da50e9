// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"strings"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/protocol/message"
	"rocketd/proxy/internal/transport"
)

func TestSystemPropertiesOverrideUserProperties(t *testing.T) {
	s := &Server{cfg: new(DefaultConfig()), Clock: clockwork.NewRealClock()}
	who := &caller{conn: &transport.Conn{Remote: "10.0.0.1:5000"}}
	m := &v2.Message{
		UserProperties:   map[string]string{"color": "red", message.PropShardingKey: "user's"},
		SystemProperties: &v2.SystemProperties{MessageId: "01A", BornHost: " "},
	}
	checked, err := s.checkMessage(who, "T", m)
	require.NoError(t, err)
	require.Equal(t, v2.MessageType_FIFO, checked.messageType)
	require.Equal(t, map[string]string{
		"color": "red", message.PropShardingKey: "user's", message.PropUniqKey: "01A", message.PropReconsumeTime: "0",
		message.PropProducerGroup: "T", message.PropBornHost: "10.0.0.1:5000",
	}, message.ParseProperties(checked.properties))

	m.SystemProperties = &v2.SystemProperties{
		Tag: new("tag"), Keys: []string{"key"}, MessageId: "01A", MessageType: v2.MessageType_TRANSACTION, Priority: new(int32(1)),
		OrphanedTransactionRecoveryDuration: &durationpb.Duration{Seconds: 1}, DeliveryTimestamp: timestamppb.Now(),
		MessageGroup: new("group"), LiteTopic: new("lite"), TraceContext: new("trace"), BornHost: "host", BornTimestamp: timestamppb.Now(),
	}
	checked, err = s.checkMessage(who, "T", m)
	require.NoError(t, err)
	all := message.ParseProperties(checked.properties)
	require.Len(t, all, maxSystemProperties+1)
	require.Equal(t, "group", all[message.PropShardingKey])
	require.Equal(t, 1, strings.Count(checked.properties, message.PropShardingKey))
}
