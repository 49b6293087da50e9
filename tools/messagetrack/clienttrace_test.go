// SPDX-License-Identifier: Apache-2.0

package messagetrack_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/messagetrack"
)

func TestDoctorSaysHowToTurnTracesOn(t *testing.T) {
	withShop(t, func(*broker.Config) {}, func(s *shop) {
		s.send("KEYS\x01k\x02")
		out, _ := s.mqadmin("doctor -t orders -k k --details")
		require.Contains(t, out, "set traceTopicEnable=true")
	})
}

func TestDoctorShowsTheClientsInAProxysTraces(t *testing.T) {
	withShop(t, func(cfg *broker.Config) { cfg.TraceTopicEnable = true }, func(s *shop) {
		s.send("KEYS\x01k\x02")
		id := s.find(messagetrack.Query{Topic: "orders", Key: "k"}).Traces[0].Message.ID()
		send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{Topic: message.TraceTopic, Properties: message.EncodeProperties(map[string]string{
			"KEYS": id, "UNIQ_KEY": "0B", "__BORNHOST": "10.1.2.3", "TRACED_CLIENT_ID": "host@7",
		})})
		send.Body = []byte(strings.NewReplacer(",", "\x01", ";", "\x02", "ID", id).Replace(
			"SubBefore,1,r,billing,S-1-1,ID,0,k;SubBefore,2,r,billing,S-2-2,ID,1,k;SubAfter,S-2-2,ID,41,true,k,0,43,billing;" +
				"SubBefore,5,r,other,DLQ-5-3,ID,1,k;SubAfter,DLQ-5-3,ID,0,false,k,4,5,other;"))
		s.call(send)
		s.call(send) // a Proxy's retry
		var out string
		require.Eventually(t, func() bool {
			out, _ = s.mqadmin("doctor -t orders -i " + id)
			return strings.Contains(out, "billing: consumed at 10.1.2.3 in 41 ms (host@7)")
		}, time.Minute, time.Second)
		require.Equal(t, 1, strings.Count(out, "consumed at"), out)
		require.Equal(t, 1, strings.Count(out, "delivered to 10.1.2.3, which has reported no result"), out)
		require.NotContains(t, out, "failed at")
		require.NotContains(t, out, "traceTopicEnable")
	})
}
