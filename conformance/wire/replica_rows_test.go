// SPDX-License-Identifier: Apache-2.0

// replica_rows_test.go: rows for requests between a master and its slaves, and from NameServers to them.

package wire

import "rocketd/protocol"

var replicaRows = []*family{
	{code: protocol.GetAllConsumerOffset, to: toBroker, own: `offsetTable$`, varies: `counter|timestamp|stateVersion`, hidden: `pullOffsetTable|groupTopicMap|poppedFrom|popsBefore|resets|movedFrom`},
	{code: protocol.GetAllDelayOffset, to: toBroker, hidden: `offsetTable\.`, varies: `counter|timestamp|stateVersion`},
	{code: protocol.GetTimerCheckPoint, to: toBroker, varies: `^body`},
	{code: protocol.GetTimerMetrics, to: toBroker, hidden: `timingCount\.`, varies: `counter|timestamp|stateVersion`},
	{code: protocol.GetAllMessageRequestMode, to: toBroker, own: `messageRequestModeMap$`},
	{code: protocol.GetBrokerHAStatus, to: toBroker, varies: `masterCommitLogMaxOffset`},
	{code: protocol.NotifyMinBrokerIDChange, to: toBroker, params: []param{
		int64s("minBrokerId", "1"), text("brokerName", "{broker}"), text("minBrokerAddr", "192.0.2.1:10911"), text("offlineBrokerAddr", "192.0.2.2:10911"),
	}},
	{code: protocol.ExchangeBrokerHAInfo, to: toBroker, varies: `masterFlushOffset`, rows: []row{
		{name: "from a master", set: []string{"masterHaAddress", "192.0.2.1:10912", "masterFlushOffset", "0", "masterAddress", "192.0.2.1:10911"}},
	}},
	// These Brokers have no automatic failover; conformance/mqadmin tests these codes on Brokers that do.
	{code: protocol.ControllerElectMaster, to: toBroker},
	{code: protocol.ControllerGetMetadataInfo, to: toBroker},
	{code: protocol.ControllerGetSyncStateData, to: toBroker, body: `["{broker}"]`},
	{code: protocol.GetBrokerEpochCache, to: toBroker},
	{code: protocol.NotifyBrokerRoleChanged, to: toBroker},
	{code: protocol.ResetMasterFlushOffset, to: toBroker, params: []param{int64s("masterFlushOffset", "7")}},
}
