// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

func strictConfirm(c *Config) { c.StrictConfirmOffset = true }
func strictAsync(c *Config)   { c.StrictConfirmOffset, c.FlushDiskType = true, store.AsyncFlush }
func syncFlushing(c *Config)  { c.FlushDiskType = store.SyncFlush }
func syncMastering(c *Config) { c.BrokerRole, c.InSyncReplicas = store.SyncMaster, 2 }

// stallLogFsync blocks the fsyncs of the commit log until resume is called.
func stallLogFsync(t *testing.T, disk *vfs.Mem) (resume func()) {
	resumed := make(chan struct{})
	disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" && strings.HasPrefix(op.Name, "/store/commitlog/00000000000000000000") {
			<-resumed
		}
		return nil
	})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return resume
}

// begin sends a request to the master, and returns when it has a response or is parked.
func (p *virtualPair) begin(code int32, fields, body string) <-chan *protocol.Command {
	done, master := make(chan *protocol.Command, 1), p.master
	go func() {
		resp, _ := master.Handle(p.t.Context(), &fakePeer{id: 1}, remotingtest.Request(code, fields, body))
		done <- resp
	}()
	synctest.Wait()
	return done
}

func (p *virtualPair) visibleEnd() int {
	return int(number(p.t, p.mustCall(protocol.GetMaxOffset, "topic=T queueId=0", ""), "offset"))
}

// newLoneMaster returns a master without a slave. Topic T has one fsynced message.
func newLoneMaster(t *testing.T, change func(*Config)) *virtualPair {
	p := &virtualPair{pair{t: t, masterDisk: vfs.NewMem(), change: withLightQueues}}
	p.master = p.run(p.masterDisk, change)
	p.send("T", 1)
	require.NoError(t, p.master.store.AwaitFlush(t.Context(), p.master.store.Marks().Appended))
	synctest.Wait()
	return p
}

func TestNoReaderGetsAMessageBeforeItsFsync(t *testing.T) {
	for name, change := range map[string]func(*Config){"SYNC_FLUSH": syncFlushing, "strict": strictAsync} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newLoneMaster(t, change)
				p.mustCall(protocol.PopMessage, popFields("T", "consumerGroup=Pops"), "")
				synctest.Wait()
				resume, began := stallLogFsync(t, p.masterDisk), time.Now()
				p.begin(protocol.SendMessage, sendFields("T", "properties="+props("KEYS=k INNER_MULTI_DISPATCH=%LMQ%a")), "new")
				polls := []<-chan *protocol.Command{
					p.begin(protocol.PullMessage, pullFields("T", 1, "sysFlag=6"), ""),
					p.begin(protocol.PullMessage, pullFields("%LMQ%a", 0, "sysFlag=6"), ""),
					p.begin(protocol.PopMessage, popFields("T", "consumerGroup=Pops pollTime=9000 bornTime="+decimal(began.UnixMilli())), ""),
				}
				for i, poll := range polls {
					require.Empty(t, poll, "poll %d", i)
				}
				const byKey = "topic=T key=k maxNum=9 beginTimestamp=0 endTimestamp=9999999999999"
				require.Equal(t, protocol.QueryNotFound, p.serve(p.master, protocol.QueryMessage, byKey))
				require.Equal(t, 1, p.visibleEnd())

				resume()
				for _, poll := range polls {
					require.Equal(t, []string{"new"}, bodiesOf(t, (<-poll).Body))
				}
				require.Less(t, time.Since(began), 100*time.Millisecond, "no poll waits for the periodic flush")
				p.mustCall(protocol.QueryMessage, byKey, "")
			})
		})
	}
}

func TestNoLitePopGetsAMessageBeforeItsFsync(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, peer := newLoneMaster(t, strictAsync), &fakePeer{id: 1}
		api := liteAPI{t, func(req *protocol.Command) *protocol.Command {
			resp, _ := p.master.Handle(t.Context(), peer, req)
			return resp
		}}
		api.setParent("")
		api.createGroup("Lite", "")
		consumer := api.consumer("Lite", "c")
		consumer.change(protocol.LitePartialAdd, "a")
		synctest.Wait()
		resume := stallLogFsync(t, p.masterDisk)
		api.send("a", "new")
		poll := consumer.poll("bornTime=" + decimal(time.Now().UnixMilli()))
		require.Empty(t, poll)
		resume()
		require.Equal(t, []string{"new"}, bodiesOf(t, (<-poll).Body))
	})
}

