// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math/rand"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
	"rocketd/store/layout"
)

type brokerConn interface {
	call(code int32, fields, body string) *protocol.Command
}

// lossScene is a replica group that will lose the messages that are sent between mark and lose.
type lossScene struct {
	master     func() brokerConn
	replicas   func() []brokerConn // consumers send their heartbeats to all of them
	mark, lose func()
	logs       func() string
}

func asyncFlushing(c *Config) { c.FlushDiskType = store.AsyncFlush }

func pairScene(t *testing.T, p *virtualPair, mark, lose func()) lossScene {
	master := func() brokerConn { return dial(t, p.master, "10911") }
	return lossScene{master: master, replicas: func() []brokerConn { return []brokerConn{master()} }, mark: mark, lose: lose, logs: p.logs.String}
}

// handled sends requests to a Broker that has no listener on the master's address.
type handled struct {
	t    *testing.T
	b    *liveBroker
	peer *fakePeer
}

func (h handled) call(code int32, fields, body string) *protocol.Command {
	resp, err := h.b.Handle(h.t.Context(), h.peer, remotingtest.Request(code, fields, body))
	require.NoError(h.t, err)
	return resp
}

var lossScenes = map[string]func(t *testing.T) lossScene{
	"power loss with ASYNC_FLUSH": func(t *testing.T) lossScene {
		p, flushed := newLoneMaster(t, asyncFlushing), vfs.NewMem()
		return pairScene(t, p, func() { flushed = p.masterDisk.CrashClone(rand.New(rand.NewSource(1))) }, func() {
			require.NoError(t, p.master.stop())
			p.master = p.run(flushed, asyncFlushing)
		})
	},
	"promotion of a slave that was behind": func(t *testing.T) lossScene {
		p := newSyncPair(t, func(c *Config) { c.BrokerRole, c.InSyncReplicas = asyncRole(c.BrokerRole), 1 })
		scene := pairScene(t, p, func() { require.NoError(t, p.slave.stop()) }, func() {
			require.NoError(t, p.master.stop())
			p.master = p.run(p.slaveDisk, func(*Config) {})
		})
		scene.replicas = func() []brokerConn {
			return []brokerConn{scene.master(), handled{t, p.slave, &fakePeer{id: remoting.NewPeerID()}}}
		}
		return scene
	},
	"restore": func(t *testing.T) lossScene {
		p, backup := newLoneMaster(t, syncFlushing), vfs.NewMem()
		root := p.master.cfg.Load().StorePathRootDir
		return pairScene(t, p, func() { backup = p.masterDisk.Clone() }, func() {
			require.NoError(t, p.master.stop())
			require.NoError(t, layout.BeginRestore(backup, root))
			require.NoError(t, layout.FinishRestore(backup, root))
			p.master = p.run(backup, syncFlushing)
			require.False(t, layout.IsRestored(backup, root))
			require.NoError(t, p.master.stop()) // the consumers may return only after a restart
			p.master = p.run(backup, syncFlushing)
		})
	},
	"unclean election": uncleanElectionScene,
}

func asyncRole(role store.Role) store.Role {
	if role == store.Slave {
		return role
	}
	return store.AsyncMaster
}

func uncleanElectionScene(t *testing.T) lossScene {
	g := &syncGroup{memberGroup: newControlledGroup(t, 2)}
	master, behind := g.members[0], g.members[1]
	unclean := protocol.NewRequest(protocol.UpdateControllerConfig, &protocol.Empty{})
	unclean.Body = []byte("enableElectUncleanMaster=true")
	_, err := g.callController(unclean)
	require.NoError(t, err)
	return lossScene{
		master:   func() brokerConn { return g.staleClient(master, nil) },
		replicas: func() []brokerConn { return []brokerConn{g.staleClient(master, nil), g.staleClient(behind, nil)} },
		mark: func() {
			behind.stop()
			g.awaitSyncStateSet(1)
		},
		lose: func() {
			master.stop()
			master = behind
			g.memberGroup.start(behind)
			behind.awaitLog(t, "unclean election")
			time.Sleep(10 * time.Second)
		},
		logs: behind.logs.String,
	}
}

// runningConsumer keeps its offset in memory, and follows the Broker's responses.
type runningConsumer struct {
	group, clientID, model string
	flags                  int32 // of its pulls; a push consumer commits with them
	offset                 int64
}

func (r *runningConsumer) join(t *testing.T, conns ...brokerConn) {
	body := strings.Replace(heartbeatBody(r.clientID, r.group, 0, false, "T"), protocol.Clustering, r.model, 1)
	if r.model == protocol.Clustering && r.flags&protocol.PullFlagCommitOffset == 0 {
		body = strings.Replace(body, protocol.ConsumePassively, protocol.ConsumeActively, 1)
	}
	for _, conn := range conns {
		require.Equal(t, protocol.Success, conn.call(protocol.HeartBeat, "", body).Code)
	}
}

