// SPDX-License-Identifier: Apache-2.0

package tidy

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every request that changes state must be in the audit log's table. A NameServer with ACL requires a signature for
// those.
func TestAdministrationIsAudited(t *testing.T) {
	changing := regexp.MustCompile(`remoting\.Handle\(m, protocol\.(\w+),.*(Replicated\(|\(protocol\.(Create|Update|Delete)\))`)
	betweenServers := strings.Fields("RegisterBroker UnregisterBroker BrokerHeartbeat NotifyMinBrokerIDChange ExchangeBrokerHAInfo " +
		"NotifyBrokerRoleChanged ControllerApplyBrokerID ControllerRegisterBroker ControllerAlterSyncStateSet ReportRejections SyncPlacement")
	var rows [][]string
	var audited string
	for _, f := range sources(t) {
		if f.path == "internal/auth/changes.go" {
			audited = f.text
		} else if strings.HasSuffix(f.path, "/requests.go") {
			rows = append(rows, changing.FindAllStringSubmatch(f.text, -1)...)
		}
	}
	require.Greater(t, len(rows), 30)
	for _, row := range rows {
		require.True(t, strings.Contains(audited, "protocol."+row[1]+":") || slices.Contains(betweenServers, row[1]), "internal/auth/changes.go lacks %s", row[1])
	}
}
