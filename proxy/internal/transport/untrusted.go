// SPDX-License-Identifier: Apache-2.0

// untrusted.go: rejects the calls of a client outside the trusted networks before their requests are read.

package transport

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// admitCall runs when the headers of a call arrive. Health checks pass, because a cloud's load balancers send them
// from public addresses.
func (t *Transport) admitCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	if conn := ConnOf(ctx); conn.untrusted != nil && call.FullMethodName != grpc_health_v1.Health_Check_FullMethodName {
		conn.recordUntrusted.Do(func() {
			t.cfg.Rejections.Record(diagnostics.Connection(conn.nc.LocalAddr(), conn.Remote, diagnostics.CauseUntrusted, remoting.UntrustedReason, nil))
		})
		return nil, status.Error(codes.PermissionDenied, conn.untrusted.Error())
	}
	if t.cfg.OnCall == nil {
		return ctx, nil
	}
	return t.cfg.OnCall(ctx, call)
}

// skipRequest stands in for reading the health check of an untrusted client, whose request could be large. The empty
// request asks about the whole server.
func skipRequest(any) error { return nil }
