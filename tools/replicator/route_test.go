// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestStartOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		hz := w.region("hz", 1)
		old := hz.send(0, 3)
		time.Sleep(2 * time.Second)
		then := time.Now().Add(-time.Second).Format(time.RFC3339)
		newer := hz.send(0, 3)
		latest, earliest, timed := w.region("a", 0), w.region("b", 0), w.region("c", 0)
		w.route(hz, latest).kill() // the start offset survives the process
		w.route(hz, earliest, "start=earliest")
		w.route(hz, timed, "start="+then)
		newest := hz.send(0, 3)
		w.route(hz, latest)
		time.Sleep(70 * time.Second)
		require.Equal(w, newest, latest.bodies(0))
		require.Equal(w, slices.Concat(newer, newest), timed.bodies(0))
		require.Equal(w, slices.Concat(old, newer, newest), earliest.bodies(0))
	})
}

func TestNoMessageBeyondTheConfirmOffsetIsCopied(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, "brokerRole=SYNC_MASTER", "strictConfirmOffset=true", "slaveTimeout=1000"), w.region("sh", 1)
		w.route(hz, sh)
		confirmed := hz.send(0, 1)
		waitSync()
		w.must(hz.addr, protocol.UpdateBrokerConfig, "", "inSyncReplicas=2")
		sent := w.call(hz.addr, protocol.SendMessage, "topic="+orders+" queueId=0 sysFlag=0 bornTimestamp=1 flag=0", "new")
		require.Equal(w, protocol.FlushSlaveTimeout, sent.Code)
		waitSync()
		require.Equal(w, confirmed, sh.bodies(0))
		w.must(hz.addr, protocol.UpdateBrokerConfig, "", "inSyncReplicas=1")
		waitSync()
		require.Equal(w, append(confirmed, "new"), sh.bodies(0))
	})
}

func TestNewTopicsAndQueuesAreCopiedFromTheStart(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 2)
		r := w.route(hz, sh, "topics=orders,stock_*", "exclude=stock_secret*")
		r.stop()
		for _, topic := range []string{"stock_a", "stock_secret", "other"} {
			hz.create(topic, 3, 6)
			hz.put(topic, 2, "first", "")
		}
		r.start()
		hz.create(orders, 2, 6)
		added := hz.send(1, 5)
		waitSync()
		require.Equal(w, added, sh.bodies(1))
		require.Len(w, sh.read("stock_a", 2), 1)
		require.Empty(w, sh.read("stock_secret", 2))
		require.Empty(w, sh.read("other", 2))
	})
}

func TestPrefixesMakeNoTopicsForEachOther(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		there, back := w.route(hz, sh, "topics=*", "prefix=hz_"), w.route(sh, hz, "topics=*", "prefix=sh_")
		hz.send(0, 2)
		waitSync()
		require.Len(w, sh.read("hz_orders", 0), 2)
		require.Len(w, there.status().Queues, 1)
		require.Len(w, back.status().Queues, 1)
	})
}

func TestMessageWithInheritedMarkerIsCopied(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		back := w.route(sh, hz)
		hz.put(orders, 0, "request", "")
		waitSync()
		props := sh.read(orders, 0)[0].Properties
		require.Equal(w, "hz/broker-a/0/0/000000000001", message.ParseProperties(props)["ROUTE_FROM"])
		sh.put(orders, 0, "reply", props)
		waitSync()
		require.Equal(w, []string{"request", "reply"}, hz.bodies(0))
		require.Equal(w, []string{"request", "reply"}, sh.bodies(0))
		require.Equal(w, 1, back.metric("skipped_total", "copy"))
	})
}

func TestASecondProcessTakesOver(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		first := w.route(hz, sh)
		second := w.route(hz, sh)
		hz.send(0, 10)
		waitDurable()
		require.Equal(w, 1, second.metric("queues", "waiting"))
		require.Equal(w, 1, first.metric("queues", "copying"))
		first.stop()
		hz.send(0, 10)
		time.Sleep(3 * time.Second)
		require.Equal(w, 10, second.metric("replicated_total", orders))
		first.start()
		second.kill()
		hz.send(0, 10)
		time.Sleep(65 * time.Second)
		require.Equal(w, hz.bodies(0), sh.bodies(0))
		second.start()
		sh.stop() // the Broker loses the lock
		hz.send(0, 10)
		sh.start()
		waitSync()
		require.Equal(w, hz.bodies(0), sh.bodies(0))
	})
}

