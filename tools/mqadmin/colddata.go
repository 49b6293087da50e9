// SPDX-License-Identifier: Apache-2.0

// colddata.go: cold-data flow control and the commit log's readahead. Java: GetColdDataFlowCtrInfoSubCommand,
// UpdateColdDataFlowCtrGroupConfigSubCommand, RemoveColdDataFlowCtrGroupConfigSubCommand, CommitLogSetReadAheadSubCommand.
// Codes: 106, 2001, 2002, 2003, 2004.

package mqadmin

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// onBrokerOrCluster adds the options -b and -c to a command, and requires one of them.
func onBrokerOrCluster(verb string, c *command) *command {
	c.options = append([]option{
		{short: "b", long: "brokerAddr", arg: true, text: verb + " which broker"},
		{short: "c", long: "clusterName", arg: true, text: verb + " which cluster"},
	}, c.options...)
	run := c.run
	c.run = func(s *session, o parsedOptions) error {
		if !o.has("b") && !o.has("c") {
			return s.abortWithHelp(c)
		}
		return run(s, o)
	}
	return c
}

func updateColdThresholdCommand() *command {
	return onBrokerOrCluster("update", &command{
		name: "updateColdDataFlowCtrGroupConfig", class: "UpdateColdDataFlowCtrGroupConfigSubCommand", text: "Add or update cold data flow ctr group config.",
		options: []option{
			{short: "g", long: "consumerGroup", arg: true, required: true, text: "specific consumerGroup"},
			{short: "v", long: "threshold", arg: true, required: true, text: "cold read threshold value"},
		},
		run: func(s *session, o parsedOptions) error {
			body := compat.AppendProperty(nil, o.text("g"), o.text("v"))
			return s.changeColdThreshold(o, protocol.UpdateColdDataFlowCtrConfig, body, "updateColdDataFlowCtrGroupConfig")
		},
	})
}

func removeColdThresholdCommand() *command {
	return onBrokerOrCluster("update", &command{
		name: "removeColdDataFlowCtrGroupConfig", class: "RemoveColdDataFlowCtrGroupConfigSubCommand", text: "Remove consumer from cold ctr config.",
		options: []option{{short: "g", long: "consumerGroup", arg: true, required: true, text: "the consumer group will remove from the config"}},
		run: func(s *session, o parsedOptions) error {
			return s.changeColdThreshold(o, protocol.RemoveColdDataFlowCtrConfig, []byte(o.text("g")), "remove broker cold read threshold")
		},
	})
}

func (s *session) changeColdThreshold(o parsedOptions, code int32, body []byte, action string) (err error) {
	brokers := []string{o.text("b")}
	if !o.has("b") {
		if brokers, err = s.mastersForChange(o.text("c")); err != nil {
			return err
		}
	}
	var done changedBrokers
	for _, addr := range brokers {
		req := adminclient.Request(code, protocol.Empty{})
		req.Body = body
		switch _, err := s.CallBroker(addr, req); {
		case err == nil:
			s.printf("%s success, %s\n", action, addr)
			done.Brokers = append(done.Brokers, addr)
		case o.has("b"):
			return err
		default:
			s.fail(err)
		}
	}
	return s.report(done)
}

// eachWithHeading calls visit for the Broker of -b, or for all masters and slaves of -c, after printing its heading.
// With -c it continues after a Broker that fails.
func (s *session) eachWithHeading(o parsedOptions, visit func(addr string) error) error {
	if o.has("b") {
		s.printf(" ============%s============\n", o.text("b"))
		return visit(o.text("b"))
	}
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	names, known := info.ClusterAddrTable[o.text("c")]
	if !known {
		return s.abort(unknownCluster)
	}
	s.warnDownGroups(info, o.text("c"))
	for _, name := range slices.Sorted(slices.Values(names)) {
		addrs := info.BrokerAddrTable[name].BrokerAddrs
		for _, id := range slices.Sorted(maps.Keys(addrs)) {
			if id == adminclient.MasterID {
				s.printf(" ============Master: %s============\n", addrs[id])
			} else {
				s.printf(" ============My Master: %s=====Slave: %s============\n", cmp.Or(addrs[adminclient.MasterID], "NO_MASTER"), addrs[id])
			}
			if err := visit(addrs[id]); err != nil {
				s.fail(err)
			}
		}
	}
	return nil
}

