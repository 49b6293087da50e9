// SPDX-License-Identifier: Apache-2.0

// brokerstatus.go: brokerStatus. Java: BrokerStatusSubCommand. Codes: 28, 106.

package mqadmin

import (
	"maps"
	"slices"

	"rocketd/tools/adminclient"
)

func brokerStatusCommand() *command {
	return &command{
		name: "brokerStatus", class: "BrokerStatusSubCommand", text: "Fetch broker runtime status data.", run: brokerStatus,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "Broker address"},
			{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: "which cluster"},
		},
	}
}

// runtimeStatus is a Broker's runtime information, or the error from fetching it.
type runtimeStatus struct {
	BrokerAddr string            `json:"brokerAddr"`
	Error      string            `json:"error,omitempty"`
	Status     map[string]string `json:"status"`
}

func brokerStatus(s *session, o parsedOptions) error {
	if o.has("b") {
		info, err := s.RuntimeInfo(o.text("b"))
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(info)) {
			s.printf("%-32s: %s\n", key, info[key])
		}
		return s.report([]runtimeStatus{{BrokerAddr: o.text("b"), Status: info}})
	}
	brokers, err := s.members(o.text("c"))
	if err != nil {
		return err
	}
	var all []runtimeStatus
	for _, addr := range brokers {
		status := runtimeStatus{BrokerAddr: addr}
		info, err := s.RuntimeInfo(addr)
		if err != nil {
			s.fail(err)
			status.Error = adminclient.ReasonOf(err)
		}
		status.Status = info
		for _, key := range slices.Sorted(maps.Keys(info)) {
			s.printf("%-24s %-32s: %s\n", addr, key, info[key])
		}
		all = append(all, status)
	}
	return s.report(all)
}
