// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/i18n"
)

// The Go clients in conformance/faults report neither settings nor orderly failures, so these cases are Java's.
func TestAJavaConsumersStatusNamesTheCauseOfAStall(t *testing.T) {
	const (
		orderly    = `"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY","PROP_CONSUMEORDERLY":"true","consumeMessageBatchMaxSize":"1"`
		concurrent = `"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY","PROP_CONSUMEORDERLY":"false","consumeConcurrentlyMaxSpan":"50"`
		litePull   = `"PROP_CONSUME_TYPE":"CONSUME_ACTIVELY"`
		dump       = `ConsumeMessageThread_billing_1          TID: 7 STATE: TIMED_WAITING\n` +
			`ConsumeMessageThread_billing_1          java.base@17/java.lang.Thread.sleep(Native Method)\n` +
			`ConsumeMessageThread_billing_1          shop.Bank.call(Bank.java:9)\n` +
			`ConsumeMessageThread_billing_1          org.apache.rocketmq.client.impl.consumer.ConsumeMessageConcurrentlyService$ConsumeRequest.run\n\n`
	)
	for name, c := range map[string]struct {
		properties, queue, rates string
		idle                     time.Duration
		want, says               string
		skip                     bool
	}{
		"an orderly listener fails": {orderly, `"locked":true,"cachedMsgCount":90`, `"consumeFailedTPS":1`, time.Second, "wrong", "keeps failing one message", true},
		"an orderly long job beside failures in other queues": {
			orderly, `"locked":true,"transactionMsgCount":1`, `"consumeFailedTPS":0.01`, time.Minute, "watch", "has not finished", false,
		},
		"an orderly listener never commits": {orderly, `"locked":true,"transactionMsgCount":90`, `"consumeOKTPS":1`, 0, "watch", "does not commit", false},
		"no lock":                           {orderly, `"locked":false`, "", 0, "watch", "cannot lock", false},
		"all threads hang":                  {concurrent, `"cachedMsgCount":90`, "", time.Minute, "watch", "1 listener thread is in shop.Bank.call(Bank.java:9)", false},
		"max span":                          {concurrent, `"cachedMsgCount":1`, `"consumeOKTPS":1`, 0, "watch", "consumeConcurrentlyMaxSpan=50", true},
		"slow":                              {concurrent, `"cachedMsgCount":90`, `"consumeOKTPS":1`, 0, "watch", "busy with other messages", false},
		"suspended":                         {concurrent, `"cachedMsgCount":0`, "", time.Minute, "wrong", "resume()", false},
		"drops what it pulls":               {concurrent, `"cachedMsgCount":0`, "", time.Minute, "watch", "keeps none", false},
		"commits are lost":                  {concurrent, `"commitOffset":90`, "", 0, "watch", "have not reached the Broker", false},
		"no poll":                           {litePull, `"cachedMsgCount":90,"cachedMsgMinOffset":5`, "", time.Minute, "watch", "does not request messages", false},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFixture()
			*p.group = admintest.Group{Clients: []string{"one"}, End: 90, Pulled: 90, Oldest: 2 * time.Minute}
			if name == "suspended" {
				p.group.Pulled = 0
			}
			p.responses = map[int32]*protocol.Command{protocol.GetConsumerRunningInfo: {Body: fmt.Appendf(nil,
				`{"properties":{%s},"mqTable":{{"brokerName":"a","queueId":0,"topic":"billing"}:{%s,"lastPullTimestamp":%d}},"statusTable":{"billing":{%s}},"jstack":"%s"}`,
				c.properties, c.queue, c.idle.Milliseconds(), c.rates, dump)}}
			p.diagnose(0)
			p.diagnose(12 * time.Second)
			require.Equal(t, c.want+" queue-stalled", p.diagnose(time.Second))
			f := p.last.Findings[0]
			require.Contains(t, i18n.English.Text(i18n.List{f.What, f.Evidence, f.Remedy}), c.says)
			require.Equal(t, c.skip, f.Group.Behind[protocol.MessageQueue{Topic: "billing", BrokerName: "a"}].BlockedByMessage())
		})
	}
}

func TestNearMissesOfTopicNames(t *testing.T) {
	for other, want := range map[string]bool{
		"Order_Paid": true, "prod%order-paid": true, "orders-paid": true, "odrer-paid": true, "order-paid": false, "order-paid-2": false, "order-sent": false,
	} {
		require.Equal(t, want, nearMiss("order-paid", other), other)
	}
}
