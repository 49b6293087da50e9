// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// mqadmin consumerStatus -s shows a client's threads, and queryMsgById -i makes it consume a message.
func TestAdminRequestsAreForwardedToClients(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	for id, endpoint := range map[string]string{"at-broker": serveLocal(t, srv), "at-proxy": serveCluster(t, srv)} {
		r := dial(t, endpoint, id)
		r.send("orders", "a book")
		stream := r.sendSettings(r.ctx(), "orders", "billing")
		go func() {
			for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
				resp := &v2.TelemetryCommand{Status: &v2.Status{Code: v2.Code_OK}, Command: &v2.TelemetryCommand_ThreadStackTrace{
					ThreadStackTrace: &v2.ThreadStackTrace{Nonce: cmd.GetPrintThreadStackTraceCommand().GetNonce(), ThreadStackTrace: &id}}}
				if verify := cmd.GetVerifyMessageCommand(); string(verify.GetMessage().GetBody()) == "a book" {
					resp.Command = &v2.TelemetryCommand_VerifyMessageResult{VerifyMessageResult: &v2.VerifyMessageResult{Nonce: verify.Nonce}}
				}
				_ = stream.Send(resp) // a failed send fails the assertions below
			}
		}()
		info := *adminQuery[map[string]any](t, srv, protocol.NewRequest(protocol.GetConsumerRunningInfo,
			&protocol.ConsumerRunningInfoHeader{ConsumerGroup: "billing", ClientID: id, JstackEnable: true}))
		require.Equal(t, id, info["jstack"])
		const firstMsgID = "7F00000100002A9F0000000000000000"
		result := *adminQuery[map[string]any](t, srv, protocol.NewRequest(protocol.ConsumeMessageDirectly,
			&protocol.ConsumeDirectlyHeader{ConsumerGroup: "billing", ClientID: id, Topic: "orders", MsgID: firstMsgID}))
		require.Equal(t, "CR_SUCCESS", result["consumeResult"], id)
	}
}