// coldDataInfo is one Broker's state of cold-data flow control.
type coldDataInfo struct {
	Addr           string               `json:"addr,omitempty"`
	Groups         map[string]coldReads `json:"runtimeTable"`
	Thresholds     map[string]int64     `json:"configTable"`
	GroupThreshold int64                `json:"cgColdReadThreshold"`
	TotalThreshold int64                `json:"globalColdReadThreshold"`
	TotalBytes     int64                `json:"globalAcc"`
}

// coldReads has its times in milliseconds in a response, and as text in the output.
type coldReads struct {
	Bytes      int64  `json:"coldAcc"`
	LastReadMs int64  `json:"lastColdReadTimeMills,omitempty"`
	CreatedMs  int64  `json:"createTimeMills,omitempty"`
	LastRead   string `json:"lastColdReadTimeFormat"`
	Created    string `json:"createTimeFormat"`
}

func coldDataInfoCommand() *command {
	return onBrokerOrCluster("get from", &command{
		name: "getColdDataFlowCtrInfo", class: "GetColdDataFlowCtrInfoSubCommand", text: "Get cold data flow ctr info.", run: getColdDataInfo,
	})
}

func getColdDataInfo(s *session, o parsedOptions) error {
	var all []coldDataInfo
	err := s.eachWithHeading(o, func(addr string) error {
		resp, err := s.CallBroker(addr, adminclient.Request(protocol.GetColdDataFlowCtrInfo, protocol.Empty{}))
		if err != nil {
			return err
		}
		var info coldDataInfo
		if err := fastjson.Unmarshal(resp.Body, &info); err != nil {
			return err
		}
		for name, g := range info.Groups {
			info.Groups[name] = coldReads{Bytes: g.Bytes, LastRead: formatTime(g.LastReadMs, time.DateTime), Created: formatTime(g.CreatedMs, time.DateTime)}
		}
		s.printf("{\n")
		printColdTable(s, "runtimeTable", info.Groups)
		printColdTable(s, "configTable", info.Thresholds)
		s.printf("\t\"cgColdReadThreshold\":%d,\n\t\"globalColdReadThreshold\":%d,\n", info.GroupThreshold, info.TotalThreshold)
		s.printf("\t\"globalAcc\":%d\n}\n", info.TotalBytes)
		info.Addr = addr
		all = append(all, info)
		return nil
	})
	if err != nil {
		return err
	}
	return s.report(all)
}

// printColdTable prints a table as the member of a JSON object.
func printColdTable[V coldReads | int64](s *session, name string, table map[string]V) {
	text, _ := fastjson.MarshalPretty(table) // cannot fail for these types
	for line := range strings.SplitSeq(`"`+name+`":`+string(text)+",", "\n") {
		s.printf("\t%s\n", line)
	}
}

func setReadAheadModeCommand() *command {
	return onBrokerOrCluster("set", &command{
		name: "setCommitLogReadAheadMode", class: "CommitLogSetReadAheadSubCommand", text: "Set read ahead mode for all commitlog files.", run: setReadAheadMode,
		options: []option{
			{short: "m", long: "commitLogReadAheadMode", arg: true, required: true, text: "set the CommitLog read ahead mode; 0 is default, 1 random read"},
		},
	})
}

func setReadAheadMode(s *session, o parsedOptions) error {
	mode := o.text("m")
	if mode != "0" && mode != "1" {
		return s.abort("set the read mode error; 0 is default, 1 random read\n")
	}
	var done changedBrokers
	err := s.eachWithHeading(o, func(addr string) error {
		req := adminclient.Request(protocol.SetCommitLogReadMode, protocol.Empty{})
		req.SetField("READ_AHEAD_MODE", mode)
		resp, err := s.CallBroker(addr, req)
		if err == nil {
			s.printf("commitLog set readAhead mode rstStr%s\n", resp.Remark)
			done.Brokers = append(done.Brokers, addr)
		}
		return err
	})
	if err != nil {
		return err
	}
	return s.report(done)
}
