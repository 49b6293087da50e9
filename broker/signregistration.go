// SPDX-License-Identifier: Apache-2.0

// signregistration.go: signs the requests to the NameServers of a Broker that has no internal credentials.

package broker

import (
	"context"
	"slices"

	"rocketd/broker/internal/registrar"
	"rocketd/protocol"
	"rocketd/remoting"
)

// signingClient signs each request before its Client sends it.
type signingClient struct {
	registrar.Client
	keys remoting.Credentials
}

// signedWith returns client, which also signs its requests unless keys are empty.
func signedWith(keys remoting.Credentials, client registrar.Client) registrar.Client {
	if keys.AccessKey == "" {
		return client
	}
	return signingClient{client, keys}
}

func (c signingClient) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	return c.Client.Call(ctx, addr, c.sign(req))
}

func (c signingClient) Oneway(ctx context.Context, addr string, req *protocol.Command) error {
	return c.Client.Oneway(ctx, addr, c.sign(req))
}

func (c signingClient) sign(req *protocol.Command) *protocol.Command {
	signed := *req
	signed.Fields = slices.Clone(req.Fields)
	c.keys.Sign(&signed)
	return &signed
}