func TestAPullAtAnUnconfirmedOffsetIsNotMoved(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, strictAsync)
		stallLogFsync(t, p.masterDisk)
		p.send("T", 1)
		resp := <-p.begin(protocol.PullMessage, pullFields("T", 2, ""), "")
		require.Equal(t, protocol.PullNotFound, resp.Code)
		require.EqualValues(t, 2, number(t, resp, "nextBeginOffset"))
		require.Equal(t, protocol.PullOffsetMoved, p.serve(p.master, protocol.PullMessage, pullFields("T", 3, "")))
	})
}

func TestARetryIsAcknowledgedAfterItsFsync(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, withAsyncFlush)
		resume := stallLogFsync(t, p.masterDisk)
		p.send("T", 1)
		require.Equal(t, 2, p.visibleEnd(), "with ASYNC_FLUSH, neither a send nor its delivery waits")
		sentBack := p.begin(protocol.ConsumerSendMsgBack, "group=G delayLevel=1 offset=0", "")
		sent := p.begin(protocol.SendMessage, sendFields("%RETRY%G", "properties="+props("DELAY=3")), "m")
		require.Empty(t, sentBack)
		require.Empty(t, sent)
		resume()
		require.Equal(t, []int32{protocol.Success, protocol.Success}, []int32{(<-sentBack).Code, (<-sent).Code})
	})
}

func TestConsumersWaitForASynchronousSlaveUnlessItIsStalledOrDown(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		send := func() <-chan *protocol.Command { return p.begin(protocol.SendMessage, sendFields("T", ""), "m") }
		p.gate.close()
		send()
		began := time.Now()
		p.mustCall(protocol.PullMessage, pullFields("T", 3, "sysFlag=6"), "")
		require.InDelta(t, 3, time.Since(began).Seconds(), 0.2, "slaveTimeout")
		send()
		require.Equal(t, 5, p.visibleEnd())
		require.Contains(t, p.logs.String(), "a promotion would be unclean")

		p.gate.open()
		p.send("T", 1)
		p.gate.close()
		sent := send()
		require.Equal(t, 6, p.visibleEnd(), "the slave had caught up")
		p.gate.open()
		require.Equal(t, protocol.Success, (<-sent).Code)
		require.Equal(t, 7, p.visibleEnd())

		require.NoError(t, p.slave.stop())
		synctest.Wait()
		send()
		require.Equal(t, 8, p.visibleEnd())
	})
}

func TestAStrictMasterDeliversNothingThatItsSlaveLacks(t *testing.T) {
	for _, remedy := range []string{"slave", "override"} {
		t.Run(remedy, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, strictConfirm)
				require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Flushed)
				require.NoError(t, p.slave.stop())
				require.Equal(t, protocol.FlushSlaveTimeout, (<-p.begin(protocol.SendMessage, sendFields("T", ""), "m")).Code)
				time.Sleep(5 * time.Second)
				require.Equal(t, 3, p.visibleEnd())
				require.Equal(t, "2", dial(t, p.master, "10911").commitAndQuery("2"))

				require.NoError(t, p.master.stop())
				p.master = p.run(p.masterDisk, syncMastering)
				require.Equal(t, map[int32]int64{0: 2}, p.master.offsets.QueryAll("G", "T"), "offsets are saved without the slave")
				require.Equal(t, protocol.SystemBusy, p.serve(p.master, protocol.PullMessage, pullFields("T", 3, "")))
				require.Equal(t, protocol.SystemBusy, p.serve(p.master, protocol.GetMaxOffset, "topic=T queueId=0"))
				require.Equal(t, protocol.SystemBusy, p.serve(p.master, protocol.QueryMessage, "topic=T key=k maxNum=1 beginTimestamp=0 endTimestamp=1"))
				if remedy == "slave" {
					p.runSlave()
				} else {
					p.mustCall(protocol.UpdateBrokerConfig, "", "inSyncReplicas=1")
				}
				time.Sleep(2 * time.Second)
				p.mustCall(protocol.PullMessage, pullFields("T", 3, ""), "")
			})
		})
	}
}

