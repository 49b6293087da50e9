// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"fmt"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"rocketd/conformance/target"
)

// raw makes individual gRPC calls, without the background activity of an official client.
type raw struct {
	v2.MessagingServiceClient
	t  *testing.T
	id string
}

// dial returns a raw client with a unique client id.
func dial(t *testing.T, c *target.Cluster) *raw {
	conn, err := grpc.NewClient(c.GRPC(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &raw{v2.NewMessagingServiceClient(conn), t, unique(t, "client")}
}

// ctx returns a context with the metadata that official clients send.
func (r *raw) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	r.t.Cleanup(cancel)
	return metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", r.id, "x-mq-language", "GO", "x-mq-client-version", "5.2.0")
}

// warmUp waits until the Proxy responds within a second. Clients time out after three seconds, and a cold JVM on a busy
// machine takes longer.
func warmUp(c *target.Cluster) error {
	conn, err := grpc.NewClient(c.GRPC(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	for deadline := time.Now().Add(target.WaitTimeout); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), target.WaitTimeout)
		ctx = metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", "warm-up", "x-mq-language", "GO")
		began := time.Now()
		_, err = v2.NewMessagingServiceClient(conn).QueryRoute(ctx, &v2.QueryRouteRequest{Topic: &v2.Resource{Name: "TBW102"}, Endpoints: &v2.Endpoints{}})
		cancel()
		if err == nil && time.Since(began) < time.Second {
			return nil
		}
	}
	return fmt.Errorf("the Proxy does not respond in time: %w", err)
}
