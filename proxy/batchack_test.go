// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/rmqtest"
)

// Messages acknowledged in one call are not redelivered, and an invalid entry gets its own status, even if the Broker
// does not support batch acknowledgements.
func TestBatchAcknowledgement(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, oneByOne := range []bool{false, true} {
			srv := startServers(t, rmqtest.StoppedClock())
			srv.CreateTopic("orders", 2)
			if oneByOne {
				srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.BatchAckMessage), Refuse: int(protocol.RequestCodeNotSupported)})
			}
			r := dial(t, serveLocal(t, srv), "many")
			for range 10 {
				r.send("orders", "a book")
			}
			defer r.listen("orders", "billing")()
			var entries []*v2.AckMessageEntry
			for len(entries) < 10 {
				for _, m := range r.receive("orders", "billing") {
					entries = append(entries, &v2.AckMessageEntry{ReceiptHandle: m.SystemProperties.GetReceiptHandle()})
				}
			}
			kept := entries[3]
			entries[3] = &v2.AckMessageEntry{ReceiptHandle: "none"}
			resp, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource("orders"), Group: resource("billing"), Entries: entries})
			require.NoError(t, err)
			require.Equal(t, v2.Code_MULTIPLE_RESULTS, resp.Status.Code)
			for i, e := range resp.Entries {
				want := v2.Code_OK
				if i == 3 {
					want = v2.Code_INVALID_RECEIPT_HANDLE
				}
				require.Equal(t, want, e.Status.Code, e.Status.Message)
			}
			require.Equal(t, 1, srv.InFlight("billing"))
			entries[3] = kept
			resp, err = r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource("orders"), Group: resource("billing"), Entries: entries[3:4]})
			require.NoError(t, err)
			require.Equal(t, v2.Code_OK, resp.Status.Code)
			advance(srv, time.Hour)
			require.Empty(t, srv.Messages("%RETRY%billing_orders"))
		}
	})
}
