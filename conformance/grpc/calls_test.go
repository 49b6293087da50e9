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
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/conformance/target"
)

// statusResponse is any gRPC response with a status, which is the part that TestResponseCodes compares.
type statusResponse interface{ GetStatus() *v2.Status }

// call is a test case: one gRPC call that is made to both rocketd and the Java Proxy.
type call struct {
	name   string
	do     func(r *raw, topic, group string) (statusResponse, error)
	ledger string // id of the ledger entry that allows a response different from Java's
}

func resource(name string) *v2.Resource { return &v2.Resource{Name: name} }

// sending returns a call that sends a valid message after change has modified it.
func sending(change func(m *v2.Message)) func(r *raw, topic, _ string) (statusResponse, error) {
	return func(r *raw, topic, _ string) (statusResponse, error) {
		m := &v2.Message{Topic: resource(topic), Body: []byte("body"), SystemProperties: &v2.SystemProperties{
			MessageId: "01A", MessageType: v2.MessageType_NORMAL, BornTimestamp: timestamppb.Now(),
		}}
		change(m)
		return r.SendMessage(r.ctx(), &v2.SendMessageRequest{Messages: []*v2.Message{m}})
	}
}

func acking(handle string) func(r *raw, topic, group string) (statusResponse, error) {
	return func(r *raw, topic, group string) (statusResponse, error) {
		return r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource(topic), Group: resource(group),
			Entries: []*v2.AckMessageEntry{{MessageId: "01A", ReceiptHandle: handle}}})
	}
}

func ended(resolution v2.TransactionResolution, id string) func(r *raw, topic, group string) (statusResponse, error) {
	return func(r *raw, topic, _ string) (statusResponse, error) {
		return r.EndTransaction(r.ctx(), &v2.EndTransactionRequest{Topic: resource(topic), MessageId: "01A", TransactionId: id, Resolution: resolution})
	}
}

func routed(name string) func(r *raw, topic, group string) (statusResponse, error) {
	return func(r *raw, _, _ string) (statusResponse, error) {
		return r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource(name), Endpoints: &v2.Endpoints{}})
	}
}

// receiving returns a ReceiveMessage call by a consumer that has sent its settings.
func receiving(invisible time.Duration) func(r *raw, topic, group string) (statusResponse, error) {
	return func(r *raw, topic, group string) (statusResponse, error) {
		r.sendSettings(consumerSettings(topic, group))
		return r.received(topic, group, &v2.ReceiveMessageRequest{InvisibleDuration: durationpb.New(invisible)})
	}
}

const expired = "0 1700000000000 15000 1 0 broker-a 0 4 4206808"

