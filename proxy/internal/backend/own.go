// SPDX-License-Identifier: Apache-2.0

// own.go: writes that the Proxy makes for itself, such as message traces. They use no client's permissions or rate limits.

package backend

import (
	"context"

	"rocketd/internal/auth"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// OtherMasters returns the master of each Broker name as last known, or "", except for the Broker in this process. It sends no query.
func (cl *Cluster) OtherMasters() map[string]string {
	masters := map[string]string{}
	for name, data := range cl.known.all() {
		if cl.local == nil || name != cl.local.Name() {
			masters[name] = data.BrokerAddrs[0]
		}
	}
	return masters
}

// Send sends a request to the master of a Broker name once, with the Proxy's own credentials.
func (cl *Cluster) Send(ctx context.Context, broker string, req *protocol.Command) error {
	if cl.local != nil && cl.local.Name() == broker && cl.local.IsMaster() {
		_, err := rpc.Check(cl.local.Handle(auth.AsItself(ctx), nil, req))
		return err
	}
	addr, err := cl.addrOf(ctx, broker)
	if err == nil {
		_, err = cl.Call(ctx, addr, req)
	}
	return err
}
