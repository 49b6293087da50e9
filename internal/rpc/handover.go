// SPDX-License-Identifier: Apache-2.0

// handover.go: the field by which a controller and a master prepare a planned election.

package rpc

// ExtHandover has a master's epoch in CONTROLLER_ELECT_MASTER. From a controller, it makes that master prepare the handover.
// From a master, it says that none is needed.
const ExtHandover = "handoverEpoch"
