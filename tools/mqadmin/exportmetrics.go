// SPDX-License-Identifier: Apache-2.0

// exportmetrics.go: exportMetrics writes a cluster's usage statistics to a file. Java: ExportMetricsCommand. Codes: 21,
// 26, 28, 106, 201, 203, 305, 315.

package mqadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func exportMetricsCommand() *command {
	return &command{
		name: "exportMetrics", class: "ExportMetricsCommand", text: "Export metrics.", run: exportMetrics,
		options: []option{
			{short: "c", long: "clusterName", arg: true, required: true, text: "choose a cluster to export"},
			{short: "f", long: "filePath", arg: true, text: "export metrics.json path | default /tmp/rocketmq/export"},
		},
	}
}

// clusterUsage is what exportMetrics writes.
type clusterUsage struct {
	Brokers map[string]*brokerUsage `json:"evaluateReport"`
	Total   struct {
		PerDay    map[string]int64   `json:"totalOneDayNum"`
		PerSecond map[string]float64 `json:"totalTps"`
	} `json:"totalData"`
}

type brokerUsage struct {
	Env struct {
		Processors string `json:"cpuNum,omitempty"` // number of CPUs; only Java Brokers report it
	} `json:"runtimeEnv"`
	Quota struct {
		DiskRatio    map[string]string  `json:"diskRatio"`
		Groups       int                `json:"groupSize"`
		AverageBytes string             `json:"messageAverageSize"`
		PerDay       map[string]int64   `json:"oneDayNum"`
		Topics       int                `json:"topicSize"`
		PerSecond    map[string]float64 `json:"tps"`
	} `json:"runtimeQuota"`
	Version struct {
		Clients []string `json:"clientInfo"`
		Broker  string   `json:"rocketmqVersion"`
	} `json:"runtimeVersion"`
}

func exportMetrics(s *session, o parsedOptions) error {
	s.Timeout = 2 * adminclient.CallTimeout // the topic and group tables can be large
	masters, err := s.masters(o.text("c"))
	if err != nil {
		return err
	}
	all := clusterUsage{Brokers: map[string]*brokerUsage{}}
	all.Total.PerDay, all.Total.PerSecond = map[string]int64{}, map[string]float64{}
	for _, addr := range masters {
		settings, err := s.ConfigAt(addr, protocol.GetBrokerConfig)
		if err != nil {
			return err
		}
		u, err := s.usageAt(addr)
		if err != nil {
			return err
		}
		all.Brokers[settings["brokerName"]], u.Env.Processors = u, settings["clientCallbackExecutorThreads"]
		for name, n := range u.Quota.PerDay {
			all.Total.PerDay[name] += n
		}
		for name, rate := range u.Quota.PerSecond {
			all.Total.PerSecond["total"+strings.ToUpper(name[:1])+name[1:]] += rate
		}
	}
	return s.export(o, "metrics.json", all, "")
}

func (s *session) usageAt(addr string) (*brokerUsage, error) {
	info, err := s.RuntimeInfo(addr)
	if err != nil {
		return nil, err
	}
	topics, err := s.userTopics(addr, false)
	if err != nil {
		return nil, err
	}
	groups, err := s.userGroups(addr)
	if err != nil {
		return nil, err
	}
	yesterday := func(counter string) int64 { // a missing counter is 0
		end, _ := strconv.ParseInt(info[counter+"TodayMorning"], 10, 64)
		begin, _ := strconv.ParseInt(info[counter+"YesterdayMorning"], 10, 64)
		return end - begin
	}
	u := new(brokerUsage)
	q := &u.Quota
	q.Topics, q.Groups, q.AverageBytes = len(topics.TopicConfigTable), len(groups.SubscriptionGroupTable), info["putMessageAverageSize"]
	q.DiskRatio = map[string]string{"commitLogDiskRatio": info["commitLogDiskRatio"], "consumeQueueDiskRatio": info["consumeQueueDiskRatio"]}
	q.PerDay = map[string]int64{"normalOneDayInNum": yesterday("msgPutTotal"), "normalOneDayOutNum": yesterday("msgGetTotal")}
	q.PerSecond = map[string]float64{"normalInTps": adminclient.FirstRate(info["putTps"]), "normalOutTps": adminclient.FirstRate(cmp.Or(info["getTransferredTps"], info["getTransferedTps"]))}
	singleBroker := &protocol.TopicRoute{BrokerDatas: []protocol.BrokerData{{BrokerAddrs: map[int64]string{adminclient.MasterID: addr}}}}
	for kind, topic := range map[string]string{"trans": message.HalfTopic, "schedule": message.ScheduleTopic} {
		q.PerSecond[kind+"InTps"], q.PerDay[kind+"OneDayInNum"] = s.sumStats(singleBroker, "TOPIC_PUT_NUMS", topic)
	}
	u.Version.Broker, u.Version.Clients = info["brokerVersionDesc"], s.clientKinds(addr, slices.Sorted(maps.Keys(groups.SubscriptionGroupTable)))
	return u, nil
}

// clientKinds returns the distinct languages and versions of a Broker's consumers.
func (s *session) clientKinds(addr string, groups []string) []string {
	kinds := []string{}
	for i, group := range groups {
		if s.timedOut(func() string { return fmt.Sprintf("group %d of %d at %s", i+1, len(groups), addr) }) {
			break
		}
		online, err := s.ConsumersAt(addr, group)
		if err != nil {
			s.reportMissing(err)
			continue
		}
		for _, c := range online.ConnectionSet {
			kinds = append(kinds, fmt.Sprintf("%s%%%s", c.Language, compat.VersionName(c.Version)))
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}
