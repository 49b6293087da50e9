// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// The Go and Java clients work with a Broker that requires both credentials and TLS.
func TestCredentialsWithTLS(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]target.Options{"users": target.WithUsers(), "accounts of 4.x": target.WithAccountsOf4x()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o.Proxy = map[string]any{}
			c := target.New(t, target.Binary, o)
			topic, group := newTopic(t, c, "NORMAL", 1), newGroup(t, c, nil)
			makeTopic(t, c, target.Forbidden, "NORMAL", 1)
			cfg := config(c, group)
			cfg.Credentials = &credentials.SessionCredentials{AccessKey: target.Client.AccessKey, AccessSecret: target.Client.SecretKey}
			s, err := mq.NewSimpleConsumer(cfg, mq.WithSimpleAwaitDuration(5*time.Second),
				mq.WithSimpleSubscriptionExpressions(map[string]*mq.FilterExpression{topic: mq.SUB_ALL}))
			require.NoError(t, err)
			require.NoError(t, s.Start())
			p, err := mq.NewProducer(cfg, mq.WithTopics(topic))
			require.NoError(t, err)
			require.NoError(t, p.Start())
			t.Cleanup(func() { _ = p.GracefulStop() })
			sent := send(t, p, topic, "first", nil)
			got := receive(t, s, target.WaitTimeout)[0]
			require.Equal(t, sent.MessageID, got.GetMessageId())
			require.NoError(t, s.Ack(t.Context(), got))
			require.NoError(t, s.GracefulStop())
			_, err = p.Send(t.Context(), &mq.Message{Topic: target.Forbidden, Body: []byte("m")})
			require.ErrorContains(t, err, "permission")

			d := startDriver(t, languages["java 5.2.0"], c)
			d.options["user"], d.options["password"] = target.Client.AccessKey, target.Client.SecretKey
			java := &session{t: t, driver: d, cluster: c, topic: topic, group: group}
			java.push("*")
			fromGo := send(t, p, topic, "go", func(m *mq.Message) { m.SetTag("tag") })
			want := []arrival{{"go", fromGo.MessageID, "tag", 1}, java.send("java", "tag", "plain")}
			require.ElementsMatch(t, want, java.arrivals(2))
		})
	}
}

// A Proxy's host is usually on the IP whitelist. Clients that connect through the Proxy must not inherit that.
func TestS13ProxyClientsDoNotInheritItsWhitelistedAddress(t *testing.T) {
	t.Parallel()
	withACL := target.WithAccountsOf4x()
	c := target.New(t, target.Binary, target.Options{Keys: withACL.Keys, PlainACL: withACL.PlainACL + "globalWhiteRemoteAddresses: [127.0.0.1]\n"})
	topic := newTopic(t, c, "NORMAL", 1)
	proxy, err := c.AddProxy()
	require.NoError(t, err)
	t.Cleanup(func() { _ = proxy.Stop() })
	r := dial(t, c)
	resp, err := r.SendMessage(r.ctx(), &v2.SendMessageRequest{Messages: []*v2.Message{{
		Topic: &v2.Resource{Name: topic}, Body: []byte("m"), SystemProperties: &v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_NORMAL},
	}}})
	require.NoError(t, err)
	require.Equal(t, "username cannot be null.", resp.Status.Message)
}