// With the same client ID both processes hold the lock, so each batch is sent twice.
func TestTargetDedupDropsDuplicateBatches(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1, "duplicateWindowSeconds=60")
		twin := w.newRouter(hz, sh)
		twin.id = w.route(hz, sh).id
		twin.start()
		waitSync()
		sent := hz.send(0, 100)
		waitSync()
		require.Equal(w, 100, twin.metric("replicated_total", orders))
		require.Equal(w, sent, sh.bodies(0))
	})
}

func TestPowerLossOfTargetAndRouteAfterIdlePeriod(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		early := hz.send(0, 10)
		waitDurable()
		loseTail := sh.snapshot()
		late := hz.send(0, 10)
		time.Sleep(25 * time.Second)
		r.kill()
		loseTail()
		own := sh.send(0, 20)
		r.start()
		waitSync()
		require.Equal(w, slices.Concat(early, own, late), sh.bodies(0))
	})
}

func TestSourceTopicIsRecreated(t *testing.T) {
	for _, count := range []int{3, 20} {
		for _, how := range []string{"at once", "after a lull", "while the route is away", "later"} {
			t.Run(fmt.Sprint(count, " ", how), func(t *testing.T) {
				inWorld(t, func(w *world) {
					hz, sh := w.region("hz", 1), w.region("sh", 1)
					hz.send(0, 2)
					r := w.route(hz, sh)
					old := hz.send(0, 10)
					waitSync()
					switch how {
					case "after a lull":
						waitDurable()
					case "while the route is away":
						r.kill()
					}
					if hz.remove(orders); how == "later" {
						waitSync()
					}
					hz.create(orders, 1, 6)
					fresh := hz.send(0, count)
					if how == "while the route is away" {
						r.start()
					}
					waitSync()
					require.Equal(w, slices.Concat(old, fresh), sh.bodies(0))
				})
			})
		}
	}
}

func TestATopicIsDeletedInTheTarget(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh, "start=earliest")
		hz.send(0, 10)
		waitDurable()
		sh.remove(orders)
		waitSync()
		hz.send(0, 10)
		waitSync()
		require.Equal(w, hz.bodies(0), sh.bodies(0))
		require.Regexp(w, `"warn".*missing in the target`, w.logs.String())
	})
}

func TestNameServersForgetTheRoute(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		hz.send(0, 5)
		r := w.route(hz, sh)
		forget := func() {
			for _, key := range []string{"name", "topics:hz", "queues:hz:orders"} {
				w.must(sh.nameServer, protocol.DeleteKVConfig, "namespace=ROUTE key="+key, "")
			}
		}
		forget()
		early := hz.send(0, 5)
		waitDurable()
		require.Len(w, r.status().Queues, 1)
		r.kill()
		forget()
		late := hz.send(0, 5)
		r.start()
		waitSync()
		require.Equal(w, slices.Concat(early, late), sh.bodies(0))
	})
}

func TestAMessageThatIsTooLarge(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 2), w.region("sh", 2, "maxMessageSize=4096")
		r := w.route(hz, sh)
		hz.send(0, 100)
		hz.put(orders, 0, strings.Repeat("x", 4096), "") // fits as a single message, but not in a batch
		before := hz.bodies(0)
		hz.put(orders, 0, strings.Repeat("x", 4097), "")
		waitSync()
		after, beside := hz.send(0, 5), hz.send(1, 5)
		time.Sleep(time.Minute)
		require.Equal(w, before, sh.bodies(0))
		require.Equal(w, beside, sh.bodies(1))
		require.Contains(w, r.errors(), "orders: queue broker-a/0: the message at offset 101, of 4097 bytes, blocks the queue")
		require.Equal(w, Lag{Copied: 101, Messages: 6, Seconds: 15}, r.status().Queues[0].Lag)
		require.Equal(w, []int{1, 6, 15}, []int{r.metric("queues", "stopped"), r.metric("lag_messages", orders), r.metric("lag_seconds", orders)})
		require.Regexp(w, `"error".*replication stalled`, w.logs.String())

		r.stop()
		r = w.route(hz, sh, "refused=skip")
		waitSync()
		require.Equal(w, slices.Concat(before, after), sh.bodies(0))
		require.Equal(w, 1, r.metric("skipped_total", "refused"))
		waitSync()
		skipped, _ := w.call(sh.nameServer, protocol.GetKVConfig, "namespace=ROUTE key=refused:hz:orders", "").Field("value")
		require.Equal(w, "1", skipped)
		require.Empty(w, r.errors())
	})
}

