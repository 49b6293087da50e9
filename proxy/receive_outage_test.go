// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/failure"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/proxy/internal/backend"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// replacedMaster rejects pops as a master does that may have been replaced.
type replacedMaster struct{ proxy.Brokers }

func (b replacedMaster) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code != protocol.PopMessage {
		return b.Brokers.Handle(ctx, broker, who, cmd)
	}
	resp := &protocol.Command{Code: protocol.SystemError, Remark: "this broker may have been replaced as master"}
	resp.SetField(failure.Field, string(failure.Replicas))
	return resp, nil
}

// The Go push consumer repeats a failed call after 20 ms, and logs each failure.
func TestAConsumerOfAReplacedMasterDoesNotRetryInABusyLoop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		r := dial(t, serve(t, srv, replacedMaster{localBroker(srv)}), "consumer")
		start := time.Now()
		resp, err := r.poll(r.ctx(), "orders", "billing").Recv()
		require.NoError(t, err)
		require.Equal(t, v2.Code_INTERNAL_SERVER_ERROR, resp.GetStatus().GetCode())
		require.Contains(t, resp.GetStatus().GetMessage(), "may have been replaced")
		require.Equal(t, time.Second, time.Since(start))
	})
}

func unconfirmedResponse() *protocol.Command {
	resp := &protocol.Command{Code: protocol.SystemBusy, Remark: "[REJECTREQUEST]system busy, this Broker may no longer be the master"}
	resp.SetField(failure.Field, string(failure.Unconfirmed))
	return resp
}

// unconfirmedRenewals applies renewals and rejects them, as a master does that may have been replaced.
type unconfirmedRenewals struct{ *renewalCounter }

func (b unconfirmedRenewals) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	resp, err := b.renewalCounter.Handle(ctx, broker, who, cmd)
	if cmd.Code == protocol.ChangeMessageInvisibleTime {
		return unconfirmedResponse(), nil
	}
	return resp, err
}

func TestAnOrderedMessageIsRenewedUntilAMasterConfirmsIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock())
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		brokers := unconfirmedRenewals{&renewalCounter{Brokers: localBroker(srv)}}
		r := dial(t, serve(t, srv, brokers), "slow")
		r.send("orders", "a book")
		defer r.listen("orders", "billing")()
		got := r.receive("orders", "billing")
		require.Len(t, got, 1)
		brokers.renew(srv)
		for range 20 {
			before := brokers.finished.Load()
			advance(srv, 5*time.Second)
			srv.WaitFor("the next renewal", func() bool { return brokers.finished.Load() > before })
		}
		r.acknowledge("orders", "billing", got[0])
		require.Zero(t, srv.InFlight("billing"))
	})
}

// changingMaster rejects the first renewals without applying them.
type changingMaster struct {
	proxy.Brokers
	rejects  int32
	renewals atomic.Int32
}

func (b *changingMaster) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.ChangeMessageInvisibleTime && b.renewals.Add(1) <= b.rejects {
		time.Sleep(10 * time.Millisecond) // virtual time
		return &protocol.Command{Code: protocol.SystemBusy, Remark: "[REJECTREQUEST]system busy, the master of this replica group is changing"}, nil
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

func TestARejectedRenewalIsRepeatedWithinTheInvisibleTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		brokers := &changingMaster{Brokers: localBroker(srv), rejects: 1}
		slow, other := dial(t, serve(t, srv, brokers), "slow"), dial(t, serveLocal(t, srv), "other")
		slow.send("orders", "a book")
		defer slow.listen("orders", "billing")()
		time.Sleep(2 * time.Second) // between two checks for renewals
		require.Len(t, slow.receive("orders", "billing"), 1)
		time.Sleep(45 * time.Second)
		require.Empty(t, other.receive("orders", "billing"), "the call waits for 20 s")
		require.EqualValues(t, 2, brokers.renewals.Load())
	})
}

func TestAReceiptExpiresIfNoBrokerAppliesItsRenewal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		brokers := &changingMaster{Brokers: localBroker(srv), rejects: 1000}
		slow, other := dial(t, serve(t, srv, brokers), "slow"), dial(t, serveLocal(t, srv), "other")
		slow.send("orders", "a book")
		defer slow.listen("orders", "billing")()
		got := slow.receive("orders", "billing")
		require.Len(t, got, 1)
		time.Sleep(65 * time.Second)
		require.Len(t, other.take("orders", "billing"), 1, "the invisible time of one minute has ended")

		late := &v2.AckMessageEntry{ReceiptHandle: got[0].GetSystemProperties().GetReceiptHandle()}
		resp, err := slow.AckMessage(slow.ctx(), &v2.AckMessageRequest{
			Topic: resource("orders"), Group: resource("billing"), Entries: []*v2.AckMessageEntry{late},
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_INVALID_RECEIPT_HANDLE, resp.GetStatus().GetCode())
	})
}

// resigningMaster applies the first renewal and rejects it. It rejects the later ones without applying them.
type resigningMaster struct {
	*changingMaster
	applied atomic.Bool
}

