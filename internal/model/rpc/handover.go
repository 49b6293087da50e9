// SPDX-License-Identifier: Apache-2.0

// handover.go: the fields by which a controller and the Brokers prepare a planned election.

package rpc

import (
	"time"

	"rocketd/protocol"
)

// ExtHandover has a master's epoch in CONTROLLER_ELECT_MASTER. From a controller, it makes that master prepare the handover.
// From a master, it says that none is needed.
const ExtHandover = "handoverEpoch"

// ExtCandidate marks a CONTROLLER_ELECT_MASTER that only asks a Broker whether it could take over.
const ExtCandidate = "candidateCheck"

// CandidateTimeout is how long an election waits for the response to CandidateCheck.
const CandidateTimeout = 500 * time.Millisecond

// CandidateCheck returns that request. A Broker that is stopping rejects it with CONTROLLER_ELECT_MASTER_FAILED. Any other
// response shows that the Broker runs: Java rejects the request with another code.
func CandidateCheck(h protocol.ElectMasterHeader) *protocol.Command {
	req := protocol.NewRequest(protocol.ControllerElectMaster, &h)
	req.SetField(ExtCandidate, "true")
	return req
}
