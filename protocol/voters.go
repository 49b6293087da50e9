// SPDX-License-Identifier: Apache-2.0

// voters.go: the members of a Raft group, which Brokers with electionVoters and controllers serve: GET_VOTERS(9467) and
// UPDATE_VOTERS(9468). Only rocketd has these requests.

package protocol

// UpdateVotersHeader requests one change from the Raft leader. Exactly one field is set.
type UpdateVotersHeader struct {
	Add    string `rmq:"add,omitempty"`    // an entry as in the configuration key that lists the voters
	Remove string `rmq:"remove,omitempty"` // a member's id
}

// Voters is the response body of GET_VOTERS.
type Voters struct {
	Members []VoterState `json:"members"`
}

// VoterState is one member of a Raft group.
type VoterState struct {
	ID      string `json:"id"`
	Addr    string `json:"address"`           // for Raft traffic
	Entry   string `json:"entry"`             // as in UpdateVotersHeader.Add
	Role    string `json:"role"`              // "leader", "voter" or "non-voter"
	Problem string `json:"problem,omitempty"` // why the member cannot vote now
	InSync  *bool  `json:"inSync,omitempty"`  // whether it is in the SyncStateSet; nil unless it is a Broker
}
