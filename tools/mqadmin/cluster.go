// SPDX-License-Identifier: Apache-2.0

// cluster.go: clusterList. Java: ClusterListSubCommand. Codes: 28, 106.
// Deviation: the error for an unreachable Broker is one line instead of a stack trace; its table row is the same as in
// Java.

package mqadmin

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func clusterListCommand() *command {
	return &command{
		name: "clusterList", class: "ClusterListSubCommand", text: "List cluster infos.", run: clusterList,
		options: []option{
			{short: "m", long: "moreStats", text: "Print more stats"},
			{short: "i", long: "interval", arg: true, text: "specify intervals numbers, it is in seconds"},
			{short: "c", long: "clusterName", arg: true, text: "which cluster"},
		},
	}
}

func clusterList(s *session, o parsedOptions) error {
	if !o.has("i") {
		return s.listClusters(o)
	}
	seconds, err := parseInt32(o["i"])
	if err != nil {
		return err
	}
	for {
		if err := s.listClusters(o); err != nil || !s.pause(o, seconds) {
			return err
		}
	}
}

func (s *session) listClusters(o parsedOptions) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	clusters := slices.Sorted(maps.Keys(info.ClusterAddrTable))
	if name := o.text("c"); name != "" {
		if !slices.Contains(clusters, name) {
			s.fail(fmt.Errorf("no name server knows the cluster %s, only %s", name, strings.Join(clusters, ", ")))
		}
		clusters = []string{name}
	}
	show := s.showState
	if o.has("m") {
		show = s.showTotals
		s.printf("%-16s  %-32s %14s %14s %14s %14s\n", "#Cluster Name", "#Broker Name", "#InTotalYest", "#OutTotalYest", "#InTotalToday", "#OutTotalToday")
	} else {
		s.printf(stateRow, "#Cluster Name", "#Broker Name", "#BID", "#Addr", "#Version", "#InTPS(LOAD)", "#OutTPS(LOAD)",
			"#Timer(Progress)", fmt.Sprintf("%-11s", "#PCWait(ms)"), "#Hour", "#SPACE", fmt.Sprintf("%-10s", "#ACTIVATED"))
	}
	all := []member{}
	for _, cluster := range clusters {
		for _, name := range slices.Sorted(slices.Values(info.ClusterAddrTable[cluster])) {
			broker := info.BrokerAddrTable[name]
			for _, id := range slices.Sorted(maps.Keys(broker.BrokerAddrs)) {
				all = append(all, show(cluster, broker, name, id))
			}
		}
	}
	return s.report(all)
}

// member is one Broker of a cluster with its runtime information.
type member struct {
	ClusterName string            `json:"clusterName"`
	BrokerName  string            `json:"brokerName"`
	BrokerID    int64             `json:"brokerId"`
	BrokerAddr  string            `json:"brokerAddr"`
	Version     string            `json:"version"`
	Error       string            `json:"error,omitempty"` // why Status could not be fetched
	Status      map[string]string `json:"status"`
}

func memberOf(cluster string, broker protocol.BrokerData, name string, id int64, info map[string]string, err error) member {
	m := member{cluster, name, id, broker.BrokerAddrs[id], info["brokerVersionDesc"], "", info}
	if err != nil {
		m.Error = adminclient.ReasonOf(err)
	}
	return m
}

// showTotals prints how many messages a Broker received and delivered yesterday and today.
func (s *session) showTotals(cluster string, broker protocol.BrokerData, name string, id int64) member {
	var sums [4]int64
	info, failure := s.RuntimeInfo(broker.BrokerAddrs[id])
	if failure != nil {
		s.fail(failure)
	} else {
		var counts [6]int64
		var err error
		for i, key := range []string{
			"msgPutTotalYesterdayMorning", "msgPutTotalTodayMorning", "msgPutTotalTodayNow",
			"msgGetTotalYesterdayMorning", "msgGetTotalTodayMorning", "msgGetTotalTodayNow",
		} {
			if counts[i], err = strconv.ParseInt(info[key], 10, 64); err != nil {
				break
			}
		}
		if err == nil {
			sums = [4]int64{counts[1] - counts[0], counts[4] - counts[3], counts[2] - counts[1], counts[5] - counts[4]}
		}
	}
	s.printf("%-16s  %-32s %14d %14d %14d %14d\n", cluster, name, sums[0], sums[1], sums[2], sums[3])
	return memberOf(cluster, broker, name, id, info, failure)
}

