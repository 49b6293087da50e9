// SPDX-License-Identifier: Apache-2.0

// hastatus.go: haStatus shows replication lag; resetMasterFlushOffset sets the master flush offset that a slave
// reports. Java: HAStatusSubCommand, ResetMasterFlushOffsetSubCommand. Codes: 106, 907, 908.

package mqadmin

import (
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func haStatusCommand() *command {
	return &command{
		name: "haStatus", class: "HAStatusSubCommand", text: "Fetch ha runtime status data.", run: haStatus,
		options: []option{
			{short: "c", long: "clusterName", arg: true, text: "which cluster"},
			{short: "b", long: "brokerAddr", arg: true, text: "which broker to fetch"},
			{short: "i", long: "interval", arg: true, text: "the interval(second) of get info"},
		},
	}
}

// replicaStatus is one Broker's replication status.
type replicaStatus struct {
	BrokerAddr string `json:"brokerAddr"`
	protocol.HAStatus
}

func haStatus(s *session, o parsedOptions) error {
	if !o.has("b") && !o.has("c") {
		return s.abortWithHelp(haStatusCommand())
	}
	seconds := int32(3)
	if o.text("i") != "" {
		var err error
		if seconds, err = parseInt32(o.text("i")); err != nil {
			return err
		}
	}
	for {
		brokers, err := []string{o.text("b")}, error(nil)
		if !o.has("b") {
			brokers, err = s.masters(o.text("c"))
		}
		if err != nil {
			return err
		}
		var all []replicaStatus
		for _, addr := range brokers {
			status, err := s.HAStatus(addr)
			if err != nil {
				return err
			}
			s.showReplicas(addr, status)
			all = append(all, replicaStatus{addr, *status})
		}
		if err := s.report(all); err != nil || !o.has("i") || !s.pause(o, seconds) {
			return err
		}
	}
}

func (s *session) showReplicas(addr string, status *protocol.HAStatus) {
	const kib, layout = 1024.0, "2006-01-02 15:04:05,000"
	if !status.Master {
		c := status.HAClientRuntimeInfo
		s.printf("\n#MasterAddr\t%s\n#CommitLogMaxOffset\t%d\n#TransferSpeed(KB/s)\t%.2f\n#LastReadTime\t%s\n#LastWriteTime\t%s\n#MasterFlushOffset\t%d\n",
			c.MasterAddr, c.MaxOffset, float64(c.TransferredByteInSecond)/kib, formatTime(c.LastReadTimestampMs, layout), formatTime(c.LastWriteTimestampMs, layout), c.MasterFlushOffset)
		return
	}
	s.printf("\n#MasterAddr\t%s\n#MasterCommitLogMaxOffset\t%d\n#SlaveNum\t%d\n#InSyncSlaveNum\t%d\n", addr, status.MasterCommitLogMaxOffset, len(status.HAConnectionInfo), status.InSyncSlaveNums)
	s.printf("%-32s  %-16s %16s %16s %16s %16s\n", "#SlaveAddr", "#SlaveAckOffset", "#Diff", "#TransferSpeed(KB/s)", "#Status", "#TransferFromWhere")
	for _, slave := range status.HAConnectionInfo {
		state := "Fall Behind"
		if slave.InSync {
			state = "OK"
		}
		s.printf("%-32s  %-16d %16d %16.2f %16s %16d\n", slave.Addr, slave.SlaveAckOffset, slave.Diff, float64(slave.TransferredByteInSecond)/kib, state, slave.TransferFromWhere)
	}
}

func resetMasterFlushOffsetCommand() *command {
	return &command{
		name: "resetMasterFlushOffset", class: "ResetMasterFlushOffsetSubCommand", text: "Reset master flush offset in slave.", run: resetMasterFlushOffset,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, text: "which broker to reset"},
			{short: "o", long: "offset", arg: true, text: "the offset to reset at"},
		},
	}
}

// flushOffset is the result of resetMasterFlushOffset.
type flushOffset struct {
	BrokerAddr        string `json:"brokerAddr"`
	MasterFlushOffset int64  `json:"masterFlushOffset"`
}

func resetMasterFlushOffset(s *session, o parsedOptions) error {
	offset, err := adminclient.LongNumber(o.text("o"))
	if err != nil {
		return err
	}
	if _, err := s.CallBroker(o.text("b"), adminclient.Request(protocol.ResetMasterFlushOffset, protocol.MasterFlushOffsetHeader{MasterFlushOffset: &offset})); err != nil {
		return err
	}
	s.printf("reset master flush offset to %d success\n", offset)
	return s.report(flushOffset{o.text("b"), offset})
}
