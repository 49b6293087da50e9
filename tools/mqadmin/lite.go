// SPDX-License-Identifier: Apache-2.0

// lite.go: the commands for lite topics. Java: the package tools.command.lite. Codes: 200074 to 200079.

package mqadmin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const liteTimeLayout = "2006-01-02 15:04:05,000"

var (
	parentTopicOption = option{short: "p", long: "parentTopic", arg: true, required: true, text: "Parent topic name"}
	liteGroupOption   = option{short: "g", long: "group", arg: true, required: true, text: "Consumer group"}
)

// liteResult is one Broker's part of the result of a command.
type liteResult[T any] struct {
	BrokerName string `json:"brokerName,omitempty"`
	BrokerAddr string `json:"brokerAddr"`
	Info       *T     `json:"info,omitempty"`
	Error      string `json:"error,omitempty"`
}

// queryLite sends a request to each Broker, and shows each response. A Broker that fails does not end the command.
func queryLite[T any](s *session, brokers []protocol.BrokerData, req *protocol.Command, show func(broker string, info *T)) []liteResult[T] {
	all := []liteResult[T]{}
	for _, b := range brokers {
		addr, ok := adminclient.AnyAddr(b)
		if !ok {
			continue
		}
		info, err := adminclient.Decode[T](s.CallBroker(addr, req))
		result, name := liteResult[T]{BrokerName: b.BrokerName, BrokerAddr: addr, Info: info}, cmp.Or(b.BrokerName, addr)
		if err != nil {
			result.Error = adminclient.ReasonOf(err)
			s.printf("[%s] error.\n", name)
			s.fail(fmt.Errorf("%s: %s", name, result.Error))
		} else {
			show(name, info)
		}
		all = append(all, result)
	}
	return all
}

func liteTime(ms int64, otherwise string) string {
	if ms <= 0 {
		return otherwise
	}
	return formatTime(ms, liteTimeLayout)
}

func getBrokerLiteInfoCommand() *command {
	return &command{
		name: "getBrokerLiteInfo", class: "GetBrokerLiteInfoSubCommand", text: "Get broker lite info.", run: getBrokerLiteInfo,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "Broker address"},
			{short: "c", long: "cluster", arg: true, required: true, group: "where", text: "Cluster name"},
			{short: "d", long: "showDetail", text: "Show topic and group detail info"},
		},
	}
}

func getBrokerLiteInfo(s *session, o parsedOptions) (err error) {
	const row = "%-30v %-17v %-10v %-14v %-20v %-17v %-15v %-18v %-15v\n"
	s.printf(row, "#Broker", "#Store Type", "#Max LMQ", "#Current LMQ", "#SubscriptionCount", "#OrderInfoCount", "#CQTableSize", "#OffsetTableSize", "#eventMapSize")
	show := func(addr string, info *protocol.BrokerLiteInfo) {
		s.printf(row, addr, info.StoreType, info.MaxLightQueues, info.LightQueues, info.Subscriptions, info.InFlight, info.ConsumeQueues, info.Offsets, info.Clients)
		if o.has("d") {
			topics, _ := fastjson.Marshal(info.ExpiryMinutes) // maps of strings and numbers always encode
			groups, _ := fastjson.Marshal(info.Groups)
			s.printf("Topic Meta: %s\nGroup Meta: %s\n\n", string(topics), string(groups))
		}
	}
	req := adminclient.Request(protocol.GetBrokerLiteInfo, protocol.Empty{})
	if o.has("b") {
		info, err := adminclient.Decode[protocol.BrokerLiteInfo](s.CallBroker(o.text("b"), req))
		if err != nil {
			return err
		}
		show(o.text("b"), info)
		return s.report([]liteResult[protocol.BrokerLiteInfo]{{BrokerAddr: o.text("b"), Info: info}})
	}
	addrs, err := s.masters(o.text("c"))
	if err != nil {
		return err
	}
	brokers := make([]protocol.BrokerData, len(addrs))
	for i, addr := range addrs {
		brokers[i].BrokerAddrs = map[int64]string{adminclient.MasterID: addr}
	}
	return s.report(queryLite(s, brokers, req, show))
}

func getParentTopicInfoCommand() *command {
	return &command{
		name: "getParentTopicInfo", class: "GetParentTopicInfoSubCommand", text: "Get parent topic info.", run: getParentTopicInfo,
		options: []option{parentTopicOption},
	}
}

