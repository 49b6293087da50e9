// SPDX-License-Identifier: Apache-2.0

// forgetslave.go: the command forgetSlave, which lets a SYNC_MASTER acknowledge sends alone after its slave was removed. Only
// rocketd has it. Code: 9465.

package mqadmin

import (
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func forgetSlaveCommand() *command {
	return &command{
		name: "forgetSlave", class: "ForgetSlaveSubCommand", run: forgetSlave, strict: true,
		text:    "Let a SYNC_MASTER whose slave was removed acknowledge sends alone.",
		options: []option{{short: "b", long: "brokerAddr", arg: true, required: true, text: "The master's address"}},
	}
}

// forgottenSlave is the result of forgetSlave.
type forgottenSlave struct {
	BrokerAddr string `json:"brokerAddr"`
	Warning    string `json:"warning,omitempty"`
}

func forgetSlave(s *session, o parsedOptions) error {
	resp, err := s.CallBroker(o.text("b"), adminclient.Request(protocol.ForgetSlave, protocol.Empty{}))
	if err != nil {
		return err
	}
	if resp.Remark != "" {
		s.printf("%s has forgotten its slave, but %s.\n", o.text("b"), resp.Remark)
	} else {
		s.printf("%s has forgotten its slave, and acknowledges sends alone until another one is in sync.\n", o.text("b"))
	}
	return s.report(forgottenSlave{o.text("b"), resp.Remark})
}
