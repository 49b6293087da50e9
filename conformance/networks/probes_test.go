// SPDX-License-Identifier: Apache-2.0

// probes_test.go: one ordinary request for each kind of port.

package networks

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // RocketMQ's signature
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/certs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// silence is how long a probe waits for the first byte on a port that sends no errors. A protected HA port holds an
// unknown slave for 12 s.
const silence = 2 * time.Second

// identity is what a client presents. The zero value is an anonymous client without TLS.
type identity struct {
	account remoting.Credentials
	tls     certs.TLSConfig
}

func (id identity) tlsConfig() *tls.Config {
	if client := id.tls.TLSClient(zerolog.Nop()); client != nil {
		config, _ := client.Config() // without it, the probe uses plaintext and fails
		return config.Clone()
	}
	return nil
}

// A probe returns nil if the port at addr serves its request.
type probe func(ctx context.Context, addr string, id identity) error

func remotingRequest(code int32, fields, body string) probe {
	return func(ctx context.Context, addr string, id identity) error {
		cfg := remoting.DefaultClientConfig()
		cfg.Signer, cfg.TLS = id.account.Signer(), id.tls.TLSClient(zerolog.Nop())
		client := remoting.NewClient(cfg, nil, zerolog.Nop(), nil)
		defer client.Close()
		resp, err := client.Call(ctx, addr, remotingtest.Request(code, fields, body))
		if err == nil && resp.Code != protocol.Success {
			return fmt.Errorf("code %d: %s", resp.Code, resp.Remark)
		}
		return err
	}
}

func overGRPC(call func(context.Context, *grpc.ClientConn) error) probe {
	return func(ctx context.Context, addr string, id identity) error {
		security := insecure.NewCredentials()
		if config := id.tlsConfig(); config != nil {
			security = credentials.NewTLS(config)
		}
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
		if err != nil {
			return err
		}
		defer conn.Close()
		now := time.Now().UTC().Format("20060102T150405Z")
		md := metadata.Pairs("x-mq-client-id", "probe", "x-mq-language", "GOLANG", "x-mq-date-time", now)
		if id.account.AccessKey != "" {
			mac := hmac.New(sha1.New, []byte(id.account.SecretKey))
			mac.Write([]byte(now))
			md.Set("authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", id.account.AccessKey, mac.Sum(nil)))
		}
		return call(metadata.NewOutgoingContext(ctx, md), conn)
	}
}

var grpcRoute = overGRPC(func(ctx context.Context, conn *grpc.ClientConn) error {
	resp, err := v2.NewMessagingServiceClient(conn).QueryRoute(ctx, &v2.QueryRouteRequest{
		Topic:     &v2.Resource{Name: topic},
		Endpoints: &v2.Endpoints{Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{{Host: privateServer, Port: 8081}}},
	})
	if err == nil && resp.GetStatus().GetCode() != v2.Code_OK {
		return errors.New(resp.GetStatus().String())
	}
	return err
})

var grpcHealth = overGRPC(func(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
})

func httpGet(path string) probe {
	return func(ctx context.Context, addr string, id identity) error {
		transport, scheme := &http.Transport{TLSClientConfig: id.tlsConfig(), DisableKeepAlives: true}, "http://"
		if transport.TLSClientConfig != nil {
			scheme = "https://"
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+addr+path, nil)
		if err != nil {
			return err
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s %s: %.200s", resp.Status, resp.Header.Get("Location"), body)
		}
		return err
	}
}

// The first requests of a slave with an empty store, and the status queries of Raft voters.
const (
	offsetReport     = "\x00\x00\x00\x00\x00\x00\x00\x00"
	voterStatus      = "rocketd election 1 status\n"
	controllerStatus = "rocketd controller 1 \"g\" status\n"
)

// peerRequest connects as a slave or voter. service is the first byte on a port that several services share.
func peerRequest(service, request string) probe {
	return func(ctx context.Context, addr string, id identity) error {
		mode := innerlink.Plain
		if id.account.AccessKey != "" || id.tlsConfig() != nil {
			mode = innerlink.TLS
		}
		links, err := innerlink.New(innerlink.InnerConfig{InnerLinkMode: mode}, cmp.Or(id.tls, certs.DefaultTLSConfig()), id.account, zerolog.Nop())
		if err != nil {
			return err
		}
		conn, err := links.Dial(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err == nil {
				_, err = io.WriteString(conn, service)
			}
			return conn, err
		})(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err = io.WriteString(conn, request); err == nil {
			_ = conn.SetReadDeadline(time.Now().Add(silence)) // if this fails, so does the read
			_, err = conn.Read(make([]byte, 1))
		}
		return err
	}
}
