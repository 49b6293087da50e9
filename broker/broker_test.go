// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"net"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// Election tests spend most of their time waiting, so more parallelism finishes sooner.
	if f := flag.Lookup("test.parallel"); f != nil && f.Value.String() == f.DefValue {
		_ = f.Value.Set("6")
	}
	testkit.Main(m)
}

func TestSendAndPullOverTheWire(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	for _, port := range []string{"10911", "10909"} {
		w := dial(t, b, port)
		for i := range 3 {
			resp := w.call(protocol.SendMessage, sendFields("T"+port, ""), fmt.Sprint("m", i))
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		resp := w.call(protocol.PullMessage, pullFields("T"+port, 0, ""), "")
		require.Equal(t, []string{"m0", "m1", "m2"}, bodiesOf(t, resp.Body))
	}
}

// A connection with a parked pull can still send.
func TestAParkedPullDoesNotBlockItsConnection(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	w.call(protocol.SendMessage, sendFields("T", ""), "m0")
	pull := w.send(protocol.LitePullMessage, pullFields("T", 1, "sysFlag=22"), "")
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "parked")
	send := w.send(protocol.SendMessage, sendFields("T", ""), "m1")
	got := map[int32]*protocol.Command{}
	for range 2 {
		resp := w.ReadFrame()
		got[resp.Opaque] = resp
	}
	require.Equal(t, protocol.Success, got[send].Code)
	require.Equal(t, []string{"m1"}, bodiesOf(t, got[pull].Body))
}

func TestAClosedConnectionLeavesNothingParked(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	w.call(protocol.SendMessage, sendFields("T", ""), "m0")
	w.send(protocol.PullMessage, pullFields("T", 1, "sysFlag=6"), "")
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "parked")
	require.NoError(t, w.Conn().Close())
	testkit.Eventually(t, func() bool { return b.parked.Len() == 0 }, "the parked pull is dropped")
}

func TestShutdownCompletesParkedPullsAndPersistsState(t *testing.T) {
	disk := vfs.NewMem()
	b := newBroker(t, disk, clockwork.NewRealClock(), nil)
	w := dial(t, b, "10911")
	w.call(protocol.SendMessage, sendFields("T", ""), "m0")
	w.call(protocol.SendMessage, sendFields("T", "properties="+props("DELAY=5")), "later")
	pull := w.send(protocol.PullMessage, pullFields("T", 1, "sysFlag=7 commitOffset=1"), "")
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "parked")
	require.NoError(t, b.stop())
	resp := w.ReadFrame()
	require.Equal(t, []any{pull, protocol.PullNotFound}, []any{resp.Opaque, resp.Code})
	w.ExpectClosed()
	_, err := disk.Stat("/store/abort")
	require.Error(t, err, "a clean shutdown")

	b = newBroker(t, disk, clockwork.NewRealClock(), nil)
	w = dial(t, b, "10911")
	require.Equal(t, []string{"m0"}, bodiesOf(t, w.call(protocol.PullMessage, pullFields("T", 0, ""), "").Body))
	offset, ok := b.offsets.Query("G", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 1, offset)
	_, waiting, _ := b.store.QueueRange(message.ScheduleTopic, 4)
	require.EqualValues(t, 1, waiting)
}

func TestADelayedMessageIsDelivered(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		disk, clock := vfs.NewMem(), newSteppedClock(time.UnixMilli(1_700_000_000_000))
		b := newBroker(t, disk, clock, nil)
		w := dial(t, b, "10911")
		w.call(protocol.SendMessage, sendFields("T", "queueId=1"), "now")
		for i := range 3 {
			w.call(protocol.SendMessage, sendFields("T", "queueId=1 properties="+props("UNIQ_KEY=U TAGS=a DELAY=2")), fmt.Sprint("d", i))
		}
		sentMs := b.nowMs()
		testkit.Eventually(t, func() bool {
			clock.Advance(500 * time.Millisecond)
			_, end, _ := b.store.QueueRange("T", 1)
			return end == 4
		}, "delivered")
		records := w.call(protocol.PullMessage, pullFields("T", 1, "queueId=1 subscription=a"), "").Body
		require.Equal(t, []string{"d0", "d1", "d2"}, bodiesOf(t, records))
		var m message.Message
		require.NoError(t, message.DecodeRecord(records[:message.RecordSize(records)], &m))
		require.GreaterOrEqual(t, m.StoreTimestampMs, sentMs+5000)
		require.Equal(t, map[string]string{"UNIQ_KEY": "U", "TAGS": "a", "DELAY": "2", "REAL_TOPIC": "T", "REAL_QID": "1",
			"MSG_REGION": "DefaultRegion", "TRACE_ON": "true", "CLUSTER": "DefaultCluster"}, message.ParseProperties(m.Properties))
		require.NoError(t, b.stop())

		b = newBroker(t, disk, clock, nil)
		offset, _ := b.levels.offsets.Get(2)
		require.EqualValues(t, 3, offset, "not delivered again after a clean shutdown")
	})
}

