// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/conformance/target"
)

// joinAs sends the settings of a consumer, and returns its stream and the effective settings.
func (r *raw) joinAs(kind v2.ClientType, topic, group string) (v2.MessagingService_TelemetryClient, *v2.Settings, error) {
	settings := consumerSettings(topic, group)
	settings.ClientType = &kind
	stream, err := r.Telemetry(r.ctx())
	require.NoError(r.t, err)
	require.NoError(r.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: settings}}))
	resp, err := stream.Recv()
	return stream, resp.GetSettings(), err
}

func (r *raw) subscribe(topic, group string, option *v2.OffsetOption, names ...string) *v2.Status {
	resp, err := r.SyncLiteSubscription(r.ctx(), &v2.SyncLiteSubscriptionRequest{
		Action: v2.LiteSubscriptionAction_PARTIAL_ADD, Topic: resource(topic), Group: resource(group), LiteTopicSet: names, OffsetOption: option,
	})
	require.NoError(r.t, err)
	return resp.Status
}

func (r *raw) sendLite(topic, name string) *v2.Status {
	resp, err := sending(func(m *v2.Message) {
		m.SystemProperties.LiteTopic, m.SystemProperties.MessageType = &name, v2.MessageType_LITE
	})(r, topic, "")
	require.NoError(r.t, err)
	return resp.GetStatus()
}

// nextLite returns the next message from a client's lite topics.
func (r *raw) nextLite(topic, group string) (found *v2.Message) {
	for deadline := time.Now().Add(target.WaitTimeout); found == nil; {
		require.True(r.t, time.Now().Before(deadline), "timed out waiting for a message")
		stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
			Group: resource(group), MessageQueue: &v2.MessageQueue{Topic: resource(topic), Id: -1, Broker: &v2.Broker{Name: "broker-a"}},
			BatchSize: 1, AutoRenew: true, LongPollingTimeout: durationpb.New(5 * time.Second),
		})
		require.NoError(r.t, err)
		for resp, err := stream.Recv(); err == nil; resp, err = stream.Recv() {
			if m := resp.GetMessage(); m != nil {
				found = m
			}
		}
	}
	return found
}

func TestLiteCalls(t *testing.T) {
	eachLite(t, false, func(t *testing.T, c *target.Cluster, row func(*testing.T, string, string)) {
		row(t, "lite limits, offset options and exclusive subscriptions", "go 5.1.4")
		topic, group := newLiteTopicAndGroup(t, c, map[string]string{"+lite.sub.client.quota": "10", "+lite.sub.model": "Exclusive"})
		other, ordinary := newTopic(t, c, "LITE", 1), newGroup(t, c, nil)
		for _, bad := range []struct {
			kind               v2.ClientType
			topic, group, text string
		}{
			{v2.ClientType_LITE_PUSH_CONSUMER, topic, ordinary, "regular group cannot use LITE mode"},
			{v2.ClientType_PUSH_CONSUMER, topic, group, "lite group must use LITE mode"},
			{v2.ClientType_LITE_PUSH_CONSUMER, other, group, "is expected to bind topic " + topic},
		} {
			_, _, err := dial(t, c).joinAs(bad.kind, bad.topic, bad.group)
			assert.Equal(t, codes.InvalidArgument, status.Code(err))
			require.ErrorContains(t, err, bad.text)
		}
		r := dial(t, c)
		stream, settings, err := r.joinAs(v2.ClientType_LITE_PUSH_CONSUMER, topic, group)
		require.NoError(t, err)
		assert.EqualValues(t, 10, settings.GetSubscription().GetLiteSubscriptionQuota())
		assert.EqualValues(t, 64, settings.GetSubscription().GetMaxLiteTopicSize())
		assigned, err := r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{Topic: resource(topic), Group: resource(group), Endpoints: &v2.Endpoints{}})
		require.NoError(t, err)
		require.Len(t, assigned.Assignments, 1)
		assert.EqualValues(t, -1, assigned.Assignments[0].MessageQueue.Id)

		for _, name := range []string{" ", "a/b", "a\x00", "a$b", "a,b", "a%b", "é", strings.Repeat("a", 65), strings.Repeat("a", 10_000)} {
			assert.Equal(t, v2.Code_ILLEGAL_LITE_TOPIC, r.sendLite(topic, name).Code, "%.20q", name)
			assert.Equal(t, v2.Code_ILLEGAL_LITE_TOPIC, r.subscribe(topic, group, nil, name).Code, "%.20q", name)
		}
		assert.Equal(t, v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, r.sendLite(topic, "").Code)
		assert.Equal(t, v2.Code_ILLEGAL_TOPIC, r.subscribe(other, group, nil, "a").Code)
		assert.Equal(t, v2.Code_ILLEGAL_TOPIC, r.subscribe(topic, ordinary, nil, "a").Code)
		var many []string
		for i := range 311 {
			many = append(many, fmt.Sprint(i))
		}
		assert.Equal(t, v2.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED, r.subscribe(topic, group, nil, many...).Code)

		name := strings.Repeat("a", 64)
		for range 3 {
			require.Equal(t, v2.Code_OK, r.sendLite(topic, name).Code)
		}
		require.Equal(t, v2.Code_OK, r.subscribe(topic, group, &v2.OffsetOption{OffsetType: &v2.OffsetOption_Offset{Offset: 1}}, name).Code)
		m := r.nextLite(topic, group)
		assert.Equal(t, topic, m.Topic.Name)
		assert.Equal(t, name, m.SystemProperties.GetLiteTopic())
		assert.Equal(t, v2.MessageType_LITE, m.SystemProperties.MessageType)
		assert.EqualValues(t, 1, m.SystemProperties.GetQueueOffset())
		assert.Equal(t, map[string]string{"INNER_MULTI_DISPATCH": "%LMQ%$" + topic + "$" + name}, m.UserProperties)

		rival := dial(t, c)
		_, _, err = rival.joinAs(v2.ClientType_LITE_PUSH_CONSUMER, topic, group)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, rival.subscribe(topic, group, nil, name).Code)
		notice, err := stream.Recv()
		require.NoError(t, err)
		assert.Equal(t, name, notice.GetNotifyUnsubscribeLiteCommand().GetLiteTopic())
	})
}
