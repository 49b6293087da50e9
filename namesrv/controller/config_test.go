// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidMembersAreRejected(t *testing.T) {
	for peers, problem := range map[string]string{
		"":                         "controllerDLegerPeers is not set",
		"n0-a:1;n1-b:1":            "lists 2 members",
		"n0:9878":                  "is not ID-HOST:PORT",
		"n0-a:99999":               "is not ID-HOST:PORT",
		"n1-a:1":                   "controllerDLegerSelfId=n0",
		"n0-a:1;n0-b:1;n2-c:1":     "the same id or address",
		"n0-pod-0.svc-name:9878; ": "",
	} {
		cfg := DefaultConfig()
		cfg.DLedgerPeers, cfg.DLedgerSelfID = peers, "n0"
		if problem == "" {
			require.NoError(t, cfg.Validate())
		} else {
			require.ErrorContains(t, cfg.Validate(), problem, peers)
		}
	}
}
