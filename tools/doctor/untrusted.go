// SPDX-License-Identifier: Apache-2.0

// untrusted.go: the finding about clients outside trustedNetworks. One connection raises it, because Java's client
// reports a NameServer's rejection only as a missing topic route, and often exits.

package doctor

import "rocketd/tools/i18n"

const untrustedKind = "untrusted-network"

func explainUntrusted() (cause, remedy i18n.Phrase) {
	return i18n.T("the client is outside the trusted networks"),
		i18n.T("If the client is yours, add its address to trustedNetworks on every server, or enable authentication. Otherwise close the port in the firewall.")
}
