// SPDX-License-Identifier: Apache-2.0

// voter.go: the protection of the Raft port of a voting NameServer or a controller.

package namesrv

// ProtectsVoter reports whether the Raft port admits only voters. The internal credentials show that the Brokers have
// ACL, even without namesrvAuthenticationEnabled, which needs them too.
func (s *AccessSettings) ProtectsVoter() bool {
	return s.InnerClientCredentials != "" && !s.AuthenticationDryRun
}