// consume joins the group, and returns the bodies up to the end of the queue.
func (r *runningConsumer) consume(t *testing.T, conn brokerConn) (bodies []string) {
	r.join(t, conn)
	for range 10 {
		more := fmt.Sprintf("consumerGroup=%s sysFlag=%d commitOffset=%d", r.group, protocol.PullFlagSubscription|r.flags, r.offset)
		resp := conn.call(protocol.PullMessage, pullFields("T", r.offset, more), "")
		if resp.Code == protocol.PullNotFound {
			return bodies
		}
		r.offset, bodies = number(t, resp, "nextBeginOffset"), append(bodies, bodiesOf(t, resp.Body)...)
	}
	require.Fail(t, "the consumer does not reach the end of the queue", r.clientID)
	return nil
}

func sendBodies(t *testing.T, conn brokerConn, bodies ...string) {
	for _, body := range bodies {
		resp := conn.call(protocol.SendMessage, sendFields("T", ""), body)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	}
}

func everyKindOfConsumer(prefix string) []*runningConsumer {
	return []*runningConsumer{
		{group: prefix + "Push", clientID: "push", model: protocol.Clustering, flags: protocol.PullFlagCommitOffset},
		{group: prefix + "Lite", clientID: "lite", model: protocol.Clustering, flags: protocol.PullFlagLite},
		{group: prefix + "Pull", clientID: "pull", model: protocol.Clustering},
		{group: "All", clientID: prefix + "first", model: protocol.Broadcasting},
		{group: "All", clientID: prefix + "second", model: protocol.Broadcasting},
	}
}

func TestRunningConsumersGetTheMessagesThatReuseLostOffsets(t *testing.T) {
	for event, newScene := range lossScenes {
		t.Run(event, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				scene := newScene(t)
				pop := func() []string {
					return bodiesOf(t, scene.master().call(protocol.PopMessage, popFields("T", "consumerGroup=Pops invisibleTime=3600000"), "").Body)
				}
				ahead, behind := everyKindOfConsumer("Ahead"), everyKindOfConsumer("Behind")
				for _, r := range append(behind, ahead...) {
					r.join(t, scene.replicas()...)
					r.consume(t, scene.master())
				}
				sendBodies(t, scene.master(), "backlog")
				pop()
				time.Sleep(20 * time.Second) // all of that is saved and replicated
				scene.mark()
				sendBodies(t, scene.master(), "lost", "lost")
				unknown := &runningConsumer{group: "Unknown", clientID: "unknown", model: protocol.Clustering}
				for _, r := range append(ahead, unknown) {
					require.Contains(t, r.consume(t, scene.master()), "lost")
				}
				require.Contains(t, pop(), "lost")

				scene.lose()
				sendBodies(t, scene.master(), "1", "2", "3")
				for _, r := range ahead {
					require.Equal(t, []string{"1", "2", "3"}, r.consume(t, scene.master()), r.clientID)
					require.Empty(t, r.consume(t, scene.master()), "%s is reset once", r.clientID)
				}
				require.Equal(t, []string{"1", "2", "3"}, pop())

				require.Contains(t, scene.logs(), `"cause":"possible-loss"`)
				command := regexp.MustCompile(`mqadmin resetOffsetByTime -f false -s (\d+) -b \S+:10911 -g GROUP -t TOPIC`).FindStringSubmatch(scene.logs())
				require.NotNil(t, command, scene.logs())
				unknown.join(t, scene.master())
				reset := scene.master().call(protocol.InvokeBrokerToResetOffset, "topic=T group=Unknown isForce=false timestamp="+command[1], "")
				require.Equal(t, protocol.Success, reset.Code, reset.Remark)
				require.Subset(t, unknown.consume(t, scene.master()), []string{"1", "2", "3"})
				for _, r := range behind {
					require.Equal(t, []string{"backlog", "1", "2", "3"}, r.consume(t, scene.master()), r.clientID)
				}
			})
		})
	}
}

func TestAPowerLossWithSyncFlushResetsNobody(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, consumers := newLoneMaster(t, syncFlushing), everyKindOfConsumer("")
		for range 2 {
			for _, r := range consumers {
				require.Len(t, r.consume(t, dial(t, p.master, "10911")), 1, r.clientID)
			}
			time.Sleep(20 * time.Second)
			disk := p.masterDisk.CrashClone(rand.New(rand.NewSource(1)))
			require.NoError(t, p.master.stop())
			p.masterDisk, p.master = disk, p.run(disk, syncFlushing)
			require.NotContains(t, string(p.mustCall(protocol.GetAllConsumerOffset, "", "").Body), "esets")
			p.send("T", 1)
		}
		require.NotContains(t, p.logs.String(), "possible-loss")
	})
}

