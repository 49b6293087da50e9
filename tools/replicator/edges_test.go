// SPDX-License-Identifier: Apache-2.0

// Edge cases in which a ROUTE_FROM marker or an offset is misleading.

package replicator

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// An application resends a consumed message, with its ID and the properties that its client added. The console does the
// same with a dead letter.
func TestACopyThatAConsumerSendsAgainIsANewMessage(t *testing.T) {
	for _, added := range []string{"MAX_OFFSET", "1ST_POP_TIME", "CONSUME_START_TIME", "RESEND_ID"} {
		t.Run(added, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				there := w.route(hz, sh)
				w.route(sh, hz)
				sent := hz.send(0, 3)
				waitSync()
				there.kill()
				props := message.SetProperty(sh.read(orders, 0)[0].Properties, added, "3")
				w.must(sh.addr, protocol.SendMessage, "topic=orders queueId=0 sysFlag=0 bornTimestamp=1 flag=0 properties="+props, sent[0])
				there.start()
				waitSync()
				sent = append(sent, sent[0])
				require.Equal(w, [][]string{sent, sent}, [][]string{hz.bodies(0), sh.bodies(0)})
			})
		})
	}
}

// The group consumed copies of messages that their origin then lost. New messages now reuse those offsets.
func TestAGroupSkipsNoMessageWithAReusedOffset(t *testing.T) {
	for origin, want := range map[string]int{"target": 3, "third region": 13} {
		t.Run(origin, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r, home := w.route(hz, sh), sh
				if origin != "target" {
					home = w.region("bj", 1)
					w.route(home, sh)
				}
				w.route(home, hz)
				home.send(0, 3)
				waitSync()
				loseTail := home.snapshot()
				home.send(0, 10)
				waitSync()
				loseTail()
				home.send(0, 5)
				waitSync()
				for _, more := range []int{0, 5} {
					hz.commit(0, 13+more)
					_, err := r.Switch(w.Context(), "billing", time.Minute)
					require.NoError(w, err)
					require.Equal(w, want+more, sh.offset(0))
				}
			})
		})
	}
}

func TestAnOffsetBeyondTheSourcesEndMovesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		hz.commit(0, 1000)
		hz.send(0, 5)
		waitSync()
		require.Zero(w, sh.offset(0))
		require.Contains(w, r.errors(), "billing has the offset 1000 in queue 0, which ends at 5")
	})
}

func TestNoSwitchOverMessagesFromBeforeTheRoute(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		hz.send(0, 10)
		r := w.route(hz, sh)
		hz.send(0, 5)
		hz.commit(0, 7)
		_, err := r.Switch(w.Context(), "billing", time.Minute)
		require.ErrorContains(w, err, "from offset 7 to 10")
		hz.commit(0, 10)
		_, err = r.Switch(w.Context(), "billing", time.Minute)
		require.NoError(w, err)
	})
}

func TestStaleSourceCheckpointAfterIdlePeriod(t *testing.T) {
	for _, how := range []string{"deleted", "older than the topic"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r := w.route(hz, sh)
				early := hz.send(0, 10)
				waitDurable()
				r.kill()
				if how == "deleted" {
					w.must(hz.addr, protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName="+r.from.group, "")
				} else {
					hz.remove(orders)
					hz.create(orders, 1, 6)
				}
				late := hz.send(0, 15)
				if how != "deleted" { // simulates a Broker that keeps the offsets of deleted topics
					queue := "topic=orders queueId=0 consumerGroup=" + r.from.group
					w.call(hz.addr, protocol.PullMessage, queue+" queueOffset=0 maxMsgNums=32 sysFlag=4", "")
					w.must(hz.addr, protocol.UpdateConsumerOffset, queue+" commitOffset=10", "")
				}
				r.start()
				waitSync()
				require.Equal(w, slices.Concat(early, late), sh.bodies(0))
			})
		})
	}
}

// slowStore delays sends, so that other requests overtake them as on a Broker with a busy disk.
type slowStore struct{ net.Conn }

func (c slowStore) Write(frame []byte) (int, error) {
	if !bytes.Contains(frame, []byte(propRouteFrom)) {
		return c.Conn.Write(frame)
	}
	frame = bytes.Clone(frame)
	time.AfterFunc(4*time.Second, func() { c.Conn.Write(frame) })
	return len(frame), nil
}

func TestInFlightBatchIsAwaited(t *testing.T) {
	for _, event := range []string{"the source restarts", "another process takes over"} {
		t.Run(event, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r, err := New(w.newRouter(hz, sh).cfg, Deps{
					Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), ClientID: "slow",
					Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
						c, err := w.net.Dial(ctx, network, addr)
						return slowStore{c}, err
					},
				})
				require.NoError(w, err)
				w.Cleanup(r.Close)
				stop := w.start(r.Run, r.Started())
				waitSync()
				sent := hz.send(0, 1)
				time.Sleep(time.Second)
				sent = append(sent, hz.send(0, 1)...)
				time.Sleep(3100 * time.Millisecond) // the second batch has just been sent
				if event == "the source restarts" {
					hz.stop()
					hz.start()
				} else {
					stop()
					w.route(hz, sh)
				}
				waitSync()
				require.Equal(w, sent, sh.bodies(0))
			})
		})
	}
}

// rocketd adds the CLUSTER property only to messages that are not sent in a batch.
func TestMessageWithLongPropertiesIsSentAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		w.route(hz, sh)
		hz.put(orders, 0, "long", message.SetProperty("", "p", strings.Repeat("x", message.MaxPropertiesBytes-250)))
		hz.put(orders, 0, "short", "")
		waitSync()
		var got []string
		for _, m := range sh.read(orders, 0) {
			got = append(got, fmt.Sprint(string(m.Body), " ", strings.Contains(m.Properties, message.PropCluster)))
		}
		require.Equal(w, []string{"long true", "short false"}, got)
	})
}

func TestOversizedPullResponsesAreNotBuffered(t *testing.T) {
	inWorld(t, func(w *world) {
		const count = 100
		hz := w.region("hz", 1)
		for range count {
			hz.put(orders, 0, strings.Repeat("x", 200<<10), "")
		}
		r := w.newRouter(hz, w.region("sh", 1))
		require.NoError(w, r.from.refreshBrokers(w.Context()))
		q, err := r.from.open(w.Context(), orders, Queue{"broker-a", 0})
		require.NoError(w, err)
		reader := r.budget.read(w.Context(), q, offsetRange{0, count}, false)
		defer reader.close()
		reader.step, reader.windowBytes = 1, maxWindowBytes // the state after reading many small messages
		reader.sendPulls()
		waitSync() // simulates a slow target
		require.Len(w, reader.arrivals, count)
		held := 0
		for range count {
			a := <-reader.arrivals
			for _, m := range a.records {
				held += m.bytes
			}
			reader.arrivals <- a
		}
		require.Less(w, held, maxWindowBytes+1<<20)
		for next := int64(0); next < count; {
			records, _, err := reader.next()
			require.NoError(w, err)
			for _, m := range records {
				require.Equal(w, next, m.offset)
				next++
			}
		}
	})
}

func TestInnerBatchIsRejected(t *testing.T) {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	body, err := message.AppendRecord(nil, &message.Message{
		Topic: orders, BornHost: host, StoreHost: host, SysFlag: message.FlagInnerBatch | message.FlagNeedUnwrap,
		Body: message.AppendBatchItem(nil, 0, []byte("inner"), ""),
	})
	require.NoError(t, err)
	_, err = parseRecords(body, 1)
	require.ErrorContains(t, err, "queue.type=BatchCQ")
}