const stateRow = "%-22s  %-22s  %-4s  %-22s %-16s  %16s  %30s  %-22s  %11s  %-12s  %-8s  %10s\n"

// showState prints a Broker's row of clusterList: version, TPS, scheduled-message backlog and disk usage.
func (s *session) showState(cluster string, broker protocol.BrokerData, name string, id int64) member {
	addr := broker.BrokerAddrs[id]
	info, err := s.RuntimeInfo(addr)
	var in, out string
	var timer [3]int64
	var timerRates [2]float64
	if err != nil {
		s.fail(err)
		in, out = formatLoad(0, "", ""), fmt.Sprintf("%9.2f(%s,%sms|%s,%sms)", 0.0, "", "", "", "")
	} else {
		timer, timerRates = timerProgress(info)
		in = formatLoad(adminclient.FirstRate(info["putTps"]), orNull(info, "sendThreadPoolQueueSize"), orNull(info, "sendThreadPoolQueueHeadWaitTimeMills"))
		out = fmt.Sprintf("%9.2f(%s,%sms|%s,%sms)", adminclient.FirstRate(info["getTransferredTps"]),
			orNull(info, "pullThreadPoolQueueSize"), orNull(info, "pullThreadPoolQueueHeadWaitTimeMills"),
			orN(info, "ackThreadPoolQueueSize"), orN(info, "ackThreadPoolQueueHeadWaitTimeMills"))
	}
	hours, space := 0.0, 0.0
	if earliest, err := strconv.ParseInt(info["earliestMessageTimeStamp"], 10, 64); err == nil {
		hours = float64(s.Clock.Now().UnixMilli()-earliest) / 3600_000
	}
	if ratio, err := strconv.ParseFloat(info["commitLogDiskRatio"], 64); err == nil {
		space = ratio
	}
	version, wait := "", ""
	if err == nil {
		version, wait = orNull(info, "brokerVersionDesc"), orNull(info, "pageCacheLockTimeMills")
	}
	s.printf(stateRow, cluster, name, strconv.FormatInt(id, 10), addr, version, in, out,
		fmt.Sprintf("%d-%d(%.1fw, %.1f, %.1f)", timer[0], timer[1], float64(timer[2])/10000, timerRates[0], timerRates[1]),
		wait, fmt.Sprintf("%2.2f", hours), fmt.Sprintf("%.4f", space), strconv.FormatBool(compat.ParseBool(info["brokerActive"])))
	return memberOf(cluster, broker, name, id, info, err)
}

func formatLoad(rate float64, queued, wait string) string {
	return fmt.Sprintf("%9.2f(%s,%sms)", rate, queued, wait)
}

// orNull returns the value of a key, or "null" if it is missing, as Java prints it.
func orNull(info map[string]string, key string) string {
	if value, ok := info[key]; ok {
		return value
	}
	return "null"
}

// orN returns the value of a key, or "N" for Brokers older than 5.0, which do not report it.
func orN(info map[string]string, key string) string {
	if value, ok := info[key]; ok {
		return value
	}
	return "N"
}

// timerProgress extracts a Broker's timer (scheduled message) statistics. Like Java, it stops at the first missing
// value.
func timerProgress(info map[string]string) (counts [3]int64, rates [2]float64) {
	for i, key := range []string{"timerReadBehind", "timerOffsetBehind", "timerCongestNum"} {
		n, err := strconv.ParseInt(info[key], 10, 64)
		if err != nil {
			return counts, rates
		}
		counts[i] = n
	}
	for i, key := range []string{"timerEnqueueTps", "timerDequeueTps"} {
		f, err := strconv.ParseFloat(info[key], 64)
		if err != nil {
			return counts, rates
		}
		rates[i] = f
	}
	return counts, rates
}
