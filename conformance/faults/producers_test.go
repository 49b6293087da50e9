// SPDX-License-Identifier: Apache-2.0

// producers_test.go: faults that make sends fail.

package faults_test

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

var appCredentials = primitive.Credentials{AccessKey: "app", SecretKey: "secret-of-app"}

var producerFaults = []fault{
	{name: "a topic is made read-only", want: "topic-read-only/TOPIC", level: critical, says: "perm=4", serverSide: true, inject: func(s *scene) {
		s.create("", "")
		s.run("updateTopicPerm -b MASTER -t TOPIC -p 4")
	}},
	{name: "a producer uses a topic that was never created", source: "apache/rocketmq#504", want: "topic-missing/TOPIC", level: warning, inject: func(s *scene) {
		s.keepSending(s.producer())
	}},
	{name: "a topic is deleted while a producer uses it", want: "sends-failing/TOPIC/no-topic", level: critical, serverSide: true, inject: func(s *scene) {
		s.create("", "")
		p := s.producer()
		_, err := p.SendSync(s.t.Context(), s.message())
		require.NoError(s.t, err)
		s.run("deleteTopic -c DefaultCluster -t TOPIC")
		s.keepSending(p)
	}},
	{name: "one message exceeds maxMessageSize", want: "sends-failing/TOPIC/invalid", level: warning, says: "65536", inject: func(s *scene) {
		s.create("", "")
		body := make([]byte, 100_000)
		_, _ = rand.Read(body) // incompressible
		_, err := s.producer().SendSync(s.t.Context(), primitive.NewMessage(s.topic, body))
		require.Error(s.t, err)
	}},
	{name: "a gRPC producer sends the wrong message type", source: "apache/rocketmq#9595", want: "sends-failing/TOPIC/invalid", level: critical, says: "FIFO", inject: func(s *scene) {
		s.create("-a +message.type=FIFO", "")
		conn, err := grpc.NewClient(s.grpc, grpc.WithTransportCredentials(insecure.NewCredentials())) // the Go client checks the type itself
		require.NoError(s.t, err)
		s.t.Cleanup(func() { _ = conn.Close() })
		s.repeat(200*time.Millisecond, func(ctx context.Context) {
			_, _ = v2.NewMessagingServiceClient(conn).SendMessage(metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", "producer"), &v2.SendMessageRequest{
				Messages: []*v2.Message{{
					Topic: &v2.Resource{Name: s.topic}, Body: []byte("an order"),
					SystemProperties: &v2.SystemProperties{MessageId: uniqueName("id"), MessageType: v2.MessageType_NORMAL},
				}},
			})
		})
	}},
	{name: "a producer exceeds its rate limit", want: "sends-failing/TOPIC/rate-limit", level: critical, says: "sendLimits", serverSide: true, inject: func(s *scene) {
		s.topic = "limitedx"
		s.create("", "")
		s.keepSending(s.producer())
	}},
	{name: "the disk is over 90 % full", source: "apache/rocketmq#4831", want: "sends-failing/TOPIC/disk-full", level: critical, serverSide: true, inject: func(s *scene) {
		b := s.alone(defaultThresholds, "cleanResourceInterval=200")
		s.create("", "")
		s.send(1)
		b.disk.SetCapacity(1 << 40)
		usage, err := b.disk.Usage("/store")
		require.NoError(s.t, err)
		b.disk.SetCapacity((usage.Total - usage.Free) * 100 / 93)
		s.keepSending(s.producer())
	}},
	{name: "a SYNC_MASTER has no slave", source: "apache/rocketmq#2456", want: "sends-failing/TOPIC/replicas", level: critical, serverSide: true, inject: func(s *scene) {
		s.alone(shortThresholds, "brokerRole=SYNC_MASTER", "inSyncReplicas=2", "totalReplicas=2", "slaveTimeout=300")
		s.create("", "")
		s.keepSending(s.producer())
	}},
	{name: "a producer lacks the Pub permission", want: "sends-failing/TOPIC/acl", level: critical, serverSide: true, inject: func(s *scene) {
		s.withACL()
		s.create("", "")
		s.keepSending(s.producer(producer.WithCredentials(appCredentials)))
	}},
	{name: "a Broker rejects transactional messages", want: "sends-failing/TOPIC/permission", level: warning, says: "transaction", serverSide: true, inject: func(s *scene) {
		s.alone(defaultThresholds, "rejectTransactionMessage=true")
		s.create("", "")
		_, err := s.transactionProducer(primitive.CommitMessageState).SendMessageInTransaction(s.t.Context(), s.message())
		require.Error(s.t, err)
	}},
	{name: "a check commits a transaction that then rolls back", want: "transactions-contradicted/TOPIC", level: critical, inject: func(s *scene) {
		s.create("", "")
		checked, markChecked := context.WithTimeout(s.t.Context(), waitTimeout)
		defer markChecked()
		_, err := s.producerWith(earlyCommit{checked.Done(), markChecked}).SendMessageInTransaction(s.t.Context(), s.message())
		require.NoError(s.t, err)
	}},
	{name: "a producer exits with an open transaction", want: "no-producers/broker-a", level: critical, inject: func(s *scene) {
		s.alone(shortThresholds, "transactionCheckInterval=1000", "transactionTimeOut=500")
		s.create("", "")
		p := s.transactionProducer(primitive.UnknowState)
		_, err := p.SendMessageInTransaction(s.t.Context(), s.message())
		require.NoError(s.t, err)
		require.NoError(s.t, p.Shutdown())
	}},
}
