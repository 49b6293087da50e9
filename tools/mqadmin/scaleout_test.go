// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// scaledBroker is a master on which no message is recent, so that a group without a start offset skips it.
type scaledBroker struct {
	c             *declaredCluster
	name, ip      string
	disk          *vfs.Mem
	hangs, denies atomic.Bool // how it treats the query for a topic's groups

	running *broker.Broker
	stop    func()
}

func (c *declaredCluster) scaledBroker(name, ip string) *scaledBroker {
	b := &scaledBroker{c: c, name: name, ip: ip, disk: vfs.NewMem()}
	b.start()
	return b
}

func (b *scaledBroker) start() {
	cfg := broker.DefaultConfig()
	cfg.BrokerName, cfg.BrokerIP1, cfg.BindAddress, cfg.NamesrvAddr, cfg.StorePathRootDir = b.name, b.ip, b.ip, nsAddr, "/store"
	cfg.TimerWheelEnable, cfg.MaxHashSlotNum, cfg.MaxIndexNum, cfg.AccessMessageInMemoryMaxRatio = false, 100, 1000, 0
	running, err := broker.New(cfg, broker.Deps{
		FS: b.disk, Log: zerolog.Nop(), Listen: b.c.network.Listen, Dial: b.c.network.Dial, Host: broker.Host{Name: b.name, IP: b.ip}, Intercept: b.intercept,
	})
	require.NoError(b.c.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = running.Run(ctx)
	}()
	b.running, b.stop = running, func() { cancel(); <-done }
	b.c.t.Cleanup(b.stop)
	<-running.Ready()
	synctest.Wait()
}

func (b *scaledBroker) intercept(_ context.Context, call *remoting.Call) error {
	switch {
	case call.Request().Code != protocol.QueryTopicConsumeByWho:
	case b.denies.Load():
		return protocol.Errorf(protocol.NoPermission, "no credentials")
	case b.hangs.Load():
		time.Sleep(3 * time.Second)
	}
	return nil
}

func (b *scaledBroker) call(code int32, fields string) *protocol.Command {
	resp, err := b.running.Handle(b.c.t.Context(), nil, remotingtest.Request(code, fields, ""))
	require.NoError(b.c.t, err)
	return resp
}

// consume creates a topic in which the offline group G has an offset.
func (b *scaledBroker) consume(topic string) {
	b.call(protocol.GetSubscriptionGroupConfig, "group=G")
	b.call(protocol.UpdateAndCreateTopic, "defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG order=false topic="+topic)
	require.Equal(b.c.t, protocol.Success, b.call(protocol.UpdateConsumerOffset, "consumerGroup=G queueId=0 commitOffset=0 topic="+topic).Code)
}

func (b *scaledBroker) startsAtZero(group, topic string) bool {
	offset, _ := b.call(protocol.QueryConsumerOffset, "queueId=0 consumerGroup="+group+" topic="+topic).Field("offset")
	return offset == "0"
}

func TestHangingMasterCostsNoTopicItsStartOffsets(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		hanging, healthy, added := c.scaledBroker("a", "10.0.0.1"), c.scaledBroker("b", "10.0.0.2"), c.scaledBroker("c", "10.0.0.3")
		var list []string
		for i := range 130 {
			if i < 129 {
				hanging.consume(fmt.Sprint("T", i))
			}
			list = append(list, fmt.Sprintf(`{"topicName":"T%d","readQueueNums":1,"writeQueueNums":1,"perm":6}`, i))
		}
		healthy.consume("T129")
		hanging.hangs.Store(true)
		c.declare("[" + strings.Join(list, ",") + "]")
		require.Contains(t, c.expect(0, "updateTopicList -b 10.0.0.3:10911 -f FILE"), "and 119 more topics: failed to query")
		require.True(t, added.startsAtZero("G", "T129"))
		require.False(t, added.startsAtZero("New", "T129"))

		hanging.hangs.Store(false)
		time.Sleep(35 * time.Second)
		for i := range list {
			require.True(t, added.startsAtZero("G", fmt.Sprint("T", i)))
			require.False(t, added.startsAtZero("New", fmt.Sprint("T", i)))
		}
	})
}

func TestStartOffsetsWaitForAMasterThatIsDown(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		old, added := c.scaledBroker("a", "10.0.0.1"), c.scaledBroker("b", "10.0.0.2")
		old.consume("T")
		old.hangs.Store(true)
		require.Contains(t, c.expect(0, "updateTopic -b 10.0.0.2:10911 -t T --strict"), "T: failed to query")
		c.expect(0, "sendMessage -t T -b b -i 0 -p first --strict")
		old.stop()
		added.stop()
		added.start()
		time.Sleep(35 * time.Second)
		require.True(t, added.startsAtZero("G", "T"), "after a restart, and although the other master has left the route")
		require.JSONEq(t, `{"groupList":[]}`, string(added.call(protocol.QueryTopicConsumeByWho, "topic=T").Body))

		old.hangs.Store(false)
		old.start()
		time.Sleep(35 * time.Second)
		require.True(t, added.startsAtZero("G", "T"))
		require.False(t, added.startsAtZero("New", "T"))
	})
}

func TestStartOffsetsThatCannotBeSetAreReported(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		old := c.scaledBroker("a", "10.0.0.1")
		c.scaledBroker("b", "10.0.0.2")
		old.consume("T")
		old.denies.Store(true)
		c.declare("topics: [{name: T}]")
		require.Contains(t, c.expect(0, "resources apply -f FILE"), "b: T: failed to set the start offsets")

		old.denies.Store(false)
		old.consume("Wide")
		require.NotContains(t, c.expect(0, "updateTopic -b 10.0.0.2:10911 -t Wide -r 1025"), "start offsets")
		old.consume("Widest")
		for i := range 16 { // with G, more than a Broker has room for
			old.call(protocol.GetSubscriptionGroupConfig, fmt.Sprint("group=G", i))
			old.call(protocol.UpdateConsumerOffset, fmt.Sprint("queueId=0 commitOffset=0 topic=Widest consumerGroup=G", i))
		}
		require.Contains(t, c.expect(0, "updateTopic -b 10.0.0.2:10911 -t Widest -r 65536"), "too many start offsets")
	})
}
