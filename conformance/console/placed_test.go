// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"fmt"
	"testing"

	"rocketd/internal/model/placement"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// The placement names a Broker that has left the route.
func TestATestMessageFollowsThePlacement(t *testing.T) {
	t.Parallel()
	s := inProcess(t)
	s.mustAdmin("updateTopic -t orders -r 8 -w 8 -a +message.type=FIFO")
	s.await("send?topic=orders", "FIFO")
	for _, step := range []protocol.SyncPlacementHeader{{Step: "seal"}, {Step: "activate", Version: 1}} {
		step.Broker, step.Topic = "broker-a", "orders"
		req := adminclient.Request(protocol.SyncPlacement, step)
		req.Body = []byte(`{"placement":{"version":1,"queues":[{"brokerName":"broker-a","count":1},{"brokerName":"broker-b","count":1}]},"sealing":["broker-a"]}`)
		s.must(s.admin.CallBroker(s.broker, req))
	}
	s.post("plan", "change=send&topic=orders&body=x&messageGroup="+placedOn("broker-a")).says(200, "broker-a/0")
	s.post("plan", "change=send&topic=orders&body=x&messageGroup="+placedOn("broker-b")).says(409, "broker-b has the queue of this message group")
}

func placedOn(broker string) string {
	p := placement.Placement{Queues: []placement.Queues{{Broker: "broker-a", Count: 1}, {Broker: "broker-b", Count: 1}}}
	for i := 0; ; i++ {
		if name, _ := p.Locate(fmt.Sprint("key", i)); name == broker {
			return fmt.Sprint("key", i)
		}
	}
}
