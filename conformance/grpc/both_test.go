// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	older "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// messageFields holds the fields of a message that both the gRPC and the remoting client expose.
type messageFields struct{ id, body, tag, keys, city string }

type messageSet struct {
	mu  sync.Mutex
	got map[messageFields]bool
}

func (s *messageSet) put(m messageFields) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got[m] = true
}

func (s *messageSet) has(all map[messageFields]bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Equal(s.got, all)
}

// gRPC (5.x) and remoting (4.x) clients receive each other's messages unchanged.
func TestExchangeWithRemotingClients(t *testing.T) {
	rlog.SetLogLevel("fatal")
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, sent := newTopic(t, c, "NORMAL", 2), map[messageFields]bool{}
		long := strings.Repeat("a long book ", 1000) // long enough for remoting producers to compress it

		modern := &messageSet{got: map[messageFields]bool{}}
		newPushConsumer(t, c, newGroup(t, c, nil), topic, mq.SUB_ALL, func(m *mq.MessageView) mq.ConsumerResult {
			modern.put(messageFields{m.GetMessageId(), string(m.GetBody()), *m.GetTag(), strings.Join(m.GetKeys(), " "), m.GetProperties()["city"]})
			return mq.SUCCESS
		})
		old := &messageSet{got: map[messageFields]bool{}}
		names := primitive.NamesrvAddr{c.Names.Addr}
		reader, err := older.NewPushConsumer(consumer.WithNameServer(names), consumer.WithGroupName(newGroup(t, c, nil)),
			consumer.WithInstance(unique(t, "reader")), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
		require.NoError(t, err)
		require.NoError(t, reader.Subscribe(topic, consumer.MessageSelector{}, func(_ context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			for _, m := range all {
				old.put(messageFields{m.MsgId, string(m.Body), m.GetTags(), m.GetKeys(), m.GetProperty("city")})
			}
			return consumer.ConsumeSuccess, nil
		}))
		require.NoError(t, reader.Start())
		t.Cleanup(func() { _ = reader.Shutdown() })

		p := newProducer(t, c, mq.WithTopics(topic))
		writer, err := older.NewProducer(producer.WithNameServer(names), producer.WithGroupName("both"), producer.WithInstanceName(unique(t, "writer")))
		require.NoError(t, err)
		require.NoError(t, writer.Start())
		t.Cleanup(func() { _ = writer.Shutdown() })
		for _, body := range []string{"a book", long} {
			id := send(t, p, topic, body, func(m *mq.Message) {
				m.SetTag("new")
				m.SetKeys("one", "two")
				m.AddProperty("city", "Zürich")
			}).MessageID
			sent[messageFields{id, body, "new", "one two", "Zürich"}] = true

			m := primitive.NewMessage(topic, []byte(body)).WithTag("old").WithKeys([]string{"one", "two"})
			m.WithProperty("city", "杭州")
			result, err := writer.SendSync(context.Background(), m)
			require.NoError(t, err)
			sent[messageFields{result.MsgID, body, "old", "one two", "杭州"}] = true
		}
		for name, s := range map[string]*messageSet{"gRPC": modern, "remoting": old} {
			require.Eventually(t, func() bool { return s.has(sent) }, target.WaitTimeout, 50*time.Millisecond, "the %s consumer receives all messages", name)
		}
	})
}