func (b *resigningMaster) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.ChangeMessageInvisibleTime && b.applied.CompareAndSwap(false, true) {
		return unconfirmedRenewals{&renewalCounter{Brokers: b.Brokers}}.Handle(ctx, broker, who, cmd)
	}
	return b.changingMaster.Handle(ctx, broker, who, cmd)
}

func TestAReceiptStaysValidWhileAnUnconfirmedRenewalLasts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		brokers := &resigningMaster{changingMaster: &changingMaster{Brokers: localBroker(srv), rejects: 1000}}
		slow := dial(t, serve(t, srv, brokers), "slow")
		slow.send("orders", "a book")
		defer slow.listen("orders", "billing")()
		got := slow.receive("orders", "billing")
		require.Len(t, got, 1)
		time.Sleep(90 * time.Second)
		require.Greater(t, brokers.renewals.Load(), int32(5), "the Proxy repeats the renewal every 5 s")
		slow.acknowledge("orders", "billing", got[0])
		require.Zero(t, srv.InFlight("billing"))
	})
}

func TestAnUnconfirmedRenewalLastsBeyondRenewMaxTimeMillis(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		cfg := proxy.DefaultConfig()
		cfg.RenewMaxTimeMs = 60_000
		brokers := &resigningMaster{changingMaster: &changingMaster{Brokers: localBroker(srv), rejects: 1000}}
		slow := dial(t, serveWith(t, srv, brokers, cfg), "slow")
		slow.send("orders", "a book")
		defer slow.listen("orders", "billing")()
		got := slow.receive("orders", "billing")
		require.Len(t, got, 1)
		time.Sleep(90 * time.Second)
		require.LessOrEqual(t, brokers.renewals.Load(), int32(1), "the Proxy stops renewing after a minute")
		slow.acknowledge("orders", "billing", got[0])
	})
}

func TestTheEndOfAnUnconfirmedRenewalIsLogged(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeOrderedGroup(t, srv, "billing")
		brokers := &resigningMaster{changingMaster: &changingMaster{Brokers: localBroker(srv), rejects: 1000}}
		var log testkit.LogBuffer
		endpoint, _ := runProxy(t, srv, proxy.Deps{Brokers: brokers, Log: zerolog.New(&log)}, proxy.DefaultConfig())
		slow := dial(t, endpoint, "slow")
		slow.send("orders", "a book")
		defer slow.listen("orders", "billing")()
		require.Len(t, slow.receive("orders", "billing"), 1)
		time.Sleep(90 * time.Second)
		require.NotContains(t, log.String(), "will be redelivered")
		time.Sleep(25 * time.Second)
		require.Regexp(t, "the master of this replica group is changing.*will be redelivered", log.String())
	})
}

func TestARetryDoesNotHideAnUnconfirmedRenewal(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		c.startBroker("a", "a:1", 0)
		c.startBroker("a", "a:2", 2)
		forward := func(retried *protocol.Command, err error) *protocol.Command {
			attempts := 0
			call := func(context.Context, *protocol.Command) (*protocol.Command, error) {
				if attempts++; attempts == 1 {
					return unconfirmedResponse(), nil
				}
				return retried, err
			}
			resp, failed := c.Forward(t.Context(), "a", &protocol.Command{Code: protocol.ChangeMessageInvisibleTime},
				func(context.Context) (string, backend.CallFunc, error) { return "a:1", call, nil })
			require.NoError(t, failed)
			require.Greater(t, attempts, 1)
			return resp
		}
		require.Equal(t, protocol.Success, forward(&protocol.Command{}, nil).Code, "a master has confirmed it")
		require.Equal(t, unconfirmedResponse(), forward(nil, remoting.ErrClosed))
		require.Equal(t, unconfirmedResponse(), forward(&protocol.Command{Code: protocol.SystemBusy, Remark: "[REJECTREQUEST]system busy"}, nil))
	})
}

// A renewal is the Proxy's own request, which a Broker does not treat as that of a client.
func TestASeparateProxyRecognizesAnUnconfirmedRenewal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const elected electedGroup = "10.7.1."
		srv := startServers(t, rmqtest.Config("autoCreateTopicEnable", "false"))
		for id := range int64(3) {
			elected.start(t, srv, id+1, func(_ context.Context, c *remoting.Call) error {
				if c.Request().Code == protocol.ChangeMessageInvisibleTime {
					return failure.Unconfirmed.Errorf(protocol.SystemBusy, "[REJECTREQUEST]system busy")
				}
				return nil
			})
		}
		direct := dialRemoting(t, elected.addr(1), "", "")
		testkit.Eventually(t, func() bool {
			resp, err := direct.try(protocol.SendMessageV2, sendFields+"orders c=TBW102 d=1", "a book")
			return err == nil && resp.Code == protocol.Success
		}, "a master is elected")
		direct.expect(protocol.Success, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing","consumeMessageOrderly":true}`)
		time.Sleep(time.Second) // virtual time, for the topic's registration

		slow := dial(t, serveCluster(t, srv), "slow")
		defer slow.listen("orders", "billing")()
		got := slow.receive("orders", "billing")
		require.Len(t, got, 1)
		time.Sleep(90 * time.Second)
		slow.acknowledge("orders", "billing", got[0])
	})
}
