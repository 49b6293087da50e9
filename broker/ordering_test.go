// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/model/placement"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// orderingFixture is a Broker without NameServers, and a Proxy's view of its topic T.
type orderingFixture struct {
	t     *testing.T
	w     *testConn
	known *placement.Placement
}

// movedKey is a message group that a second queue takes from the first.
var movedKey = func() string {
	two := placement.Placement{Queues: []placement.Queues{{Broker: "broker-a", Count: 2}}}
	for i := 0; ; i++ {
		if _, queueID := two.Locate(fmt.Sprint("key", i)); queueID == 1 {
			return fmt.Sprint("key", i)
		}
	}
}()

func withPlacement(t *testing.T, test func(t *testing.T, f *orderingFixture)) {
	withVirtualTime(t, func(t *testing.T) {
		f := &orderingFixture{t: t, w: dial(t, newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil), "10911"), known: &placement.Placement{}}
		f.setQueues(1, "")
		f.mustSend("old", "A")
		f.known = placement.Of(f.mustCall(protocol.GetPlacement, "topic=T", ""))
		test(t, f)
	})
}

func (f *orderingFixture) mustCall(code int32, fields, body string) *protocol.Command {
	f.t.Helper()
	resp := f.w.call(code, fields, body)
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (f *orderingFixture) setQueues(n int, more string) {
	f.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", fmt.Sprintf("readQueueNums=%d writeQueueNums=%d %s", n, n, more)), "")
}

// send makes one attempt, and learns the placement from the response.
func (f *orderingFixture) send(body, tag string) *protocol.Command {
	var queueID int32
	if len(f.known.Queues) > 0 {
		_, queueID = f.known.Locate(movedKey)
	}
	properties := props(message.PropShardingKey + "=" + movedKey + " TAGS=" + tag)
	fields := fmt.Sprintf("queueId=%d placementVersion=%d properties=%s", queueID, f.known.Version, properties)
	resp := f.w.call(protocol.SendMessage, sendFields("T", fields), body)
	if p := placement.Of(resp); p != nil {
		f.known = p
	}
	return resp
}

func (f *orderingFixture) mustSend(body, tag string) {
	f.t.Helper()
	resp := f.send(body, tag)
	for attempt := 0; resp.Code == protocol.PlacementChanged && attempt < 2; attempt++ {
		resp = f.send(body, tag)
	}
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
}

// pop waits for up to 5 s in one queue.
func (f *orderingFixture) pop(queueID int, more string) ([]string, []protocol.PopReceipt) {
	resp := f.w.call(protocol.PopMessage, popFields("T", fmt.Sprintf("queueId=%d pollTime=5000 bornTime=%d %s", queueID, time.Now().UnixMilli(), more)), "")
	if resp.Code != protocol.Success {
		return nil, nil
	}
	return popped(f.t, resp)
}

func (f *orderingFixture) consume(queueID int, more string) []string {
	bodies, receipts := f.pop(queueID, "order=true "+more)
	for _, r := range receipts {
		require.Equal(f.t, protocol.Success, f.w.ack(protocol.AckMessage, ackFields("T", r), r).Code)
	}
	return bodies
}

func TestAnOrderedGroupFinishesTheOldQueuesFirst(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.setQueues(2, "")
		require.Equal(t, protocol.PlacementChanged, f.send("misplaced", "A").Code)
		f.mustSend("new", "A")
		require.Empty(t, f.consume(1, ""))
		unordered, _ := f.pop(1, "consumerGroup=other")
		require.Equal(t, []string{"new"}, unordered)
		require.Equal(t, []string{"old"}, f.consume(0, ""))
		require.Equal(t, []string{"new"}, f.consume(1, ""))
	})
}

func TestAFilterDoesNotScanPastAFence(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.setQueues(2, "")
		f.mustSend("second", "B")
		f.setQueues(1, "readQueueNums=2")
		f.mustSend("third", "B")
		const onlyB = "expType=TAG exp=B"
		require.Empty(t, f.consume(0, onlyB))
		require.Equal(t, []string{"second"}, f.consume(1, onlyB))
		require.Equal(t, []string{"third"}, f.consume(0, onlyB))
	})
}

func TestAFenceExpiresWithItsMessages(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.setQueues(2, "attributes=+expire.after.seconds=30")
		f.mustSend("new", "A")
		status := func() string {
			return string(f.mustCall(protocol.SyncPlacement, "step=status brokerName=broker-a topic=T", "").Body)
		}
		require.Contains(t, status(), "earlier")
		time.Sleep(2 * time.Minute)
		require.NotContains(t, status(), "earlier")
	})
}

// sealWith seals the Broker as a proposer does that then fails.
func (f *orderingFixture) sealWith(others string) {
	const body = `{"placement":{"version":%d,"queues":[{"brokerName":"broker-a","count":2}]},"sealing":["broker-a"%s],"earlier":{"broker-a":false}}`
	fields := fmt.Sprintf("step=seal brokerName=broker-a topic=T version=%d", f.known.Version)
	f.mustCall(protocol.SyncPlacement, fields, fmt.Sprintf(body, f.known.Version+1, others))
	second := f.w.call(protocol.SyncPlacement, fields, fmt.Sprintf(body, f.known.Version+2, others))
	require.Equal(f.t, protocol.PlacementChanged, second.Code, "a second proposer")
}

func TestAnInterruptedChangeIsReplaced(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.sealWith("")
		f.mustSend("new", "A")
		require.Equal(t, []string{"old"}, f.consume(0, ""))
		require.Equal(t, []string{"new"}, f.consume(0, ""))
	})
}

func TestABrokerThatFailsDuringAChangeBlocksSendsUntilItIsReleased(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.sealWith(`,"broker-b"`)
		time.Sleep(time.Minute)
		require.Contains(t, f.send("blocked", "A").Remark, "mqadmin releaseBroker -b broker-b")
		f.mustCall(protocol.SendMessage, sendFields("T", "properties="), "of a remoting producer")
		require.JSONEq(t, `{"topics":["T"]}`, string(f.mustCall(protocol.ReleaseBroker, "brokerName=broker-b", "").Body))
		f.mustSend("new", "A")
		require.Equal(t, []string{"old"}, f.consume(0, ""))
		require.Equal(t, []string{"of a remoting producer"}, f.consume(0, ""), "it lies between two fences")
		require.Equal(t, []string{"new"}, f.consume(0, ""))
	})
}

func TestARecreatedTopicHasNoFences(t *testing.T) {
	withPlacement(t, func(t *testing.T, f *orderingFixture) {
		f.setQueues(2, "")
		f.mustSend("new", "A")
		f.mustCall(protocol.DeleteTopicInBroker, "topic=T", "")
		f.setQueues(1, "")
		f.mustSend("recreated", "A")
		require.Equal(t, []string{"recreated"}, f.consume(0, ""))
	})
}

func TestAChangeBeforeTheFirstPlacementIsFenced(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := &orderingFixture{t: t, w: dial(t, newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil), "10911"), known: &placement.Placement{}}
		f.setQueues(1, "")
		f.mustCall(protocol.SendMessage, sendFields("T", "queueId=0 properties="+props(message.PropShardingKey+"="+movedKey)), "of an old Proxy")
		f.setQueues(2, "")
		f.mustSend("new", "A")
		require.Empty(t, f.consume(1, ""))
		require.Equal(t, []string{"of an old Proxy"}, f.consume(0, ""))
		require.Equal(t, []string{"new"}, f.consume(1, ""))
	})
}
