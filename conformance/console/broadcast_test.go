// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
)

func TestEachBroadcastClientHasItsLag(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.topic("prices", 1)
	s.mustAdmin("updateSubGroup -g caches --attributes +consume.mode=broadcast")
	start := func(id string) (heartbeat func()) {
		client := s.connect(remoting.NewMux(zerolog.Nop()), nil)
		s.must(client.CallBroker(s.broker, adminclient.Request(protocol.PopBroadcast,
			protocol.PopBroadcastHeader{ConsumerGroup: "caches", Topic: "prices", ClientID: id, AgeMs: new(int64(0))})))
		heartbeat = func() {
			s.call(client, protocol.HeartBeat, protocol.Heartbeat{ClientID: id, ConsumerDataSet: []protocol.ConsumerData{{
				GroupName: "caches", ConsumeType: protocol.ConsumeActively, MessageModel: protocol.Broadcasting,
				SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "prices", SubString: "*"}},
			}}})
		}
		heartbeat()
		return heartbeat
	}
	stalled := start("<b>stalled")
	s.send("prices", 0, "tea")
	s.send("prices", 0, "rice")
	fresh := start("fresh")
	s.await("group?name=caches", "Broadcast clients", `<b>stalled\W+prices\W+2\W`, `fresh\W+prices\W+0\W.*caught up`)
	s.until(func() string { return "the stalled client in " + s.get("").text }, func() bool {
		stalled()
		fresh()
		s.advance(time.Minute)
		return strings.Contains(s.get("").text, "<b>stalled has a lag of 2 in prices")
	})
	out, _ := s.mqadmin(t.TempDir(), "doctor caches --details")
	out = strings.Join(strings.Fields(out), " ")
	require.Contains(t, out, "a broadcasting consumer is stalled")
	require.Contains(t, out, "fresh has a lag of 0 in prices")
}
