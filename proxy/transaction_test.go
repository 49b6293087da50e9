// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// The producer behaves as the Go client does: it reopens its stream long after a restart, and sets no source.
func TestATransactionOutlastsAMissingStreamAndAnEarlyRollback(t *testing.T) {
	serveRemote := func(t *testing.T, srv *rmqtest.Server) string {
		cfg := proxy.DefaultConfig()
		cfg.EnableTopicMessageTypeCheck = false
		return serveWith(t, srv, clusterOf(srv), cfg)
	}
	for mode, serve := range map[string]func(*testing.T, *rmqtest.Server) string{"local": serveLocal, "cluster": serveRemote} {
		t.Run(mode, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv := startServers(t, rmqtest.Config("transactionCheckInterval", "1000"), rmqtest.Config("transactionTimeOut", "100"),
					rmqtest.Config("transactionCheckMax", "2"))
				srv.CreateTopic("orders", 1)
				r := dial(t, serve(t, srv), "producer")
				half := oneMessage("orders", "a book")
				half.Messages[0].SystemProperties.MessageType = v2.MessageType_TRANSACTION
				sent, err := r.SendMessage(r.ctx(), half)
				require.NoError(t, err)
				require.Equal(t, v2.Code_OK, sent.Status.Code, sent.Status.Message)
				time.Sleep(10 * time.Second) // virtual time

				stream, err := r.Telemetry(r.ctx())
				require.NoError(t, err)
				check, err := stream.Recv()
				require.NoError(t, err)
				end := func(id string, resolution v2.TransactionResolution) {
					resp, err := r.EndTransaction(r.ctx(), &v2.EndTransactionRequest{Topic: resource("orders"), TransactionId: id, Resolution: resolution})
					require.NoError(t, err)
					require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
				}
				end(check.GetRecoverOrphanedTransactionCommand().GetTransactionId(), v2.TransactionResolution_ROLLBACK)
				require.Empty(t, srv.Messages("orders"))
				for range 2 {
					end(sent.Entries[0].TransactionId, v2.TransactionResolution_COMMIT)
					require.Len(t, srv.Messages("orders"), 1)
				}
			})
		})
	}
}

// slowCommits responds to each commit with a timeout code.
type slowCommits struct {
	proxy.Brokers
	code int32
}

func (b slowCommits) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.EndTransaction {
		return &protocol.Command{Code: b.code}, nil
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

func TestACommitThatIsNotDurableSaysThatItIsStored(t *testing.T) {
	for name, code := range map[string]int32{"disk": protocol.FlushDiskTimeout, "slave": protocol.FlushSlaveTimeout} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv := startServers(t)
				r := dial(t, serveWith(t, srv, slowCommits{localBroker(srv), code}, proxy.DefaultConfig()), "producer")
				resp, err := r.EndTransaction(r.ctx(), &v2.EndTransactionRequest{
					Topic: resource("orders"), TransactionId: "id@broker-a@0@0", Resolution: v2.TransactionResolution_COMMIT,
				})
				require.NoError(t, err)
				require.Equal(t, v2.Code_INTERNAL_SERVER_ERROR, resp.Status.Code)
				require.Contains(t, resp.Status.Message, "the commit or rollback is stored")
			})
		})
	}
}
