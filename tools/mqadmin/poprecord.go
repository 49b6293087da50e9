// SPDX-License-Identifier: Apache-2.0

// poprecord.go: exportPopRecord makes a Java Broker move its POP state from RocksDB into the commit log, so that a
// Broker without RocksDB can take over. Java: ExportPopRecordCommand. Codes: 26, 106, 200056.
// Deviation: any -d means a dry run. In Java only `-d false` does, and `-d true` makes changes.

package mqadmin

import (
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// exportPopsTimeout is long because the Broker responds only after it has written all records.
const exportPopsTimeout = 30 * time.Second

func exportPopRecordCommand() *command {
	return &command{
		name: "exportPopRecord", class: "ExportPopRecordCommand", text: "Export pop consumer record", run: exportPopRecord,
		options: []option{
			{short: "c", long: "clusterName", arg: true, text: "choose one cluster to export"},
			{short: "b", long: "brokerAddr", arg: true, text: "choose one broker to export"},
			{short: "d", long: "dryRun", arg: true, text: "no actual changes will be made"},
		},
	}
}

// exportedPops is one Broker's result of exportPopRecord.
type exportedPops struct {
	BrokerName string `json:"brokerName"`
	BrokerAddr string `json:"brokerAddr"`
	DryRun     bool   `json:"dryRun"`
	Error      string `json:"error,omitempty"`
}

func exportPopRecord(s *session, o parsedOptions) error {
	found, err := s.exporters(o)
	if err != nil {
		return err
	}
	s.Timeout = exportPopsTimeout
	for i := range found {
		b := &found[i]
		b.DryRun = o.has("d")
		if err := s.exportPopsOf(b); err != nil {
			b.Error, s.failed = adminclient.ReasonOf(err), true
			s.printf("Export broker records error, brokerName=%s, brokerAddr=%s, dryRun=%t\n%v", b.BrokerName, b.BrokerAddr, b.DryRun, err)
			continue
		}
		s.printf("Export broker records, brokerName=%s, brokerAddr=%s, dryRun=%t\n", b.BrokerName, b.BrokerAddr, b.DryRun)
	}
	return s.report(found)
}

func (s *session) exportPopsOf(b *exportedPops) error {
	if b.DryRun {
		return nil
	}
	_, err := s.callUnnamed(b.BrokerAddr, adminclient.Request(protocol.PopRollback, protocol.Empty{}))
	return err
}

// exporters returns the Broker of -b, or all Brokers of -c.
func (s *session) exporters(o parsedOptions) (found []exportedPops, err error) {
	if o.has("b") {
		addr := strings.TrimSpace(o.text("b"))
		resp, err := s.CallBroker(addr, adminclient.Request(protocol.GetBrokerConfig, protocol.Empty{}))
		if err != nil {
			return nil, err
		}
		settings, err := compat.ParseProperties(resp.Body)
		if err != nil {
			return nil, adminclient.JavaError("IllegalArgumentException", "the configuration of %s cannot be read: %v", addr, err)
		}
		name := "null"
		if i := slices.IndexFunc(settings, func(p compat.Property) bool { return p.Key == "brokerName" }); i >= 0 {
			name = settings[i].Value
		}
		return []exportedPops{{BrokerName: name, BrokerAddr: addr}}, nil
	}
	if !o.has("c") {
		return nil, s.abortWithHelp(exportPopRecordCommand())
	}
	info, err := s.Clusters()
	if err != nil {
		return nil, err
	}
	names, known := info.ClusterAddrTable[strings.TrimSpace(o.text("c"))]
	if !known {
		return nil, s.abort(unknownCluster)
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		addrs := info.BrokerAddrTable[name].BrokerAddrs
		for _, id := range slices.Sorted(maps.Keys(addrs)) {
			found = append(found, exportedPops{BrokerName: name, BrokerAddr: addrs[id]})
		}
	}
	return found, nil
}
