// SPDX-License-Identifier: Apache-2.0

// Tests with consumer groups that also consume in the target.

package replicator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// join registers a consumer of the group billing with the given subscription.
func (n *node) join(kind, expression string) (leave func()) {
	n.w.must(n.addr, protocol.HeartBeat, "", fmt.Sprintf(`{"clientID":"c","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY",`+
		`"messageModel":"CLUSTERING","subscriptionDataSet":[{"topic":"orders","expressionType":%q,"subString":%q,"subVersion":1}]}]}`, kind, expression))
	return func() { n.w.must(n.addr, protocol.UnregisterClient, "clientID=c consumerGroup=billing", "") }
}

func (r *router) warnings() string { return strings.Join(r.status().Warnings, "\n") }

func (r *router) followBilling() {
	r.w.Helper()
	topics, err := r.command().Follow(r.w.Context(), "billing")
	require.NoError(r.w, err)
	require.Equal(r.w, []string{orders}, topics)
}

func TestAGroupThatHasConsumedInTheTargetIsNotMoved(t *testing.T) {
	for _, how := range []string{"registered", "registered before a restore", "while the route was down"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r := w.route(hz, sh, "groups=billing")
				hz.send(0, 20)
				hz.commit(0, 5)
				waitSync()
				registered, restore := strings.HasPrefix(how, "registered"), sh.snapshot()
				if registered {
					leaveHz, leaveSh := hz.join("TAG", "*"), sh.join("TAG", "*")
					waitSync()
					require.Contains(w, r.warnings(), "billing consumes in both regions")
					_, err := r.command().Follow(w.Context(), "billing")
					require.ErrorContains(w, err, "billing still has consumers in sh")
					leaveHz()
					leaveSh()
				}
				if r.kill(); !registered {
					sh.commit(0, 6)
				} else if strings.HasSuffix(how, "restore") {
					restore()
				}
				was := sh.offset(0)
				r.start()
				hz.commit(0, 20)
				time.Sleep(2 * adoptAfter)
				require.Equal(w, was, sh.offset(0))
				hz.join("TAG", "*")
				require.Contains(w, r.warnings(), "billing has consumed in sh, so its offsets there are not moved")
				r.followBilling()
				waitSync()
				require.Equal(w, 20, sh.offset(0))
				require.Empty(w, r.warnings())
			})
		})
	}
}

func TestAGroupThatSubscribesByOriginIsNeverMoved(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1, "enablePropertyFilter=true"), w.region("sh", 1)
		r := w.route(hz, sh, "groups=billing")
		w.route(sh, hz)
		sh.send(0, 10) // before the group's consumers in sh have ever started
		hz.commit(0, 0)
		leave := hz.join("SQL92", "ROUTE_FROM IS NULL")
		waitSync()
		hz.commit(0, 10)
		leave()
		waitSync()
		require.Zero(w, sh.offset(0))
		require.Contains(w, r.warnings(), "billing subscribes to orders by ROUTE_FROM")
		_, err := r.Switch(w.Context(), "billing", time.Minute)
		require.ErrorContains(w, err, "billing subscribes to orders by ROUTE_FROM")
	})
}

func TestOffsetsFollowBackAfterASwitch(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		there := w.route(hz, sh, "groups=billing")
		w.route(sh, hz, "groups=billing")
		hz.send(0, 20)
		hz.commit(0, 5)
		leave := hz.join("TAG", "*")
		waitSync()
		leave()
		there.switchBilling()
		sh.join("TAG", "*")
		sh.commit(0, 15)
		waitSync()
		require.Equal(w, 15, hz.offset(0))
	})
}

// An earlier release set the offset in the target without recording it in stateSet.
func TestUnrecordedOffsetIsAdopted(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		hz.send(0, 20)
		waitSync()
		r.stop()
		sh.commit(0, 5)
		hz.commit(0, 15)
		w.route(hz, sh, "groups=billing")
		time.Sleep(adoptAfter / 2)
		require.Equal(w, 5, sh.offset(0))
		time.Sleep(adoptAfter)
		require.Equal(w, 15, sh.offset(0))
	})
}

// Setting an offset takes several requests.
func TestOffsetsFollowAfterAKillWhileOneWasSet(t *testing.T) {
	for name, group := range map[string]string{"the offset": "billing", "its state offset": stateGroup(stateSet, "billing")} {
		t.Run("after "+name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				hz, sh := w.region("hz", 1), w.region("sh", 1)
				r := w.route(hz, sh, "groups=billing")
				hz.send(0, 20)
				hz.commit(0, 5)
				waitSync()
				for _, offset := range []int{10, 15} {
					hz.commit(0, offset)
					require.Eventually(w, func() bool {
						stored, _ := w.call(sh.addr, protocol.QueryConsumerOffset, "consumerGroup="+group+" topic=orders queueId=0", "").Field("offset")
						return stored == fmt.Sprint(offset)
					}, 15*time.Second, 900*time.Microsecond) // shorter than the latency from the Broker to the route
					r.kill()
					r.start()
				}
				hz.commit(0, 20)
				waitSync()
				require.Equal(w, 20, sh.offset(0))
			})
		})
	}
}

func TestFollowRejectsAMisspelledGroup(t *testing.T) {
	inWorld(t, func(w *world) {
		hz, sh := w.region("hz", 1), w.region("sh", 1)
		r := w.route(hz, sh)
		hz.send(0, 20)
		hz.commit(0, 5)
		waitSync()
		_, err := r.command().Follow(w.Context(), "biling")
		require.ErrorContains(w, err, "biling has no offset for a topic of this route in either cluster")
		r.followBilling()
	})
}
