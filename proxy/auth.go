// SPDX-License-Identifier: Apache-2.0

// auth.go: authenticates gRPC calls and checks the permissions that needs.go lists. The Broker then authorizes each
// request again, as for any client. Java: AuthenticationPipeline, DefaultAuthenticationContextBuilder.

package proxy

import (
	"context"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // what clients send
	"encoding/hex"
	"errors"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"rocketd/internal/auth"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

func (s *Server) guard() *auth.Guard {
	if s.Guard == nil {
		return nil
	}
	return s.Guard()
}

// authenticate returns the user named in a call's metadata, and an error if the signature of x-mq-date-time is wrong.
func authenticate(guard *auth.Guard, md metadata.MD) (user string, err error) {
	value := func(key string) string {
		if values := md.Get(key); len(values) > 0 {
			return values[len(values)-1] // last value, as in Java: the Go client adds one per send attempt
		}
		return ""
	}
	var signature string
	_, parts, _ := strings.Cut(value("authorization"), " ")
	for part := range strings.SplitSeq(parts, ",") {
		switch key, text, _ := strings.Cut(strings.TrimSpace(part), "="); key {
		case "Credential":
			user, _, _ = strings.Cut(text, "/")
		case "Signature":
			signature = text
		}
	}
	if user != "" && value("x-mq-date-time") == "" {
		return user, protocol.Errorf(protocol.NoPermission, "datetime is null.")
	}
	decoded, _ := hex.DecodeString(signature) // a malformed signature fails the comparison below
	return user, guard.Authenticate(user, func(password string) bool {
		mac := hmac.New(sha1.New, []byte(password))
		_, _ = mac.Write([]byte(value("x-mq-date-time"))) // hash writes never fail
		return hmac.Equal(mac.Sum(nil), decoded)
	})
}

// checkAccess authenticates and authorizes a request, and records the user in the caller of ctx.
func (s *Server) checkAccess(ctx context.Context, req any) error {
	guard := s.guard()
	if guard == nil {
		return nil
	}
	message, _ := req.(proto.Message)
	name, who := string(proto.MessageName(message)), callerOf(ctx)
	md, _ := metadata.FromIncomingContext(ctx)
	claimed, err := authenticate(guard, md)
	who.user, who.whitelisted = "", guard.Unasked.Has(name)
	if err == nil {
		who.user = claimed
	} else if guard.Unsigned.Has(name) {
		who.whitelisted, err = true, nil
	}
	if err == nil && guard.Authorize && !guard.Unasked.Has(name) {
		if needs := needsOf(req); len(needs) > 0 {
			err = guard.CheckPermissionIn(who.scope.namespace, who.user, who.conn.Remote, needs...)
		}
	}
	if err == nil {
		return nil
	}
	who.whitelisted = false
	if err := s.checkUsersLoaded(guard); err != nil {
		if _, isHeartbeat := req.(*v2.HeartbeatRequest); isHeartbeat { // a probe takes any other code for valid credentials
			return reject(v2.Code_UNAUTHORIZED, "%s", statusOf(err).Message)
		}
		return err
	}
	err = guard.Audit.Reject(auth.Attempt{User: claimed, Recognised: who.user != "", From: who.conn.Remote, Request: name}, err)
	if denied, ok := errors.AsType[*protocol.Error](err); ok {
		who.denial = diagnostics.DenialOf(err)
		return reject(v2.Code_UNAUTHORIZED, "%s", denied.Remark)
	}
	return err
}

// brokerContext returns the context that tells the Broker on whose behalf a request is made. A whitelisted call runs as
// the server itself, because the Broker's whitelists do not match gRPC request names.
func (s *Server) brokerContext(ctx context.Context) context.Context {
	if s.guard() == nil {
		return ctx
	}
	if who, ok := ctx.Value(callerKey{}).(*caller); ok && !who.whitelisted {
		return auth.As(ctx, who.user)
	}
	return auth.AsItself(ctx)
}

// asServer returns a context for a request with the Proxy's own permissions. The client must not see the response.
func asServer(ctx context.Context) context.Context { return context.WithValue(ctx, callerKey{}, nil) }

// clientKey identifies a client. It includes the user because anyone can claim a client id, and would otherwise receive
// that client's commands and the messages in them.
type clientKey struct{ id, user, namespaceHeader string }

func (c *client) key() clientKey { return clientKey{c.name, c.user, c.namespaceHeader} }
