// SPDX-License-Identifier: Apache-2.0

// auth.go: HTTP basic authentication for /metrics. It does not use the Broker's users, because plain HTTP exposes the
// password on the network.

package web

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/auth"
)

var errUnauthorized = errors.New("authentication failed: use the name and password from metricsCredentials")

// withBasicAuth requires metricsCredentials for h, if they are configured.
func (s *Server) withBasicAuth(h http.Handler) http.Handler {
	if s.credentials == "" {
		return h
	}
	want := sha256.Sum256([]byte(s.credentials)) // hashing keeps the comparison time from leaking the password length
	audit := auth.NewAudit(s.log, clockwork.NewRealClock(), auth.DryRun{})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, password, _ := r.BasicAuth()
		if got := sha256.Sum256([]byte(name + ":" + password)); subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
			h.ServeHTTP(w, r)
			return
		}
		err := audit.Reject(auth.Attempt{User: name, From: r.RemoteAddr, Request: r.Pattern}, errUnauthorized)
		w.Header().Set("WWW-Authenticate", `Basic realm="metrics", charset="UTF-8"`)
		writeText(w, http.StatusUnauthorized, err.Error())
	})
}