func TestAResetWithoutForceSkipsNoBacklog(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, syncFlushing)
		conn := func() brokerConn { return dial(t, p.master, "10911") }
		ahead, behind := everyKindOfConsumer("Ahead"), everyKindOfConsumer("Behind")
		for _, r := range append(ahead, behind...) {
			r.consume(t, conn())
		}
		sendBodies(t, conn(), "backlog")
		time.Sleep(time.Second)
		since := decimal(time.Now().UnixMilli())
		sendBodies(t, conn(), "again")
		for _, r := range ahead {
			r.consume(t, conn())
		}
		pop := func() []string {
			return bodiesOf(t, conn().call(protocol.PopMessage, popFields("T", "consumerGroup=Pops invisibleTime=3600000"), "").Body)
		}
		require.Contains(t, pop(), "again")
		for _, r := range append(append(ahead, behind...), &runningConsumer{group: "Pops"}) {
			p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T isForce=false group="+r.group+" timestamp="+since, "")
		}
		for _, r := range ahead {
			require.Equal(t, []string{"again"}, r.consume(t, conn()), r.clientID)
		}
		for _, r := range behind {
			require.Equal(t, []string{"backlog", "again"}, r.consume(t, conn()), r.clientID)
		}
		require.Equal(t, []string{"again"}, pop())
	})
}

// The group's offset comes from a commit, as in a store from Java, so the Broker has no record of its first pop.
func TestAnOrderedAckDoesNotUndoAResetWithoutForce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newLoneMaster(t, syncFlushing)
		w := dial(t, p.master, "10911")
		sendBodies(t, w, "in flight")
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G"}`)
		p.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=1", "")
		pop := func(attempt string) *protocol.Command {
			return w.call(protocol.PopMessage, popFields("T", "order=true attemptId="+attempt), "")
		}
		bodies, receipts := popped(t, pop("a"))
		require.Equal(t, []string{"in flight"}, bodies)

		p.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G isForce=false timestamp=0", "")
		bodies = bodiesOf(t, pop("b").Body)
		w.ack(protocol.AckMessage, ackFields("T", receipts[0]), receipts[0])
		require.Equal(t, []string{"m", "in flight"}, append(bodies, bodiesOf(t, pop("c").Body)...))
	})
}

func TestThePendingRewindsOfAnEarlierReleaseBecomeResets(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, consumers := newLoneMaster(t, syncFlushing), everyKindOfConsumer("")
		for _, r := range consumers {
			r.consume(t, dial(t, p.master, "10911"))
		}
		logEnd, file := p.master.store.Marks().Appended, p.master.tableFile(rewindsFile).Path
		sendBodies(t, dial(t, p.master, "10911"), "1", "2", "3")
		require.NoError(t, p.master.stop())
		require.NoError(t, vfs.WriteFile(p.masterDisk, file, fmt.Appendf(nil, `{"count":1,"logEnds":[%d],"recent":false,"readers":[`+
			`{"reader":"Lite","topic":"T","queueId":0,"seen":1},{"reader":"All@second","topic":"T","queueId":0,"seen":1,"replay":[2,3]}]}`, logEnd)))
		for range 2 {
			p.master = p.run(p.masterDisk, syncFlushing)
			exists, err := vfs.Exists(p.masterDisk, file)
			require.NoError(t, err)
			require.False(t, exists)
			require.NoError(t, p.master.stop())
		}
		p.master = p.run(p.masterDisk, syncFlushing)
		got := map[string]string{}
		for _, r := range consumers {
			r.offset = 3
			got[r.clientID] = strings.Join(r.consume(t, dial(t, p.master, "10911")), "")
		}
		require.Equal(t, map[string]string{"push": "123", "lite": "3", "pull": "123", "first": "123", "second": "23"}, got)
	})
}

func TestARestoredSlaveIsNoLongerMarkedOnceItFollowsItsMaster(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		root := p.slave.cfg.Load().StorePathRootDir
		require.NoError(t, p.slave.stop())
		require.NoError(t, layout.BeginRestore(p.slaveDisk, root))
		require.NoError(t, layout.FinishRestore(p.slaveDisk, root))
		p.runSlave()
		testkit.Eventually(t, func() bool { return !layout.IsRestored(p.slaveDisk, root) }, "a later election is no restore")
	})
}