func TestTargetIsReadOnlyOrDown(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 0)
		sh.create(orders, 1, 4)
		sh.stop()
		r := w.route(hz, sh, "topics=orders,odrers")
		sent := hz.send(0, 5)
		require.Contains(w, r.errors(), "hz has no topic odrers")
		require.Contains(w, r.errors(), "no master is registered in sh")
		require.Zero(w, r.metric("up", "hz_sh"))
		sh.start()
		waitSync()
		require.Contains(w, r.errors(), "orders has no write permission")
		require.Empty(w, sh.bodies(0))
		sh.create(orders, 1, 6)
		waitSync()
		require.Equal(w, sent, sh.bodies(0))
	})
}

func TestConflictingConfigIsRejected(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		for key, text := range map[string]string{
			"from=bj":                         "from=bj, but the cluster at " + hz.nameServer + " is called hz",
			"to=bj":                           "to=bj, but the cluster at " + sh.nameServer + " is called sh",
			"prefix=hz_":                      `prefix="hz_", but there is a route from hz to sh with prefix=""`,
			"fromBrokers=broker-a=" + sh.addr: "both clusters have a Broker at " + sh.addr,
		} {
			require.ErrorContains(w, w.newRouter(hz, sh, key).Run(w.Context()), text)
		}
	})
}

func TestOffsetSync(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		hz.send(0, 100)
		r := w.route(hz, sh, "groups=billing")
		hz.send(0, 15)
		_, err := r.Switch(w.Context(), "billing", time.Minute)
		require.ErrorContains(w, err, "billing has no offset in hz")
		follows := func(offset, want int) {
			w.Helper()
			hz.commit(0, offset)
			waitSync()
			require.Equal(w, want, sh.offset(0))
		}
		follows(105, 5)
		waitSync()
		hz.snapshot()() // after a crash, Brokers ignore commits past what the group has pulled
		sh.snapshot()()
		hz.send(0, 35)
		pull := func(offset string) {
			w.call(hz.addr, protocol.PullMessage, "consumerGroup=billing topic=orders queueId=0 maxMsgNums=32 sysFlag=4 queueOffset="+offset, "")
		}
		pull("105")
		follows(120, 20)
		follows(110, 20) // offsets only move forward
		require.Equal(w, []GroupStatus{{"billing", 110, 20}}, r.status().Queues[0].Groups)
		moved, err := r.Switch(w.Context(), "billing", time.Minute)
		require.NoError(w, err)
		require.Equal(w, []Moved{{orders, Queue{"broker-a", 0}, 20, 10}}, moved)

		w.must(sh.addr, protocol.HeartBeat, "", `{"clientID":"c","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING","subscriptionDataSet":[]}]}`)
		follows(130, 10)
		_, err = r.Switch(w.Context(), "billing", time.Second)
		require.ErrorContains(w, err, "billing still has consumers in sh")
		w.must(sh.addr, protocol.UnregisterClient, "clientID=c consumerGroup=billing", "")
		r.followBilling()

		sh.send(0, 1) // a message that the group cannot have consumed in hz
		hz.send(0, 10)
		pull("137")
		follows(160, 50)
		require.Contains(w, r.errors(), "no route brings the message at offset 50 of sh/broker-a/0 to hz")

		r.stop()
		hz.send(0, 1)
		_, err = r.Switch(w.Context(), "billing", time.Second)
		require.ErrorContains(w, err, "is not yet copied")
	})
}

func TestMessagesThatExpireAreCounted(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, "fileReservedTime=0"), w.region("sh", 1)
		r := w.route(hz, sh)
		waitSync()
		r.stop()
		for range 30 {
			hz.put(orders, 0, strings.Repeat("x", 100<<10), "")
		}
		waitSync()
		w.must(hz.addr, protocol.DeleteExpiredCommitLog, "", "")
		waitDurable()
		r.start()
		waitSync()
		require.Positive(w, r.metric("lost_total", "hz_sh"))
		require.Len(w, sh.read(orders, 0), 30-r.metric("lost_total", "hz_sh"))
		require.Contains(w, r.errors(), fmt.Sprintf("hz deleted %d messages before they were copied", r.metric("lost_total", "hz_sh")))
		w.must(sh.nameServer, protocol.DeleteKVConfig, "namespace=ROUTE key=lost:hz:orders", "")
		waitSync()
		require.Empty(w, r.errors())
	})
}

