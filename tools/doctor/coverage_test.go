// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/i18n"
)

func (p *fixture) unchecked() (lines []string) {
	for _, line := range p.last.Unchecked {
		lines = append(lines, i18n.English.Text(line))
	}
	return lines
}

func TestRejectedQueriesAreNotReportedAsChecked(t *testing.T) {
	p := newFixture()
	p.group.Clients, p.group.End, p.group.Oldest = nil, 5, time.Hour
	p.master.Groups["%DLQ%billing"] = &admintest.Group{}
	denied := &protocol.Command{Code: protocol.NoPermission}
	p.responses = map[int32]*protocol.Command{
		protocol.GetConsumerConnectionList: denied, protocol.GetAllSubscriptionGroupConfig: denied, protocol.GetTopicStatsInfo: denied, protocol.GetMaxOffset: denied,
	}
	p.diagnose(0)
	require.Empty(t, p.diagnose(time.Second))
	require.True(t, p.last.Incomplete, "billing has no consumer, which the doctor cannot see")
	require.Subset(t, p.unchecked(), []string{
		"Consumers that could not be listed, in these groups: billing, %DLQ%billing", "Dead letters that could not be read: billing",
		"Group settings that could not be read: a", "Transactions that could not be read: a",
	})
}

func TestAFullTableOfMissingTopicsIsReported(t *testing.T) {
	p := newFixture()
	p.responses = map[int32]*protocol.Command{protocol.GetBrokerClusterInfo: {Body: []byte(`{"rocketdDiagnostics":{"noRoute":[{"topic":"","count":1}]}}`)}}
	p.diagnose(0)
	require.Contains(t, p.unchecked(), "Some missing topics: clients request more of them than a NameServer records")
}