func getParentTopicInfo(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("p"))
	if err != nil {
		return err
	}
	const row = "%-50v %-8v %-14v %-14v %-100v \n"
	s.printf("Parent Topic Info: [%s]\n", o.text("p"))
	s.printf(row, "#Broker Name", "#TTL", "#Lite Count", "#LMQ NUM", "#GROUPS")
	req := adminclient.Request(protocol.GetParentTopicInfo, protocol.ParentTopicInfoHeader{Topic: o.text("p")})
	return s.report(queryLite(s, route.BrokerDatas, req, func(broker string, info *protocol.ParentTopicInfo) {
		s.printf(row, truncate(broker, 40), info.ExpiryMinutes, info.LiteTopics, info.LightQueues, javaList(info.Groups))
	}))
}

func getLiteTopicInfoCommand() *command {
	return &command{
		name: "getLiteTopicInfo", class: "GetLiteTopicInfoSubCommand", text: "Get lite topic info.", run: getLiteTopicInfo,
		options: []option{
			parentTopicOption,
			{short: "l", long: "liteTopic", arg: true, required: true, text: "Lite topic name"},
			{short: "s", long: "showClientId", text: "Show all clientId"},
		},
	}
}

func getLiteTopicInfo(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("p"))
	if err != nil {
		return err
	}
	const row = "%-50v %-14v %-14v %-30v %-12v %-18v \n"
	s.printf("Lite Topic Info: [%s] [%s] [%%LMQ%%$%[1]s$%[2]s]\n", o.text("p"), o.text("l"))
	s.printf(row, "#Broker Name", "#MinOffset", "#MaxOffset", "#LastUpdate", "#Sharding", "#SubClientCount")
	req := adminclient.Request(protocol.GetLiteTopicInfo, protocol.LiteTopicInfoHeader{ParentTopic: o.text("p"), LiteTopic: o.text("l")})
	return s.report(queryLite(s, route.BrokerDatas, req, func(broker string, info *protocol.LiteTopicInfo) {
		s.printf(row, truncate(broker, 40), info.Offsets.MinOffset, info.Offsets.MaxOffset, liteTime(info.Offsets.LastUpdateTimestampMs, "-"),
			info.ShardingToBroker, len(info.Subscribers))
		if o.has("s") {
			clients := make([]string, len(info.Subscribers))
			for i, sub := range info.Subscribers {
				clients[i] = sub.ClientID + "@" + sub.Group
			}
			s.printf("[%s]\n", strings.Join(clients, ", "))
		}
	}))
}

func getLiteClientInfoCommand() *command {
	return &command{
		name: "getLiteClientInfo", class: "GetLiteClientInfoSubCommand", text: "Get lite client info.", run: getLiteClientInfo,
		options: []option{
			parentTopicOption, liteGroupOption,
			{short: "c", long: "clientId", arg: true, required: true, text: "Client id"},
			{short: "s", long: "showDetail", text: "Show details"},
		},
	}
}

func getLiteClientInfo(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("p"))
	if err != nil {
		return err
	}
	const row = "%-30s %-20s %-30s %-30s \n"
	s.printf("Lite Client Info: [%s] [%s] [%s]\n", o.text("p"), o.text("g"), o.text("c"))
	s.printf(row, "#Broker", "#LiteTopicCount", "#LastAccessTime", "#LastConsumeTime")
	req := adminclient.Request(protocol.GetLiteClientInfo, protocol.LiteClientInfoHeader{ParentTopic: o.text("p"), Group: o.text("g"), ClientID: o.text("c")})
	return s.report(queryLite(s, route.BrokerDatas, req, func(broker string, info *protocol.LiteClientInfo) {
		count := "N/A"
		if info.Count > 0 {
			count = strconv.Itoa(info.Count)
		}
		s.printf(row, broker, count, liteTime(info.LastAccessMs, "N/A"), liteTime(info.LastConsumeMs, "N/A"))
		if o.has("s") && info.Queues != nil {
			s.printf("Lite Topics: [%s]\n\n", strings.Join(info.Queues, ", "))
		}
	}))
}

func getLiteGroupInfoCommand() *command {
	return &command{
		name: "getLiteGroupInfo", class: "GetLiteGroupInfoSubCommand", text: "Get lite group info.", run: getLiteGroupInfo,
		options: []option{
			parentTopicOption, liteGroupOption,
			{short: "l", long: "liteTopic", arg: true, text: "query lite topic detail"},
			{short: "k", long: "topK", arg: true, text: "topK value of each broker"},
		},
	}
}

