// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// translator is a minimal server for another protocol: it registers a client with the Broker and sends in-process
// requests on its behalf.
type translator struct {
	fakePeer
	b *Broker
}

func newTranslator(b *Broker) *translator {
	return &translator{id: remoting.NewPeerID(), b: b}
}

func (*translator) Protocol() string { return "telex" }

func (c *translator) call(ctx context.Context, code int32, fields, body string) (*protocol.Command, error) {
	return c.b.Handle(ctx, c, remotingtest.Request(code, fields, body))
}

func (c *translator) hangUp() { c.b.PeerClosed(c) }

func TestAServerOfAnotherProtocol(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	consumer := newTranslator(b.Broker)
	joined, err := consumer.call(t.Context(), protocol.HeartBeat, "", heartbeatBody("telex-1", "G", 0, false, "T"))
	require.NoError(t, err)
	require.Equal(t, protocol.Success, joined.Code)
	testkit.Eventually(t, func() bool { return consumer.received() == 1 }, "the client is notified of the group's members")
	require.NoError(t, b.topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))

	pull := func(ctx context.Context) <-chan any {
		ended := make(chan any, 1)
		go func() {
			resp, err := consumer.call(ctx, protocol.PullMessage, pullFields("T", 0, "sysFlag=2"), "")
			if err != nil {
				ended <- err
				return
			}
			ended <- bodiesOf(t, resp.Body)
		}()
		return ended
	}
	ctx, giveUp := context.WithCancel(t.Context())
	impatient, patient := pull(ctx), pull(t.Context())
	testkit.Eventually(t, func() bool { return b.parked.Len() == 2 }, "both wait for a message")
	giveUp()
	require.Equal(t, context.Canceled, <-impatient)
	require.Equal(t, 1, b.parked.Len())
	sent, err := newTranslator(b.Broker).call(t.Context(), protocol.SendMessage, sendFields("T", ""), "stop")
	require.NoError(t, err)
	require.Equal(t, protocol.Success, sent.Code, sent.Remark)
	require.Equal(t, []string{"stop"}, <-patient)

	consumer.hangUp()
	_, ok := b.clients.Consumers.Group("G")
	require.False(t, ok)
}

func TestShutdownWaitsForLocalCalls(t *testing.T) {
	b := newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil)
	require.NoError(t, b.topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))
	client := newTranslator(b.Broker)
	waits := make(chan *protocol.Command, 1)
	go func() {
		resp, _ := client.call(context.Background(), protocol.PullMessage, pullFields("T", 0, "sysFlag=6"), "")
		waits <- resp
	}()
	testkit.Eventually(t, func() bool { return b.parked.Len() == 1 }, "the pull waits")
	require.NoError(t, b.stop())
	require.Equal(t, protocol.PullNotFound, (<-waits).Code)
	_, err := client.call(context.Background(), protocol.SendMessage, sendFields("T", ""), "late")
	require.ErrorIs(t, err, remoting.ErrClosed)
}

// The interceptor sees every request, from a connection or in-process.
func TestAnInterceptorSeesEveryRequest(t *testing.T) {
	network := new(remotingtest.Network)
	b := startBroker(t, network, Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial,
		Intercept: func(context.Context, *remoting.Call) error {
			return protocol.Errorf(protocol.NoPermission, "denied")
		},
	}, nil)
	client, local := dial(t, b, "10911"), newTranslator(b.Broker)
	for _, code := range b.mux.Codes() {
		require.Equal(t, protocol.NoPermission, client.call(code, "", "").Code, protocol.RequestName(code))
		resp, err := local.call(t.Context(), code, "", "")
		require.NoError(t, err)
		require.Equal(t, protocol.NoPermission, resp.Code, protocol.RequestName(code))
	}
}
