// SPDX-License-Identifier: Apache-2.0

// Package version identifies this build of rocketd. Clients and admin tools see a different version: that of the Apache
// RocketMQ release that rocketd is compatible with (compat.Version).
package version

import "fmt"

// Number is the version of this release, and the first heading of CHANGELOG.md. The packaging scripts read it too.
const Number = "0.4.0"

// oldestPeer is the previous release. A cluster may mix it with this one during an upgrade or a rollback, but none that is older.
const oldestPeer = "0.3.0"

// RejectPeer returns the error for a peer that has shown itself to be too old, where working with it could lose data.
func RejectPeer(peer string) error {
	return fmt.Errorf("%s runs a release of rocketd before %s, which %s does not work with: upgrade it", peer, oldestPeer, Number)
}

// commit is set by the linker (bin/common.sh). It ends in "-dirty" if the sources had uncommitted changes.
var commit string

// Text returns the version and commit, as the programs print them.
func Text() string {
	if commit == "" {
		return Number + ", built without git"
	}
	return Number + ", commit " + commit
}