var calls = []call{
	{"route without a name", routed(""), ""},
	{"route of a bad name", routed("a b"), ""},
	{"route of a long name", routed(strings.Repeat("a", 128)), ""},
	{"route of a system topic", routed("RMQ_SYS_TRANS_HALF_TOPIC"), ""},
	{"route of an unknown topic", routed("unknown"), "grpc-words"},
	{"assignment of a bad group", func(r *raw, topic, _ string) (statusResponse, error) {
		return r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{Topic: resource(topic), Group: resource("a b"), Endpoints: &v2.Endpoints{}})
	}, ""},
	{"assignment of a system group", func(r *raw, topic, _ string) (statusResponse, error) {
		return r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{Topic: resource(topic), Group: resource("CID_RMQ_SYS_TRANS"), Endpoints: &v2.Endpoints{}})
	}, ""},
	{"heartbeat without settings", func(r *raw, _, group string) (statusResponse, error) {
		return r.Heartbeat(r.ctx(), &v2.HeartbeatRequest{Group: resource(group), ClientType: v2.ClientType_SIMPLE_CONSUMER})
	}, ""},
	{"termination without settings", func(r *raw, _, group string) (statusResponse, error) {
		return r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{Group: resource(group)})
	}, ""},

	{"send", sending(func(*v2.Message) {}), ""},
	{"send nothing", func(r *raw, _, _ string) (statusResponse, error) {
		return r.SendMessage(r.ctx(), &v2.SendMessageRequest{})
	}, ""},
	{"send without a body", sending(func(m *v2.Message) { m.Body = nil }), ""},
	{"send the largest body", sending(func(m *v2.Message) { m.Body = make([]byte, 4<<20) }), ""},
	{"send a larger body", sending(func(m *v2.Message) { m.Body = make([]byte, 4<<20+1) }), ""},
	{"send without an id", sending(func(m *v2.Message) { m.SystemProperties.MessageId = "" }), ""},
	{"send a reserved property", sending(func(m *v2.Message) { m.UserProperties = map[string]string{"TAGS": "a"} }), ""},
	{"send a control character", sending(func(m *v2.Message) { m.UserProperties = map[string]string{"a": "\x01"} }), ""},
	{"send many properties", sending(func(m *v2.Message) {
		m.UserProperties = map[string]string{}
		for i := range 129 {
			m.UserProperties[fmt.Sprint(i)] = "a"
		}
	}), ""},
	{"send large properties", sending(func(m *v2.Message) { m.UserProperties = map[string]string{"a": strings.Repeat("a", 16384)} }), ""},
	{"send a blank tag", sending(func(m *v2.Message) { m.SystemProperties.Tag = new(" ") }), ""},
	{"send two tags", sending(func(m *v2.Message) { m.SystemProperties.Tag = new("a|b") }), ""},
	{"send a blank key", sending(func(m *v2.Message) { m.SystemProperties.Keys = []string{" "} }), ""},
	{"send the wrong message type", sending(func(m *v2.Message) {
		m.SystemProperties.MessageType, m.SystemProperties.MessageGroup = v2.MessageType_FIFO, new("ga")
	}), ""},
	{"send a long message group", sending(func(m *v2.Message) { m.SystemProperties.MessageGroup = new(strings.Repeat("a", 64)) }), ""},
	{"send for the day after tomorrow", sending(func(m *v2.Message) {
		m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(48 * time.Hour))
	}), ""},
	{"send a scheduled transactional message", sending(func(m *v2.Message) {
		m.Topic.Name, m.SystemProperties.MessageType = m.Topic.Name+"Tx", v2.MessageType_TRANSACTION
		m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Hour))
	}), "grpc-scheduled-transaction"},

	{"receive without settings", func(r *raw, topic, group string) (statusResponse, error) {
		return r.received(topic, group, &v2.ReceiveMessageRequest{})
	}, "grpc-settings"},
	{"acknowledge nothing", func(r *raw, topic, group string) (statusResponse, error) {
		return r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource(topic), Group: resource(group)})
	}, "grpc-codes"},
	{"acknowledge with a bad receipt", acking("bad"), "grpc-codes"},
	{"acknowledge too late", acking(expired), ""},
	{"end a transaction without an id", ended(v2.TransactionResolution_COMMIT, ""), ""},
	{"end an unknown transaction", ended(v2.TransactionResolution_COMMIT, "01A"), "grpc-codes"},
	{"recall with a bad handle", func(r *raw, topic, _ string) (statusResponse, error) {
		return r.RecallMessage(r.ctx(), &v2.RecallMessageRequest{Topic: resource(topic), RecallHandle: "bad"})
	}, ""},
	{"change the invisible time to a day", func(r *raw, topic, group string) (statusResponse, error) {
		return r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{Topic: resource(topic), Group: resource(group),
			ReceiptHandle: expired, MessageId: "01A", InvisibleDuration: durationpb.New(24 * time.Hour)})
	}, ""},
	{"change the invisible time too late, without settings", func(r *raw, topic, group string) (statusResponse, error) {
		return r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{Topic: resource(topic), Group: resource(group),
			ReceiptHandle: expired, MessageId: "01A", InvisibleDuration: durationpb.New(time.Minute)})
	}, "grpc-settings"},
	{"receive with an invisible time of a second", receiving(time.Second), ""},
	{"receive with an invisible time of a day", receiving(24 * time.Hour), ""},
	{"call without a client id", func(r *raw, topic, group string) (statusResponse, error) {
		r.id = ""
		return routed(topic)(r, topic, group)
	}, ""},
	{"get an offset", func(r *raw, _, _ string) (statusResponse, error) {
		return r.GetOffset(r.ctx(), &v2.GetOffsetRequest{})
	}, "grpc-offsets"},
	{"query an offset", func(r *raw, _, _ string) (statusResponse, error) {
		return r.QueryOffset(r.ctx(), &v2.QueryOffsetRequest{})
	}, "grpc-offsets"},
	{"update an offset", func(r *raw, _, _ string) (statusResponse, error) {
		return r.UpdateOffset(r.ctx(), &v2.UpdateOffsetRequest{})
	}, ""},
	{"pull", func(r *raw, _, _ string) (statusResponse, error) {
		stream, err := r.PullMessage(r.ctx(), &v2.PullMessageRequest{})
		if err != nil {
			return nil, err
		}
		return stream.Recv()
	}, ""},
}

// received calls ReceiveMessage and returns the first response of the stream.
func (r *raw) received(topic, group string, req *v2.ReceiveMessageRequest) (statusResponse, error) {
	req.Group, req.MessageQueue, req.BatchSize = resource(group), &v2.MessageQueue{Topic: resource(topic)}, 16
	if req.InvisibleDuration == nil {
		req.InvisibleDuration = durationpb.New(30 * time.Second)
	}
	stream, err := r.ReceiveMessage(r.ctx(), req)
	if err != nil {
		return nil, err
	}
	return stream.Recv()
}

// formatStatus formats a response for comparison.
func formatStatus(a statusResponse, err error) string {
	if err != nil {
		return "error: " + status.Code(err).String()
	}
	text := strings.ReplaceAll(a.GetStatus().GetMessage(), "org.apache.rocketmq.proxy.common.ProxyException: ", "")
	return fmt.Sprintf("%s %s", a.GetStatus().GetCode(), text)
}

func TestResponseCodes(t *testing.T) {
	// one slice per target, because the subtests run in parallel
	responses := map[target.Kind]*[]string{target.Binary: {}, target.Java: {}}
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, group := newTopic(t, c, "NORMAL", 1), newGroup(t, c, nil)
		require.NoError(t, c.ShareTopic(topic+"Tx", "+message.type=TRANSACTION", 1))
		for _, row := range calls {
			resp := formatStatus(row.do(dial(t, c), topic, group))
			resp = strings.NewReplacer(topic, "TOPIC", group, "GROUP").Replace(resp)
			t.Logf("%s: %s", row.name, resp)
			*responses[c.Kind] = append(*responses[c.Kind], resp)
		}
	})
	t.Cleanup(func() {
		rocketd, java := *responses[target.Binary], *responses[target.Java]
		if len(rocketd) != len(calls) || len(java) != len(calls) {
			return
		}
		for i, row := range calls {
			if row.ledger == "" {
				assert.Equal(t, java[i], rocketd[i], row.name)
			} else {
				require.NotEqual(t, java[i], rocketd[i], "%s: the ledger line is not needed", row.name)
			}
		}
	})
}
