// SPDX-License-Identifier: Apache-2.0

package console

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestARunningRedriveLeavesOutWhatItsPreviewLeftOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.deadLetter(s.order(1))
		_, err := s.tool.Store(s.BrokerAddr(), protocol.SendHeader{
			ProducerGroup: "shop", Topic: "%DLQ%billing", DefaultTopic: message.DefaultTopic,
			Properties: message.EncodeProperties(map[string]string{message.PropRetryTopic: "refunds"}),
		}, []byte("of a topic that does not exist"))
		require.NoError(t, err)
		confirmation := s.plan("change=redrive&which=filter&consumer=grpc&rate=1", "Redrive 1 dead letter")
		created := make(chan struct{})
		time.AfterFunc(time.Second/2, func() {
			defer close(created)
			s.CreateTopic("refunds", 1)
		})
		s.post("apply", confirmation)
		<-created
		require.Contains(t, s.page("changes"), "Redriven: 1 of 1.")
		require.Contains(t, s.page("dead?group=billing"), "1 new of 2")
	})
}
