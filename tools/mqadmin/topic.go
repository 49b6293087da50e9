// SPDX-License-Identifier: Apache-2.0

// topic.go: updateTopic, deleteTopic, topicRoute, topicStatus. Java: tools.command.topic. Codes: 17, 100, 101, 105,
// 106, 202, 215, 216.
// Deviations: topicStatus prints the sum of the Brokers' put TPS (Java prints 0.0); Brokers are sorted.

package mqadmin

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rocketd/compat"
	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

const newTopicQueues = 8

func updateTopicCommand() *command {
	return &command{
		name: "updateTopic", class: "UpdateTopicSubCommand", text: "Update or create topic.", run: updateTopic,
		options: []option{
			{short: "b", long: "brokerAddr", arg: true, required: true, group: "where", text: "create topic to which broker"},
			{short: "c", long: "clusterName", arg: true, required: true, group: "where", text: "create topic to which cluster"},
			{short: "a", long: "attributes", arg: true, text: "attribute(+a=b,+c=d,-e)"},
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "r", long: "readQueueNums", arg: true, text: "set read queue nums"},
			{short: "w", long: "writeQueueNums", arg: true, text: "set write queue nums"},
			{short: "p", long: "perm", arg: true, text: "set topic's permission(2|4|6), intro[2:W 4:R; 6:RW]"},
			{short: "o", long: "order", arg: true, text: "set topic's order(true|false)"},
			{short: "u", long: "unit", arg: true, text: "is unit topic (true|false)"},
			{short: "s", long: "hasUnitSub", arg: true, text: "has unit sub (true|false)"},
			keepOption,
		},
	}
}

func updateTopic(s *session, o parsedOptions) error {
	cfg, err := topicOf(o, nil, false) // rejects invalid options before any request
	if err != nil {
		return err
	}
	if o.has("b") {
		return s.updateTopicAt(o)
	}
	cluster := o.text("c")
	masters, err := s.mastersForChange(cluster)
	if err != nil {
		return err
	}
	configs, err := s.topicConfigs(o, masters)
	if err != nil {
		return err
	}
	s.warnIfQueuesMove(cfg.TopicName, configs)
	if err := s.eachBroker(masters, func(addr string) error {
		if err := s.replaceTopic(o, addr, configs[addr]); err != nil {
			return err
		}
		s.printf("create topic to %s success.\n", addr)
		return nil
	}); err != nil {
		return err
	}
	if len(masters) > 0 {
		cfg = configs[masters[0]]
	}
	if setsOrderConf(o, cfg) {
		if err := s.orderInCluster(cluster, cfg, configs); err != nil {
			return err
		}
	}
	s.printf("%s\n", cfg)
	return s.report(changedTopic{masters, cfg})
}

// changedTopic is the result of updateTopic.
type changedTopic struct {
	Brokers []string              `json:"brokers"`
	Config  *protocol.TopicConfig `json:"config"`
}

// setsOrderConf reports whether updateTopic writes the topic's orderConf. --keep keeps it unless an option affects it.
func setsOrderConf(o parsedOptions, cfg *protocol.TopicConfig) bool {
	return cfg.Order && (o.has("o") || o.has("w"))
}

// topicOf applies the options to a copy of base, or to the defaults if base is nil. exists means that the Broker has base.
func topicOf(o parsedOptions, base *protocol.TopicConfig, exists bool) (*protocol.TopicConfig, error) {
	cfg := new(*cmp.Or(base, protocol.NewTopicConfig("", newTopicQueues, newTopicQueues, protocol.PermRead|protocol.PermWrite)))
	cfg.TopicName, cfg.TopicFilterType = o.text("t"), cmp.Or(cfg.TopicFilterType, protocol.SingleTag)
	var err error
	if cfg.Attributes, err = attributeChanges(o.text("a"), cfg.Attributes, exists); err != nil {
		return nil, err
	}
	for short, field := range map[string]*int32{"r": &cfg.ReadQueueNums, "w": &cfg.WriteQueueNums, "p": &cfg.Perm} {
		if o.has(short) {
			n, err := parseInt32(o.text(short))
			if err != nil {
				return nil, err
			}
			*field = n
		}
	}
	for short, flag := range map[string]int32{"u": protocol.TopicFlagUnit, "s": protocol.TopicFlagUnitSub} {
		if compat.ParseBool(o.text(short)) {
			cfg.TopicSysFlag |= flag
		} else if o.has(short) {
			cfg.TopicSysFlag &^= flag
		}
	}
	if o.has("o") {
		cfg.Order = compat.ParseBool(o.text("o"))
	}
	return cfg, nil
}

// parseAttributes parses "+key=value,-key" into a map whose keys keep their + or - prefix.
func parseAttributes(text string) (map[string]string, error) {
	attributes := map[string]string{}
	if text == "" {
		return attributes, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		key, value, assigned := strings.Cut(part, "=")
		switch {
		case assigned && !strings.Contains(key, "+"):
			return nil, adminclient.JavaError("RuntimeException", "add/alter attribute format is wrong: %s", key)
		case !assigned && !strings.Contains(key, "-"):
			return nil, adminclient.JavaError("RuntimeException", "delete attribute format is wrong: %s", key)
		}
		if _, duplicate := attributes[key]; duplicate {
			return nil, adminclient.JavaError("RuntimeException", "key duplication: %s", key)
		}
		attributes[key] = value
	}
	return attributes, nil
}

// unsetRemark is the default remark of a Java Broker's response, and carries no information.
const unsetRemark = "not set any response code"

func (s *session) createTopic(addr string, cfg *protocol.TopicConfig) error {
	var attributes []string
	for _, key := range slices.Sorted(maps.Keys(cfg.Attributes)) {
		if value := cfg.Attributes[key]; value != "" {
			key += "=" + value
		}
		attributes = append(attributes, key)
	}
	resp, err := s.CallServer(addr, adminclient.Request(protocol.UpdateAndCreateTopic, protocol.CreateTopicHeader{
		Topic: cfg.TopicName, DefaultTopic: message.DefaultTopic,
		ReadQueueNums: cfg.ReadQueueNums, WriteQueueNums: cfg.WriteQueueNums, Perm: cfg.Perm,
		TopicFilterType: cfg.TopicFilterType, TopicSysFlag: &cfg.TopicSysFlag, Order: cfg.Order,
		Attributes: strings.Join(attributes, ","),
	}))
	if err == nil && resp.Remark != "" && resp.Remark != unsetRemark {
		s.warn(errors.New(resp.Remark))
	}
	return err
}

// updateTopicAt creates or updates a topic on the Broker -b. An ordered topic keeps the other Brokers in its orderConf.
func (s *session) updateTopicAt(o parsedOptions) error {
	addr := o.text("b")
	configs, err := s.topicConfigs(o, []string{addr})
	if err != nil {
		return err
	}
	cfg := configs[addr]
	s.warnIfQueuesMove(cfg.TopicName, configs)
	if err := s.replaceTopic(o, addr, cfg); err != nil {
		return err
	}
	if setsOrderConf(o, cfg) {
		name, err := s.brokerAt(addr)
		if err != nil {
			return err
		}
		order := name + ":" + strconv.Itoa(int(cfg.WriteQueueNums))
		if err := s.mergeOrder(cfg.TopicName, name, order); err != nil {
			return err
		}
		s.printf("set broker orderConf. isOrder=%t, orderConf=[%s]\n", cfg.Order, order)
	}
	s.printf("create topic to %s success.\n", addr)
	s.printf("%s\n", cfg)
	return s.report(changedTopic{[]string{addr}, cfg})
}

// brokerAt returns the name of the Broker that is registered with addr, or an error if there is none.
func (s *session) brokerAt(addr string) (string, error) {
	name, err := s.NameAt(addr)
	if err == nil && name == "" {
		err = adminclient.JavaError("Exception", "%s", strings.TrimPrefix(unknownCluster, "[error] "))
	}
	return name, err
}

// mergeOrder sets one Broker's entry in a topic's orderConf.
func (s *session) mergeOrder(topic, broker, order string) error {
	parts := map[string]string{}
	resp, err := s.CallNameServer(adminclient.Request(protocol.GetKVConfig, protocol.GetKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: topic}))
	if err != nil {
		s.warn(err) // the topic may have no orderConf yet
	} else if old, _ := resp.Field("value"); old != "" {
		for part := range strings.SplitSeq(old, ";") {
			name, _, _ := strings.Cut(part, ":")
			parts[name] = part
		}
	}
	parts[broker] = order
	var all []string
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		all = append(all, parts[name])
	}
	return s.putOrder(topic, strings.Join(all, ";"))
}

func (s *session) putOrder(topic, order string) error {
	return s.CallAllNameServers(adminclient.Request(protocol.PutKVConfig,
		protocol.PutKVConfigHeader{Namespace: protocol.NamespaceOrderTopic, Key: topic, Value: order}))
}

func (s *session) orderInCluster(cluster string, cfg *protocol.TopicConfig, byAddr map[string]*protocol.TopicConfig) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	names := slices.Sorted(slices.Values(info.ClusterAddrTable[cluster]))
	if len(names) == 0 {
		return adminclient.JavaError("Exception", "%s", strings.TrimPrefix(unknownCluster, "[error] "))
	}
	for i, name := range names {
		own := cmp.Or(byAddr[info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]], cfg)
		names[i] = name + ":" + strconv.Itoa(int(own.WriteQueueNums))
	}
	order := strings.Join(names, ";")
	if err := s.putOrder(cfg.TopicName, order); err != nil {
		return err
	}
	s.printf("set cluster orderConf. isOrder=%t, orderConf=[%s]\n", cfg.Order, order)
	return nil
}

func deleteTopicCommand() *command {
	return &command{
		name: "deleteTopic", class: "DeleteTopicSubCommand", text: "Delete topic from broker and NameServer.", run: deleteTopic,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "c", long: "clusterName", arg: true, required: true, text: "delete topic from which cluster"},
		},
	}
}

func deleteTopic(s *session, o parsedOptions) error {
	topic, cluster := o.text("t"), o.text("c")
	masters, err := s.mastersForDeletion(cluster)
	if err != nil {
		return err
	}
	skipped := s.failed
	printed := map[string]bool{"": true, unsetRemark: true}
	removeRoute := adminclient.Request(protocol.DeleteTopicInNamesrv, protocol.DeleteTopicInNamesrvHeader{Topic: topic, ClusterName: cluster})
	if err := s.deleteOnBrokers(masters, removeRoute, func(addr string) error {
		resp, err := s.CallServer(addr, rpc.AsTool(adminclient.Request(protocol.DeleteTopicInBroker, protocol.DeleteTopicHeader{Topic: topic})))
		if err == nil && !printed[resp.Remark] {
			printed[resp.Remark] = true
			s.warn(errors.New(resp.Remark))
		}
		return err
	}); err != nil {
		return err
	}
	if !skipped {
		s.printf("delete topic [%s] from cluster [%s] success.\n", topic, cluster)
	}
	if err := s.CallAllNameServers(removeRoute); err != nil {
		return err
	}
	if skipped {
		return s.abort("[error] The skipped Brokers may still have the topic " + topic + ": repeat the command when they are back.\n")
	}
	s.printf("delete topic [%s] from NameServer success.\n", topic)
	return s.report(changedBrokers{masters})
}

// deleteOnBrokers is eachBroker for the deletion of a topic. If it fails only because slaves have not confirmed it, the topic
// is gone from all masters, so removeRoute is sent to the NameServers before the error is returned.
func (s *session) deleteOnBrokers(addrs []string, removeRoute *protocol.Command, remove func(addr string) error) error {
	applied := true
	err := s.eachBroker(addrs, func(addr string) error {
		err := remove(addr)
		applied = applied && (err == nil || adminclient.CodeOf(err) == protocol.FlushSlaveTimeout)
		return err
	})
	if err != nil && applied {
		if err := s.CallAllNameServers(removeRoute); err != nil {
			s.fail(err)
		}
	}
	return err
}

func topicRouteCommand() *command {
	return &command{
		name: "topicRoute", class: "TopicRouteSubCommand", text: "Examine topic route info.", run: topicRoute,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "l", long: "list", text: "Use list format to print data"},
		},
	}
}

