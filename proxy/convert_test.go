// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The born timestamp is the producer's, not the time at which the server received the message.
func TestBornTimestampIsPreserved(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "client")
	born := time.Date(2024, 2, 29, 12, 0, 0, 5e6, time.UTC)
	resp, err := r.SendMessage(r.ctx(), &v2.SendMessageRequest{Messages: []*v2.Message{{Topic: resource("orders"), Body: []byte("a book"),
		SystemProperties: &v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_NORMAL, BornTimestamp: timestamppb.New(born)},
	}}})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	got := r.receive("orders", "billing")
	require.Len(t, got, 1)
	require.Equal(t, born, got[0].SystemProperties.BornTimestamp.AsTime())
}