func getLiteGroupInfo(s *session, o parsedOptions) (err error) {
	h := protocol.LiteGroupInfoHeader{Group: o.text("g"), LiteTopic: o.text("l"), TopK: 20}
	if o.has("k") {
		if h.TopK, err = parseInt32(o.text("k")); err != nil {
			return err
		}
	}
	route, err := s.Route(o.text("p"))
	if err != nil {
		return err
	}
	const row = "%-50v %-16v %-16v %-16v %-30v\n"
	s.printf("Lite Group Info: [%s] [%s]\n", h.Group, o.text("p"))
	if h.LiteTopic != "" {
		s.printf(row, "#Broker Name", "#BrokerOffset", "#ConsumeOffset", "#LagCount", "#LastUpdate")
	}
	sum := protocol.LiteGroupInfo{OldestMs: s.Clock.Now().UnixMilli()}
	all := queryLite(s, route.BrokerDatas, adminclient.Request(protocol.GetLiteGroupInfo, h), func(broker string, info *protocol.LiteGroupInfo) {
		if sum.Lag += max(info.Lag, 0); info.OldestMs > 0 {
			sum.OldestMs = min(sum.OldestMs, info.OldestMs)
		}
		sum.TopByCount, sum.TopByAge = append(sum.TopByCount, info.TopByCount...), append(sum.TopByAge, info.TopByAge...)
		if at := info.Offsets; at != nil {
			s.printf(row, broker, at.BrokerOffset, at.ConsumerOffset, at.BrokerOffset-at.ConsumerOffset, liteTime(at.LastTimestampMs, "-"))
		} else if h.LiteTopic != "" {
			s.printf(row, broker, "-", "-", "-", "-")
		}
	})
	s.printf("Total Lag Count: %d\nMin Unconsumed Timestamp: %d (%d s ago)\n\n", sum.Lag, sum.OldestMs, (s.Clock.Now().UnixMilli()-sum.OldestMs)/1000)
	if h.LiteTopic == "" {
		slices.SortStableFunc(sum.TopByCount, func(a, b protocol.LiteLag) int { return cmp.Compare(b.Lag, a.Lag) })
		slices.SortStableFunc(sum.TopByAge, func(a, b protocol.LiteLag) int { return cmp.Compare(a.OldestMs, b.OldestMs) })
		s.printf("------TopK by lag count-----\n")
		s.showLiteLags(sum.TopByCount)
		s.printf("\n------TopK by lag time------\n")
		s.showLiteLags(sum.TopByAge)
	}
	return s.report(all)
}

func (s *session) showLiteLags(lags []protocol.LiteLag) {
	const row = "%-6v %-40v %-12v %-30v\n"
	s.printf(row, "NO", "Lite Topic", "Lag Count", "UnconsumedTimestamp")
	for i, lag := range lags {
		s.printf(row, i+1, lag.LiteTopic, lag.Lag, liteTime(lag.OldestMs, "-"))
	}
}

func triggerLiteDispatchCommand() *command {
	return &command{
		name: "triggerLiteDispatch", class: "TriggerLiteDispatchSubCommand", text: "Trigger Lite Dispatch.", run: triggerLiteDispatch,
		options: []option{
			parentTopicOption, liteGroupOption,
			{short: "c", long: "clientId", arg: true, text: "clientId (optional)"},
			{short: "b", long: "brokerName", arg: true, text: "brokerName (optional)"},
		},
	}
}

func triggerLiteDispatch(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("p"))
	if err != nil {
		return err
	}
	s.printf("Group And Topic Info: [%s] [%s]\n\n", o.text("g"), o.text("p"))
	all := []liteResult[struct{}]{}
	for _, b := range route.BrokerDatas {
		addr, ok := adminclient.AnyAddr(b)
		if !ok || o.has("b") && o.text("b") != b.BrokerName {
			continue
		}
		result, state := liteResult[struct{}]{BrokerName: b.BrokerName, BrokerAddr: addr}, "dispatched"
		if _, err := s.CallBroker(addr, adminclient.Request(protocol.TriggerLiteDispatch, protocol.TriggerLiteDispatchHeader{Group: o.text("g"), ClientID: o.text("c")})); err != nil {
			result.Error, state = adminclient.ReasonOf(err), "error"
			s.fail(fmt.Errorf("%s: %s", b.BrokerName, result.Error))
		}
		s.printf("%-30s %-12s\n", b.BrokerName, state)
		all = append(all, result)
	}
	if len(all) == 0 {
		s.fail(fmt.Errorf("the topic %s has no such Broker, so nothing was dispatched", o.text("p")))
	}
	return s.report(all)
}