func TestASynchronousMasterWaitsForTheSlaveWithTheOnlyCopy(t *testing.T) {
	for remedy, messages := range map[string]int{"slave": 5, "override": 3} {
		t.Run(remedy, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, withAsyncFlush)
				require.NoError(t, p.master.store.AwaitFlush(t.Context(), p.master.store.Marks().Appended))
				disk := p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
				p.send("T", 2)
				require.NoError(t, p.master.stop())
				require.NoError(t, p.slave.stop())

				p.serveNames("names:9876")
				waiting, stop := p.runWaitingMaster(disk, func(c *Config) { c.NamesrvAddr = "names:9876" })
				require.ErrorContains(t, waiting.CheckReady(), "inSyncReplicas=1")
				if remedy == "slave" {
					p.change = func(c *Config) { c.BrokerIP2 = "slave" }
					p.runSlave()
					time.Sleep(5 * time.Second)
					require.NoError(t, waiting.checkStarted())
				}
				stop()
				p.master = p.run(disk, func(c *Config) { c.BrokerRole, c.InSyncReplicas = store.SyncMaster, 1 })
				require.Equal(t, messages, p.visibleEnd())
			})
		})
	}
}

func TestASlaveFlushesForAStrictMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.StrictConfirmOffset, c.FlushDiskType = c.BrokerID == 0, store.AsyncFlush })
		p.send("T", 1)
		require.Equal(t, p.master.store.Marks().Appended, p.slave.store.Marks().Flushed)
	})
}

func TestASynchronousSlaveFlushesFirstUnlessOneBrokerHasAsyncFlush(t *testing.T) {
	const neither, master, slave = -1, 0, 1
	for async, waits := range map[int64]bool{neither: true, master: false, slave: false} {
		t.Run(decimal(async), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) {
					if c.BrokerID == async {
						withAsyncFlush(c)
					}
				})
				resume := stallLogFsync(t, p.slaveDisk)
				sent := p.begin(protocol.SendMessage, sendFields("T", ""), "m")
				require.Equal(t, waits, len(sent) == 0, "ASYNC_FLUSH on Broker %d", async)
				resume()
				require.Equal(t, protocol.Success, (<-sent).Code)
			})
		})
	}
}

// A consumer commits its offset after a retry with the status FLUSH_SLAVE_TIMEOUT, but not after its own timeout of 3 s.
func TestAnUnreplicatedRetryGetsNoStatusBeforeTheConsumersTimeout(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.SlaveTimeout = 1000 })
		p.gate.close()
		sent := p.begin(protocol.SendMessage, sendFields("%RETRY%G", "properties="+props("DELAY=3")), "m")
		time.Sleep(5 * time.Second)
		p.gate.open()
		require.Equal(t, protocol.Success, (<-sent).Code)
	})
}

func TestAMasterWaitsForItsSlaveIfItBecameStrictOnlyAfterThePowerLoss(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) { c.NamesrvAddr, c.FlushDiskType = "names:9876", store.AsyncFlush })
		p.serveNames("names:9876")
		time.Sleep(time.Minute) // the master saves its slave's address
		p.requireWaitAfterPowerLoss(strictConfirm)
	})
}

// Without flushDiskType, Java has acknowledged messages that only its slave may have.
func TestAMasterWaitsForItsSlaveAfterAPowerLossUnderJava(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, withAsyncFlush)
		p.serveNames("names:9876")
		time.Sleep(time.Minute) // the first messages are flushed
		disk := p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
		require.NoError(t, p.master.stop())
		require.NoError(t, p.slave.stop())
		for _, own := range []string{"rocketd.mark", "rocketd.queues", "config/slaves.json", "config/slaves.json.bak", "config/slaveHistory.json"} {
			require.NoError(t, vfs.RemoveAll(disk, "/store/"+own))
		}

		waiting, stop := p.runWaitingMaster(disk, func(c *Config) { c.NamesrvAddr = "names:9876" })
		defer stop()
		require.ErrorContains(t, waiting.CheckReady(), "only a slave may have acknowledged messages")
	})
}

