// SPDX-License-Identifier: Apache-2.0

// requests.go: the table of all requests that a controller serves, and their authentication. Java:
// ControllerRequestProcessor, which has no access control.

package controller

import (
	"context"
	"errors"

	"rocketd/internal/auth"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/remoting"
)

// maxConcurrentHandlers limits the requests that wait for Raft at the same time.
const maxConcurrentHandlers = 64

func (s *Server) requests(audit *auth.Audit, check auth.Check) *remoting.Mux {
	m := remoting.NewMux(s.log, remoting.WithInterceptor(check), audit.Changes(), remoting.WithRejections(s.rejections))
	// A heartbeat is recorded before the next request of its connection, and never waits for Raft.
	inline := remoting.NewLane("heartbeat", 0, true)
	other := remoting.NewLane("default", int(s.config().RequestQueueCapacity), false).MaxConcurrent(maxConcurrentHandlers)

	// Brokers (brokers.go).
	remoting.Handle(m, protocol.BrokerHeartbeat, inline, measured(s, s.heartbeat), remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.ControllerGetNextBrokerID, other, measured(s, s.nextBrokerID), remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.ControllerApplyBrokerID, other, measured(s, s.applyBrokerID), remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.ControllerRegisterBroker, other, measured(s, s.register), remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.ControllerGetReplicaInfo, other, measured(s, s.replicaInfo), remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.ControllerElectMaster, other, measured(s, s.electMaster), remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.ControllerAlterSyncStateSet, other, measured(s, s.alterSyncStateSet), remoting.NeedsCluster(protocol.Update))

	// Admin tools (admin.go).
	remoting.Handle(m, protocol.ControllerGetMetadataInfo, inline, measured(s, s.metadata), remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.ControllerGetSyncStateData, other, measured(s, s.syncStateData), remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.CleanBrokerData, other, measured(s, s.cleanBrokerData), remoting.NeedsCluster(protocol.Update))
	remoting.Handle(m, protocol.GetControllerConfig, other, measured(s, s.getConfig), remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.UpdateControllerConfig, other, measured(s, s.updateConfig), remoting.NeedsCluster(protocol.Update))

	// Changes of the members (voters.go).
	remoting.Handle(m, protocol.GetVoters, other, s.getVoters, remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m, protocol.UpdateVoters, other, s.updateVoters, remoting.NeedsCluster(protocol.Update))

	// Other members (takeover.go).
	remoting.Handle(m, protocol.GetControllerTakeover, other, s.getTakeover, remoting.NeedsCluster(protocol.Get))
	return m
}

// authenticator returns the interceptor that requires a signature on each request that changes something or comes from
// outside the trusted networks, except from innerLinkPlainAddresses.
func authenticator(cfg *Config, audit *auth.Audit, inner, alternate remoting.Credentials) (auth.Check, error) {
	if inner.SecretKey == "" {
		return nil, errors.New("namesrvAuthenticationEnabled=true needs the innerClientAuthenticationCredentials of the Brokers: otherwise no Broker could register")
	}
	users, err := auth.FirstUsers(cfg.InitAuthenticationUser, cfg.InnerClientCredentials)
	if err != nil {
		return nil, err
	}
	trusted, err := remoting.ParseNetworks("innerLinkPlainAddresses", cfg.InnerLinkPlainAddresses)
	if err != nil {
		return nil, err
	}
	guard := &auth.Guard{Accounts: auth.Copy{Users: users}.Accounts()}
	guard.AcceptRotating(inner, alternate)
	checkSender := audit.Watch(guard.Check)
	checkRead := namesrv.ReadCheck(cfg.Trust, cfg.AdmitsOnlyCertificates(), checkSender)
	return func(ctx context.Context, c *remoting.Call) error {
		switch {
		case trusted.Has(remoting.AddrPort(c.RemoteAddr()).Addr()):
			return nil
		case changes(c.Request().Code):
			return checkSender(ctx, c)
		}
		return checkRead(ctx, c)
	}, nil
}

func changes(code int32) bool {
	switch code {
	case protocol.BrokerHeartbeat, protocol.ControllerApplyBrokerID, protocol.ControllerRegisterBroker, protocol.ControllerAlterSyncStateSet:
		return true
	}
	return auth.Administers(code)
}