// After a crash delayed messages may be delivered twice, but none is lost: the persisted delay offset is never ahead of
// the fsynced deliveries.
func TestDelayedMessagesSurviveACrash(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		for seed := range 8 {
			disk, clock := vfs.NewMem(), newSteppedClock(time.UnixMilli(1_700_000_000_000))
			b := newBroker(t, disk, clock, nil)
			w := dial(t, b, "10911")
			for i := range 5 {
				w.call(protocol.SendMessage, sendFields("T", "properties="+props("DELAY=1")), fmt.Sprint("d", i))
			}
			require.NoError(t, b.store.AwaitFlush(context.Background(), b.store.Marks().Appended))
			testkit.Eventually(t, func() bool {
				clock.Advance(100 * time.Millisecond)
				_, end, _ := b.store.QueueRange("T", 0)
				return end > int64(seed%5)
			}, "some delivered")
			require.NoError(t, b.levels.save())
			crashed := disk.CrashClone(rand.New(rand.NewSource(int64(seed))))
			require.NoError(t, b.stop())

			b = newBroker(t, crashed, clock, nil)
			w = dial(t, b, "10911")
			testkit.Eventually(t, func() bool {
				clock.Advance(500 * time.Millisecond)
				seen := map[string]bool{}
				for _, body := range bodiesOf(t, w.call(protocol.PullMessage, pullFields("T", 0, ""), "").Body) {
					seen[body] = true
				}
				return len(seen) == 5
			}, fmt.Sprintf("all of them, seed %d", seed))
			require.NoError(t, b.stop())
		}
	})
}

func TestAFailedStartReportsTheCause(t *testing.T) {
	start := func(disk vfs.FS, listen func(network, addr string) (net.Listener, error), change func(*Config)) error {
		cfg := testConfig()
		change(&cfg)
		b, err := New(cfg, Deps{FS: disk, Listen: listen})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		return b.Run(ctx)
	}
	network := new(remotingtest.Network)
	nothing := func(*Config) {}
	taken, err := network.Listen("tcp", "0.0.0.0:10909")
	require.NoError(t, err)
	disk := vfs.NewMem()
	require.ErrorContains(t, start(disk, network.Listen, nothing), "listenPort-2 (the VIP channel): cannot listen on 0.0.0.0:10909")
	require.NoError(t, taken.Close())
	require.NoError(t, start(disk, network.Listen, nothing), "the failed start left neither port nor lock behind")

	held, err := disk.Lock("/store/lock")
	require.NoError(t, err)
	require.ErrorContains(t, start(disk, network.Listen, nothing), "/store/lock")
	require.NoError(t, held.Close())

	for key, change := range map[string]func(*Config){
		"brokerId=1":              func(c *Config) { c.BrokerID = 1 },
		"brokerRole=SLAVE":        func(c *Config) { c.BrokerRole = store.Slave },
		"enableControllerMode":    func(c *Config) { c.EnableControllerMode = true },
		"authenticationEnabled":   func(c *Config) { c.AuthorizationEnabled = true },
		"listenPort=2":            func(c *Config) { c.ListenPort = 2 },
		"brokerName":              func(c *Config) { c.BrokerName = "../x" },
		"brokerClusterName":       func(c *Config) { c.BrokerClusterName = "" },
		"brokerIP1":               func(c *Config) { c.BrokerIP1 = "a b" },
		"brokerIP2":               func(c *Config) { c.BrokerIP2 = "[127.0.0.1]" },
		"brokerPermission=8":      func(c *Config) { c.BrokerPermission = 8 },
		"defaultTopicQueueNums=0": func(c *Config) { c.DefaultTopicQueueNums = 0 },
		"messageDelayLevel":       func(c *Config) { c.MessageDelayLevel = "1x" },
		"enableDLegerCommitLog=true: dLegerPeers must list the members": func(c *Config) {
			c.EnableDLegerCommitLog = true
		},
		"storeType=other is not supported: set storeType=default or storeType=defaultRocksDB, whichever the store was written with": func(c *Config) {
			c.StoreType = "other"
		},
	} {
		err := start(vfs.NewMem(), network.Listen, change)
		require.ErrorContains(t, err, key)
		require.NotContains(t, err.Error(), "\n", "one sentence")
	}
	listenErr := errors.New("listen failed")
	require.ErrorIs(t, start(vfs.NewMem(), func(string, string) (net.Listener, error) { return nil, listenErr }, nothing), listenErr)
}

func TestHandleNeedsARunningBroker(t *testing.T) {
	b, err := New(testConfig(), Deps{FS: vfs.NewMem()})
	require.NoError(t, err)
	_, err = b.Handle(context.Background(), nil, &protocol.Command{Code: protocol.GetMaxOffset})
	require.Error(t, err)
}
