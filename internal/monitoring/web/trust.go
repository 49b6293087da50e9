// SPDX-License-Identifier: Apache-2.0

// trust.go: applies trustedNetworks to the HTTP port.

package web

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// UseTrust replaces the default trusted networks. Call it before Run.
func (s *Server) UseTrust(trust *remoting.Trust) { s.trust = trust }

type trustKey struct{}

// withTrust attaches the connection's verdict to ctx. It is computed by the first request, outside the accept loop.
func (s *Server) withTrust(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, trustKey{}, sync.OnceValue(func() error { return s.trust.Check(nc.RemoteAddr().String(), false) }))
}

// rejectUntrusted serves clients outside the trusted networks only health checks and what authenticates them.
func (s *Server) rejectUntrusted(next http.Handler) http.Handler {
	rejections := diagnostics.NewRecorder(clockwork.NewRealClock(), s.log)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := r.Context().Value(trustKey{}).(func() error)()
		if err == nil || !s.trust.Restricts(s.authenticates(r)) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Connection", "close")
		if isHealthCheck(r) {
			next.ServeHTTP(w, r)
			return
		}
		rejections.Record(diagnostics.Connection(s.listener.Addr(), r.RemoteAddr, diagnostics.CauseUntrusted, remoting.UntrustedReason, nil))
		writeText(w, http.StatusForbidden, err.Error())
	})
}

// authenticates reports whether r has a verified client certificate, or its handler requires credentials.
func (s *Server) authenticates(r *http.Request) bool {
	switch {
	case r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && s.hasClientCAs():
		return true
	case r.URL.Path == "/metrics":
		return s.credentials != ""
	}
	// Other hosts must log in to the console. Its path without the slash is a redirect.
	return s.mounted[ConsolePath] != nil && (strings.HasPrefix(r.URL.Path, ConsolePath) || r.URL.Path+"/" == ConsolePath || r.URL.Path == "/")
}

// hasClientCAs is false if certificates are verified against the system's CAs, from which anyone can get one.
func (s *Server) hasClientCAs() bool {
	config, err := s.tls.Config()
	return err == nil && config.ClientCAs != nil
}

func isHealthCheck(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }
