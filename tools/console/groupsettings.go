// SPDX-License-Identifier: Apache-2.0

// groupsettings.go: creating, editing and deleting consumer groups (mqadmin updateSubGroup, deleteSubGroup).

package console

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

var groupEditor = &editor[protocol.GroupConfig]{
	change: "group",
	settings: []setting[protocol.GroupConfig]{
		boolSetting(i18n.T("Ordered"), "ordered", func(cfg *protocol.GroupConfig) *bool { return &cfg.ConsumeMessageOrderly }).
			withHint(i18n.T("gRPC and POP consumers of a FIFO topic need this.")),
		intSetting(i18n.T("Max retries"), "retries", 0, math.MaxInt32, func(cfg *protocol.GroupConfig) *int32 { return &cfg.RetryMaxTimes }).
			withHint(i18n.T("Then a message becomes a dead letter. Remoting push consumers use their own limit.")),
		intSetting(i18n.T("Retry queues"), "retryQueues", 0, maxTopicQueues, func(cfg *protocol.GroupConfig) *int32 { return &cfg.RetryQueueNums }),
		boolSetting(i18n.T("Broadcasting allowed"), "broadcast", func(cfg *protocol.GroupConfig) *bool { return &cfg.ConsumeBroadcastEnable }),
		boolSetting(i18n.T("Consumption enabled"), "enabled", func(cfg *protocol.GroupConfig) *bool { return &cfg.ConsumeEnable }),
	},
	defaults:   protocol.NewGroupConfig,
	attributes: func(cfg *protocol.GroupConfig) *map[string]string { return &cfg.Attributes },
	schema:     attribute.Group,
	read:       (*request).groupConfigAt,
	write: func(rq *request, addr string, cfg *protocol.GroupConfig) (string, error) {
		return sendTo(addr, withJSON(adminclient.Request(protocol.UpdateAndCreateSubscriptionGroup, protocol.Empty{}), cfg))(rq)
	},
	command: updateGroupCommand,
	risks:   groupRisks,
	harm:    (*request).previewGroupHarm,
}

func withJSON(req *protocol.Command, body any) *protocol.Command {
	req.Body, _ = fastjson.Marshal(body) // the protocol's types always encode
	return req
}

// groupConfigAt returns a group's configuration on a Broker, or nil. It lists all groups, because
// GET_SUBSCRIPTIONGROUP_CONFIG would create a missing one.
func (rq *request) groupConfigAt(addr, name string) (*protocol.GroupConfig, error) {
	table, err := adminclient.Decode[protocol.GroupConfigTable](rq.CallBroker(addr, adminclient.Request(protocol.GetAllSubscriptionGroupConfig, protocol.Empty{})))
	if err != nil {
		return nil, err
	}
	return table.SubscriptionGroupTable[name], nil
}

// updateGroupCommand returns the equivalent mqadmin arguments, with every option, as omitted ones would be reset.
func updateGroupCommand(cfg *protocol.GroupConfig) []string {
	args := []string{
		"updateSubGroup", "-g", cfg.GroupName, "-o", strconv.FormatBool(cfg.ConsumeMessageOrderly), "-r", decimal(cfg.RetryMaxTimes),
		"-q", decimal(cfg.RetryQueueNums), "-d", strconv.FormatBool(cfg.ConsumeBroadcastEnable), "-s", strconv.FormatBool(cfg.ConsumeEnable),
		"-m", strconv.FormatBool(cfg.ConsumeFromMinEnable), "-a", strconv.FormatBool(cfg.NotifyConsumerIDsChangedEnable),
		"-i", decimal(cfg.BrokerID), "-w", decimal(cfg.WhichBrokerWhenConsumeSlowly),
	}
	if policy, err := fastjson.Marshal(cfg.GroupRetryPolicy); err == nil && cfg.GroupRetryPolicy != nil {
		args = append(args, "-p", string(policy))
	}
	if len(cfg.Attributes) > 0 {
		args = append(args, "--attributes", formatAttributes(cfg.Attributes))
	}
	return args
}

func groupRisks(_, next *protocol.GroupConfig) (risks []i18n.Phrase) {
	if !next.ConsumeEnable {
		risks = append(risks, i18n.T("The group's consumers will receive no messages from these Brokers."))
	}
	if next.RetryQueueNums == 0 {
		risks = append(risks, i18n.T("Without retry queues, failed messages of push consumers are discarded."))
	}
	return risks
}

func isReservedGroup(name string) bool {
	return message.IsSystemGroup(name) || name == adminclient.SeenGroup
}

func (rq *request) groupSettings() (*page, error) {
	name := rq.form.Get("name")
	if name == "" {
		if !rq.mayChange() {
			return nil, errReadOnly()
		}
		return &page{Nav: "groups", Title: i18n.T("Create group"), Sections: groupEditor.createForm(rq, i18n.T("Consumer group"))}, nil
	}
	p := &page{Nav: "groups", Title: i18n.T("Settings of {1}", name), Lead: i18n.T("Consumer group"), Actions: []cell{{Text: i18n.T("Back"), Link: groupLink(name).Link}}}
	if p.Sections = groupEditor.editSections(rq, name, !isReservedGroup(name)); p.Sections == nil {
		return nil, errNotOnBrokers(name)
	}
	if g := rq.cluster.Group(name); g != nil {
		p.Actions = append(rq.deleteButtons("deleteGroup", name, g.Brokers), p.Actions...)
	}
	return p, nil
}

func (rq *request) planGroup() (*plan, error) {
	name := strings.TrimSpace(rq.form.Get("name"))
	if err := message.ValidGroup(name); err != nil {
		return nil, invalid("name", i18n.T("Invalid name: {1}", err))
	}
	if isReservedGroup(name) {
		return nil, errReserved(name)
	}
	if err := rq.authorize(rq.viewer, remoting.OnGroup(name, protocol.Create)); err != nil {
		return nil, err
	}
	p := &plan{title: i18n.T("Update group {1}", name), back: pageURL("group-settings", "name", name)}
	if rq.form.Has("create") {
		p.title, p.back = i18n.T("Create group {1}", name), "groups"
	}
	return p, groupEditor.plan(rq, p, name, cell{Text: i18n.T("Show the group"), Link: groupLink(name).Link})
}

// retrySharers returns the other groups whose POP retry topic has the name of a group's retry topic.
func (rq *request) retrySharers(group string) (names []string) {
	retry := message.RetryTopic(group)
	for _, r := range cmp.Or(rq.cluster.Topic(retry), &doctor.Topic{}).Readers {
		if r.Group.Name != group && message.MayShareRetryTopic(retry, r.Group.Name) {
			names = append(names, r.Group.Name)
		}
	}
	slices.Sort(names)
	return names
}

// planDeleteGroup plans deleting a group with its offsets, retry and dead-letter topics, like deleteSubGroup -r true.
func (rq *request) planDeleteGroup() (*plan, error) {
	name, cluster := rq.form.Get("name"), rq.form.Get("cluster")
	g, needs := rq.cluster.Group(name), []protocol.Need{remoting.OnGroup(name, protocol.Delete)}
	if g == nil {
		return nil, errNotOnBrokers(name)
	}
	if !slices.Contains(clustersOf(g.Brokers), cluster) {
		return nil, errBadForm()
	}
	steps := rq.masterSteps(cluster, i18n.T("delete the group and its offsets"),
		adminclient.Request(protocol.DeleteSubscriptionGroup, protocol.DeleteGroupHeader{GroupName: name, CleanOffset: true}))
	topics, sharers := []string{message.RetryTopic(name), message.DLQTopic(name)}, rq.retrySharers(name)
	if sharers != nil {
		topics = topics[1:]
	}
	for _, topic := range topics {
		if slices.Contains(clustersOf(topicBrokers(rq.cluster.Parts(topic))), cluster) {
			steps, needs = append(steps, rq.deleteTopicSteps(topic, cluster, 1)...), append(needs, remoting.OnTopic(topic, protocol.Delete))
		}
	}
	if err := cmp.Or(rq.authorize(rq.viewer, needs...), rq.authorizeCluster(cluster)); err != nil {
		return nil, err
	}
	_, dead, newest := g.DeadLetters()
	rq.atMost("newest", newest.UnixMilli())
	p := &plan{title: i18n.T("Delete group {1}", name), back: "groups", destructive: true, commands: []string{rq.command("deleteSubGroup", "-c", cluster, "-g", name, "-r", "true")}}
	p.Tiles = []tile{
		{i18n.T("Lag"), sum(rq.atMost("lag", g.Lag), g.Silent)}, {i18n.T("Dead letters"), sum(rq.atMost("dead", dead), g.Silent)},
		{i18n.T("Consumers"), live(rq.consumerCount(g))},
	}
	p.notice(doctor.Critical, i18n.T("The group's offsets, retries and dead letters will be deleted. This cannot be undone."))
	if sharers != nil {
		p.notice(doctor.Warning, i18n.T("The topic {1} is kept, because it also holds the retries of {2}.", message.RetryTopic(name), shortList(sharers)))
	}
	if g.Consumers() > 0 {
		p.notice(doctor.Warning, i18n.T("Consumers are still connected. Stop them first, or they may create the group again."))
	}
	return p, p.setSteps(steps)
}
