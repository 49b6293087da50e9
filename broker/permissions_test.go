// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// An interceptor can protect a topic with Call.Needs alone, without knowing the format of each request.
func TestAnInterceptorCanDenyATopic(t *testing.T) {
	network := new(remotingtest.Network)
	b := startBroker(t, network, Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial,
		Intercept: func(_ context.Context, c *remoting.Call) error {
			needs, err := c.Needs()
			if slices.ContainsFunc(needs, func(n protocol.Need) bool { return n.Resource == protocol.ResourceTopic && n.Name == "Closed" }) {
				return protocol.Errorf(protocol.NoPermission, "denied")
			}
			return err
		},
	}, nil)
	for _, topic := range []string{"Open", "Closed"} {
		require.NoError(t, b.topics.Put(protocol.NewTopicConfig(topic, 1, 1, 6)))
	}
	client := dial(t, b, "10911")
	for _, r := range []struct {
		code         int32
		fields, body string // TOPIC stands for the topic
	}{
		{protocol.SendMessage, sendFields("TOPIC", ""), "m"},
		{protocol.SendMessageV2, "a=P b=TOPIC c=TBW102 d=4 e=0 f=0 g=1 h=0", "m"},
		{protocol.PullMessage, pullFields("TOPIC", 0, "sysFlag=4"), ""},
		{protocol.GetMaxOffset, "topic=TOPIC queueId=0", ""},
		{protocol.HeartBeat, "", `{"clientID":"c","consumerDataSet":[{"groupName":"G","subscriptionDataSet":[{"topic":"TOPIC","subString":"*"}]}]}`},
		{protocol.LockBatchMQ, "", `{"clientId":"c","consumerGroup":"G","mqSet":[{"brokerName":"b","queueId":0,"topic":"TOPIC"}]}`},
		{protocol.UpdateAndCreateTopicList, "", `{"topicConfigList":[{"topicName":"TOPIC"}]}`},
	} {
		for topic, want := range map[string]bool{"Open": true, "Closed": false} {
			resp := client.call(r.code, strings.ReplaceAll(r.fields, "TOPIC", topic), strings.ReplaceAll(r.body, "TOPIC", topic))
			require.Equal(t, want, resp.Code != protocol.NoPermission, "%s %s: %d %s", protocol.RequestName(r.code), topic, resp.Code, resp.Remark)
		}
	}
}

// A request still needs a permission if it has no names, no body and no connection.
func TestEmptyRequestsNeedAPermission(t *testing.T) {
	network := new(remotingtest.Network)
	b := startBroker(t, network, Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial,
		Intercept: func(_ context.Context, c *remoting.Call) error {
			if needs, err := c.Needs(); err != nil || len(needs) > 0 {
				return protocol.Errorf(protocol.NoPermission, "%v %v", needs, err)
			}
			return nil
		},
	}, nil)
	for _, code := range b.mux.Codes() {
		if code == protocol.UnregisterClient {
			continue // unregistering a producer needs no permission
		}
		resp, err := b.Handle(t.Context(), nil, remotingtest.Request(code, "", ""))
		require.NoError(t, err)
		require.Equal(t, protocol.NoPermission, resp.Code, "%s: %s", protocol.RequestName(code), resp.Remark)
	}
}
