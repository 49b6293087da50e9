// SPDX-License-Identifier: Apache-2.0

// access.go: authentication of Broker registrations and admin changes. The Java NameServer has no access control.
// Deviation: LEDGER.md, access-nameserver.

package namesrv

import (
	"context"
	"errors"

	"rocketd/internal/auth"
	"rocketd/protocol"
	"rocketd/remoting"
)

// AccessSettings configure authentication on a NameServer.
type AccessSettings struct {
	// Requires Broker registrations and admin changes to be signed with `innerClientAuthenticationCredentials` or
	// `initAuthenticationUser`. Read requests stay open to everyone.
	AuthenticationEnabled bool `conf:"namesrvAuthenticationEnabled,static"`
	// Dry run: requests that fail authentication are only recorded in the audit log, not rejected.
	AuthenticationDryRun bool `conf:"authenticationDryRun,static"`
	// The Brokers' internal credentials, with the same value as on the Brokers. With `namesrvAuthenticationEnabled`,
	// the NameServer also signs its notifications to Brokers with them.
	InnerClientCredentials string `conf:"innerClientAuthenticationCredentials,static"`
	// Second credentials that are accepted while the internal credentials are rotated
	// ([acl.md](acl.md#rotate-the-internal-credentials)).
	InnerAlternateCredentials string `conf:"innerClientAuthenticationAlternateCredentials,static"`
	// The administrator's account, with the same value as on the Brokers.
	InitAuthenticationUser string `conf:"initAuthenticationUser,static"`
}

func (s *AccessSettings) validateAccess() error {
	if _, err := auth.AlternateKeys(s.InnerAlternateCredentials); err != nil || !s.AuthenticationEnabled {
		return err
	}
	_, err := auth.FirstUsers(s.InitAuthenticationUser, s.InnerClientCredentials)
	if err == nil && s.signer() == nil {
		err = errors.New("namesrvAuthenticationEnabled=true needs the innerClientAuthenticationCredentials of the Brokers: otherwise no Broker could register")
	}
	return err
}

// signer returns the signer for notifications to Brokers. It is nil without authentication, because anyone could then
// register, receive a signed notification and replay it to a Broker.
func (s *AccessSettings) signer() remoting.Signer {
	if !s.AuthenticationEnabled {
		return nil
	}
	keys, _ := auth.InnerKeys(s.InnerClientCredentials) // validateAccess reports the error
	return keys.Signer()
}

// check returns the interceptor that rejects unauthenticated changes, or nil if authentication is off.
func (s *AccessSettings) check(audit *auth.Audit) auth.Check {
	if !s.AuthenticationEnabled {
		return nil
	}
	users, _ := auth.FirstUsers(s.InitAuthenticationUser, s.InnerClientCredentials) // validateAccess reports the error
	guard := &auth.Guard{Accounts: auth.Copy{Users: users}.Accounts()}
	// These cannot fail: validateAccess has already parsed both credentials.
	inner, _ := auth.InnerKeys(s.InnerClientCredentials)
	alternate, _ := auth.AlternateKeys(s.InnerAlternateCredentials)
	guard.AcceptRotating(inner, alternate)
	return audit.Watch(func(ctx context.Context, c *remoting.Call) error {
		if !changes(c.Request().Code) {
			return nil
		}
		return guard.Check(ctx, c)
	})
}

// changes reports whether a request modifies state. QUERY_DATA_VERSION does, because it also counts as a heartbeat.
func changes(code int32) bool {
	switch code {
	case protocol.RegisterBroker, protocol.UnregisterBroker, protocol.BrokerHeartbeat, protocol.QueryDataVersion:
		return true
	}
	return auth.Administers(code)
}
