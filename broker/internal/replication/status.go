// SPDX-License-Identifier: Apache-2.0

// status.go: replication lag, for GET_BROKER_HA_STATUS(907) and as metrics. Java 5.5.0 has no such metrics.

package replication

import (
	"context"
	"net"

	"rocketd/internal/base/metrics"
	"rocketd/protocol"
	"rocketd/remoting"
)

// Metrics lists the metrics that Collect sends.
var Metrics metrics.Table

var (
	slavesConnected = Metrics.Row("rocketd_slaves", "On a master: the number of connected slaves.")
	slaveLag        = Metrics.Row("rocketd_slave_lag_bytes", "On a master: bytes of the commit log that the slave has not acknowledged.", "slave")
	slaveInSync     = Metrics.Row("rocketd_slave_in_sync", "On a master: 1 if the slave lags by at most haMaxGapNotInSync and replicates the metadata, else 0. With automatic failover: 1 if it is in the SyncStateSet.", "slave")
	masterConnected = Metrics.Row("rocketd_replication_connected", "On a slave: 1 while it replicates its master's commit log, else 0.")
	masterAhead     = Metrics.Row("rocketd_replication_lag_bytes", "On a slave: bytes by which it lags behind the master's last known max offset.")
)

// HAStatus handles GET_BROKER_HA_STATUS.
func (m *Manager) HAStatus(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	return nil, c.SetJSONBody(m.Status())
}

// Status returns the state of the HA connections.
func (m *Manager) Status() protocol.HAStatus {
	status := protocol.HAStatus{Master: m.slave == nil, HAConnectionInfo: []protocol.HAConnection{}}
	if m.slave != nil {
		end, s := m.maxOffset(), m.slave.client.State()
		status.HAClientRuntimeInfo = protocol.HAClient{
			MasterAddr: s.Master, TransferredByteInSecond: s.BytesPerSecond, MaxOffset: end, LastReadTimestampMs: s.HeardMs,
			LastWriteTimestampMs: s.HeardMs, MasterFlushOffset: s.MasterEnd, IsActivated: s.Master != "",
		}
		return status
	}
	slaves := m.ha.Slaves()
	end := m.maxOffset() // read after the slaves' offsets, so that no lag is negative
	status.MasterCommitLogMaxOffset, status.SlaveNotAvailable = end, m.lacksSlave()
	for _, r := range slaves {
		conn := protocol.HAConnection{
			Addr: r.Addr, SlaveAckOffset: r.Has, Diff: end - r.Has, InSync: m.isInSync(&r, end),
			TransferredByteInSecond: r.BytesPerSecond, TransferFromWhere: r.Next, Slow: m.slownessOf(r.Who.Broker), Uncounted: !r.Counts,
		}
		if conn.InSync {
			status.InSyncSlaveNums++
		}
		status.HAConnectionInfo = append(status.HAConnectionInfo, conn)
	}
	return status
}

// SlaveError returns why a slave fails to replicate the commit log, or "".
func (m *Manager) SlaveError() string {
	if m.slave == nil {
		return ""
	}
	return m.slave.client.LastError()
}

// Collect sends the metrics in Metrics.
func (m *Manager) Collect(s *metrics.Scrape) {
	if m.slave != nil {
		state := m.slave.client.State()
		s.Send(masterConnected, metrics.OneIf(state.Master != ""))
		s.Send(masterAhead, state.Missing)
		return
	}
	slaves := m.Status().HAConnectionInfo
	s.Send(slavesConnected, int64(len(slaves)))
	for host, conn := range slowestByHost(slaves) {
		s.Send(slaveLag, conn.Diff, host)
		s.Send(slaveInSync, metrics.OneIf(conn.InSync), host)
	}
}

// slowestByHost identifies slaves by host, because the port changes with each connection. Of several slaves on one host it
// returns the one with the largest lag.
func slowestByHost(slaves []protocol.HAConnection) map[string]protocol.HAConnection {
	byHost := map[string]protocol.HAConnection{}
	for _, conn := range slaves {
		host, _, err := net.SplitHostPort(conn.Addr)
		if err != nil {
			host = conn.Addr
		}
		if other, ok := byHost[host]; !ok || conn.Diff > other.Diff {
			byHost[host] = conn
		}
	}
	return byHost
}