func TestANewMasterSavesItsFirstSlaveAtOnce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), masterDisk: vfs.NewMem(), change: func(c *Config) {
			syncMastering(c)
			withAsyncFlush(c)
		}}}
		p.serveNames("names:9876")
		p.runMaster(p.masterDisk)
		synctest.Wait() // the master has found no slave
		p.change = nil
		p.runSlave()
		time.Sleep(100 * time.Millisecond)
		p.send("T", 1)
		p.requireWaitAfterPowerLoss(func(*Config) {})
	})
}

// requireWaitAfterPowerLoss cuts the master's power, stops the slave, and requires that the restarted master waits for it.
func (p *virtualPair) requireWaitAfterPowerLoss(change func(*Config)) {
	t := p.t
	disk := p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
	require.NoError(t, p.master.stop())
	require.NoError(t, p.slave.stop())

	waiting, stop := p.runWaitingMaster(disk, change)
	require.ErrorContains(t, waiting.CheckReady(), "only a slave may have acknowledged messages")
	stop()
}

// runWaitingMaster starts a synchronous master whose startup may not finish, and lets it run for two minutes.
func (p *virtualPair) runWaitingMaster(disk *vfs.Mem, change func(*Config)) (waiting *Broker, stop func()) {
	t := p.t
	cfg := testConfig()
	syncMastering(&cfg)
	change(&cfg)
	waiting, err := New(cfg, Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: p.network.Listen, Dial: p.dial})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- waiting.Run(ctx) }()
	time.Sleep(2 * time.Minute)
	return waiting, func() {
		cancel()
		require.NoError(t, <-ended)
	}
}

func TestAPromotedSlaveGetsMissingMessagesFromAnotherSlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		require.NoError(t, p.slave.stop())
		outdated := p.slaveDisk
		p.slaveDisk, p.change = vfs.NewMem(), func(c *Config) { c.BrokerIP2 = "slave" }
		p.runSlave()
		time.Sleep(7 * time.Second)
		p.send("T", 2)
		require.NoError(t, p.master.stop())

		p.serveNames("names:9876")
		p.runMaster(outdated)
		require.Equal(t, 5, p.visibleEnd())
	})
}

func TestAnUncleanPromotionIsReported(t *testing.T) {
	for slave, want := range map[string]string{
		"in sync": "this slave was promoted",
		"stopped": "unclean promotion: this slave stopped before its master",
		"behind":  "unclean promotion: this slave was at least",
	} {
		t.Run(slave, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) { c.InSyncReplicas = 1 })
				switch slave {
				case "stopped":
					require.NoError(t, p.slave.stop())
				case "behind":
					p.gate.close()
				}
				p.send("T", 1)
				time.Sleep(4 * time.Second)
				require.NoError(t, p.master.stop())
				if slave == "behind" {
					p.gate.disconnect()
				}
				synctest.Wait()
				require.NoError(t, p.slave.stop())
				p.runSlave() // a restart without the master changes nothing
				time.Sleep(2 * time.Second)
				require.NoError(t, p.slave.stop())
				p.run(p.slaveDisk, func(*Config) {})
				require.Contains(t, p.logs.String(), want)
			})
		})
	}
}

func TestAFormerMasterReportsThatItsSuccessorLacksMessages(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 1)
		time.Sleep(5 * time.Second)
		require.NoError(t, p.slave.stop())
		p.send("T", 1)
		require.NoError(t, p.master.stop())
		p.masterDisk, p.slaveDisk = p.slaveDisk, p.masterDisk
		p.runMaster(p.masterDisk)
		p.runSlave()
		time.Sleep(5 * time.Second)
		require.Contains(t, p.logs.String(), "unclean promotion: this former master has messages")
	})
}