func TestCopiesFromSlaveWhileMasterIsDown(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.addBroker(hz, 0, "brokerName=broker-a", "brokerId=1", "brokerRole=SLAVE", "slaveReadEnable=true")
		r := w.route(hz, sh)
		waitSync()
		r.setPartitioned(true)
		sent := hz.send(0, 10)
		waitSync()
		hz.stop()
		r.setPartitioned(false)
		waitSync()
		require.Equal(w, sent, sh.bodies(0))
		hz.start()
		waitSync()
		hz.send(0, 10)
		waitSync()
		require.Equal(w, hz.bodies(0), sh.bodies(0))
	})
}

func TestBrokerRateLimitsAreNotErrors(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, "consumeLimits=group:CID_RMQ_SYS_ROUTE_hz_sh=5"), w.region("sh", 1, "sendLimits=group:ROUTE_hz_sh=20KB")
		sent := hz.send(0, 3000)
		w.route(hz, sh, "start=earliest")
		time.Sleep(time.Minute)
		require.Equal(w, sent, sh.bodies(0))
		require.Empty(w, w.logs.String())
	})
}

// Virtual time only advances through network latency here, so the elapsed time counts round trips.
func TestABacklogNeedsFewRoundTrips(t *testing.T) {
	inWorld(t, func(w *world) {
		hz := w.region("hz", 1, "maxTransferCountOnMessageInMemory=8")
		for range 8000 {
			hz.put(orders, 0, strings.Repeat("x", 1024), "")
		}
		quick := w.route(hz, w.region("sh", 1), "start=earliest")
		time.Sleep(30 * roundTrip)
		require.Equal(w, 8000, quick.metric("replicated_total", orders))
		slow := w.route(hz, w.region("bj", 1), "start=earliest", "bytesPerSecond=200000")
		time.Sleep(10 * time.Second)
		require.InEpsilon(w, 2_000_000, slow.metric("bytes_total", orders), 0.15)
		slow.stop()
		require.Zero(w, slow.budget.usedBytes.Load())
	})
}

func TestSteadyStreamIsPulledAhead(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		waitSync()
		for range 2000 {
			hz.send(0, 2)
			time.Sleep(time.Millisecond)
		}
		waitSync()
		require.Equal(w, hz.bodies(0), sh.bodies(0))
		originals, copies := hz.read(orders, 0), sh.read(orders, 0)
		for i := 2000; i < 3900; i++ {
			require.Less(w, copies[i].StoreTimestampMs-originals[i].StoreTimestampMs, roundTrip.Milliseconds()*13/10, i)
		}
	})
}

func TestCopiesEnterTheirLightQueues(t *testing.T) {
	inWorld(t, func(w *world) {
		keys := []string{"enableLmq=true", "enableMultiDispatch=true"}
		hz, sh := w.region("hz", 1, keys...), w.region("sh", 1, keys...)
		w.route(hz, sh, "prefix=hz_")
		sh.put(orders, 0, "local", "INNER_MULTI_DISPATCH\x01%LMQ%named\x02")
		hz.put(orders, 0, "named", "INNER_MULTI_DISPATCH\x01%LMQ%named\x02")
		hz.put(orders, 0, "lite", "__LITE_TOPIC\x01a\x02")
		waitSync()
		require.Len(w, sh.read("%LMQ%named", 0), 2)
		require.Len(w, sh.read("%LMQ%$hz_orders$a", 0), 1)
		require.Empty(w, sh.read("%LMQ%$orders$a", 0))
	})
}

func TestSourceLosesItsCheckpointAndTheNewestCopiedMessage(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		waitSync()
		sent := hz.send(0, 5)
		loseTail := hz.snapshot()
		waitDurable()
		sent = append(sent, hz.send(0, 1)...)
		waitSync()
		r.kill()
		loseTail()
		r.start()
		sent = append(sent, hz.send(0, 2)...)
		waitSync()
		require.Equal(w, sent, sh.bodies(0))
	})
}