// quotedID matches a Broker ID as fastjson prints it; Java prints it without quotes.
var quotedID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?m)^(\t+)"([0-9]+)":`) })

func topicRoute(s *session, o parsedOptions) error {
	route, err := s.Route(o.text("t"))
	if err != nil {
		return err
	}
	if o.has("l") {
		s.listRoute(route)
		return s.report(route)
	}
	text, err := fastjson.MarshalPretty(route)
	if err != nil {
		return err
	}
	s.printf("%s\n", quotedID().ReplaceAll(text, []byte("$1$2:")))
	return s.report(route)
}

func (s *session) listRoute(route *protocol.TopicRoute) {
	const row = "%-45s %-32s %-50s %-10v %-11v %-5v\n"
	queues := map[string]protocol.QueueData{}
	for _, q := range route.QueueDatas {
		queues[q.BrokerName] = q
	}
	slices.SortFunc(route.BrokerDatas, func(a, b protocol.BrokerData) int { return strings.Compare(a.BrokerName, b.BrokerName) })
	s.printf(row, "#ClusterName", "#BrokerName", "#BrokerAddrs", "#ReadQueue", "#WriteQueue", "#Perm")
	var read, write int32
	for _, b := range route.BrokerDatas {
		q := queues[b.BrokerName]
		read += q.ReadQueueNums
		write += q.WriteQueueNums
		s.printf(row, b.Cluster, b.BrokerName, javaMap(b.BrokerAddrs), q.ReadQueueNums, q.WriteQueueNums, q.Perm)
	}
	s.printf("%s\n", strings.Repeat("-", 158))
	s.printf(row, "Total:", strconv.Itoa(len(queues)), "", read, write, "")
}

func topicStatusCommand() *command {
	return &command{
		name: "topicStatus", class: "TopicStatusSubCommand", text: "Examine topic Status info.", run: topicStatus,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "c", long: "cluster", arg: true, text: "cluster name or lmq parent topic, lmq is used to find the route."},
		},
	}
}

func topicStatus(s *session, o parsedOptions) error {
	topic, routeOf := o.text("t"), o.text("t")
	if o.has("c") {
		routeOf = o.text("c")
	}
	route, err := s.Route(routeOf)
	if err != nil {
		return err
	}
	all := protocol.TopicStats{OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{}}
	for _, b := range route.BrokerDatas {
		addr, ok := adminclient.AnyAddr(b)
		if !ok {
			continue
		}
		stats, err := s.TopicStatsAt(addr, topic)
		if err != nil {
			return err
		}
		maps.Copy(all.OffsetTable, stats.OffsetTable)
		all.TopicPutTPS += stats.TopicPutTPS
	}
	if len(all.OffsetTable) == 0 && !o.has("c") {
		return adminclient.ClientFailure("Not found the topic stats info")
	}
	result := topicProgress{Topic: topic, PutTPS: all.TopicPutTPS}
	s.printf("%-32s  %-4s  %-20s  %-20s    %s\n", "#Broker Name", "#QID", "#Min Offset", "#Max Offset", "#Last Updated")
	for _, mq := range adminclient.SortQueues(all.OffsetTable) {
		offsets := all.OffsetTable[mq]
		updated := ""
		if offsets.LastUpdateTimestampMs > 0 {
			updated = formatTime(offsets.LastUpdateTimestampMs, "2006-01-02 15:04:05,000")
		}
		s.printf("%-32s  %-4d  %-20d  %-20d    %s\n", truncate(mq.BrokerName, 32), mq.QueueID, offsets.MinOffset, offsets.MaxOffset, updated)
		result.Queues = append(result.Queues, queueRange{mq.BrokerName, mq.QueueID, offsets})
	}
	s.printf("\nTopic Put TPS: %s\n", compat.Double(all.TopicPutTPS))
	return s.report(result)
}

// topicProgress is the result of topicStatus.
type topicProgress struct {
	Topic  string       `json:"topic"`
	PutTPS float64      `json:"topicPutTps"`
	Queues []queueRange `json:"queues"`
}

type queueRange struct {
	BrokerName string `json:"brokerName"`
	QueueID    int32  `json:"queueId"`
	protocol.TopicOffset
}
