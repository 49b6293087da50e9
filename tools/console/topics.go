// SPDX-License-Identifier: Apache-2.0

// topics.go: the list of topics and the page of one topic.

package console

import (
	"cmp"
	"net/http"
	"slices"

	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) findTopic(name string) (*doctor.Topic, error) {
	if t := rq.cluster.Topic(name); t != nil {
		return t, nil
	}
	return nil, reject(http.StatusNotFound, i18n.T("The topic {1} does not exist on any reachable Broker.", name))
}

func worstLag(t *doctor.Topic) int64 {
	if len(t.Readers) == 0 {
		return -1
	}
	return t.Readers[0].Lag
}

func (rq *request) topics() (*page, error) {
	system := rq.form.Get("kind") == "system"
	fields, selected := rq.namespaceFilter()
	s, matches := rq.filter(append(fields, field{Label: i18n.T("Show"), Name: "kind", Value: rq.form.Get("kind"), Options: []option{
		{"", i18n.T("user topics")}, {"system", i18n.T("system topics")},
	}})...)
	all := slices.DeleteFunc(slices.Clone(rq.cluster.Topics), func(t *doctor.Topic) bool {
		return t.System != system || !matches(t.Name) || !selected.HasTopic(t.Name)
	})
	if rq.form.Get("sort") != "name" {
		slices.SortFunc(all, func(a, b *doctor.Topic) int {
			return cmp.Or(cmp.Compare(worstLag(b), worstLag(a)), cmp.Compare(a.Name, b.Name))
		})
	}
	s.Empty, s.Columns = i18n.T("No topics."), []column{
		textColumn(i18n.T("Topic")), numberColumn(i18n.T("In/s")), numberColumn(i18n.T("Messages")), numberColumn(i18n.T("Newest")), textColumn(i18n.T("Queues")), textColumn(i18n.T("Consumer groups (lag)")),
	}
	rq.sortable(&s.Columns[0], "name")
	rq.sortable(&s.Columns[5], "lag")
	all = paged(rq, &s, all)
	s.Rows = make([]row, len(all))
	inTime := rq.searchBudget()
	adminclient.Each(all, func(i int, t *doctor.Topic) {
		f := rq.queryTopicStats(t, inTime)
		s.Rows[i].Cells = []cell{topicLink(t.Name), sum(f.rate, f.unreachable), sum(f.stored, f.unreachable), rq.age(f.newestMs), queueCount(t), consumerGroupsCell(t)}
	})
	p := &page{Nav: "topics", Live: true, Title: i18n.T("Topics"), Sections: []section{s}}
	if rq.mayChange() {
		p.Actions = []cell{{Text: i18n.T("Create topic…"), Link: "topic-settings"}}
	}
	p.Actions = append(p.Actions, cell{Text: i18n.T("Namespaces"), Link: "namespaces"})
	return p, nil
}

// topicStats are a topic's rate, message count and queue offsets. They cost requests per topic, so pages query them.
type topicStats struct {
	rate             float64
	stored, newestMs int64
	queues           map[protocol.MessageQueue]protocol.TopicOffset
	unreachable      []string
}

func (rq *request) queryTopicStats(t *doctor.Topic, inTime func() bool) topicStats {
	f := topicStats{queues: map[protocol.MessageQueue]protocol.TopicOffset{}}
	for _, p := range t.Parts {
		var stats *protocol.TopicStats
		if inTime() {
			var err error
			stats, err = rq.TopicStatsAt(p.Broker.Addr, t.Name)
			rq.failed(p.Broker.Name, err)
		}
		if stats == nil {
			f.unreachable = append(f.unreachable, p.Broker.Name)
			continue
		}
		for mq, q := range stats.OffsetTable {
			f.queues[mq], f.stored, f.newestMs = q, f.stored+q.MaxOffset-q.MinOffset, max(f.newestMs, q.LastUpdateTimestampMs)
		}
		f.rate += rq.topicRate(t, p.Broker)
	}
	return f
}

func queueCount(t *doctor.Topic) cell {
	var queues, perm int32
	for _, p := range t.Parts {
		queues, perm = queues+p.Queues, perm|p.Perm
	}
	note := i18n.List{i18n.T("on {1} {1|Broker|Brokers}", len(t.Parts))}
	if perm&protocol.PermRead == 0 {
		note = append(note, i18n.T("reads disabled"))
	} else if perm&protocol.PermWrite == 0 {
		note = append(note, i18n.T("writes disabled"))
	}
	return cell{Text: queues, Note: note}
}

func consumerGroupsCell(t *doctor.Topic) cell {
	const shown = 3
	var all []cell
	for _, r := range first(shown, t.Readers) {
		c := groupLink(r.Group.Name)
		c.Text, c.Level = i18n.T("{1} ({2})", r.Group.Name, sum(r.Lag, r.Group.Silent).Text), r.Group.Level
		all = append(all, c)
	}
	if len(all) == 0 {
		return text(i18n.T("none"))
	}
	if len(t.Readers) > shown {
		all = append(all, text(i18n.T("and {1} more", len(t.Readers)-shown)))
	}
	all[0].More = all[1:]
	return all[0]
}

func (rq *request) topic() (*page, error) {
	t, err := rq.findTopic(rq.form.Get("name"))
	if err != nil {
		return nil, err
	}
	f := rq.queryTopicStats(t, rq.searchBudget())
	found, _ := rq.cluster.About(t.Name)
	found = append(found, rq.findings(func(f *doctor.Finding) bool { return f.Level == doctor.OK && f.Topic == t.Name })...)
	p := &page{
		Nav: "topics", Live: true, Title: t.Name, Lead: i18n.T("Topic"), Findings: found,
		Actions: []cell{
			{Text: i18n.T("Messages"), Link: pageURL("messages", "topic", t.Name)}, {Text: i18n.T("Live tail"), Link: pageURL("tail", "topic", t.Name)},
			{Text: i18n.T("Settings"), Link: pageURL("topic-settings", "name", t.Name)},
		},
		Tiles: []tile{
			{i18n.T("In/s"), sum(f.rate, f.unreachable)}, {i18n.T("Messages"), sum(f.stored, f.unreachable)}, {i18n.T("Newest"), rq.age(f.newestMs)}, {i18n.T("Queues"), queueCount(t)},
		},
	}
	readers := section{Title: i18n.T("Consumer groups"), Empty: i18n.T("none"), Columns: []column{textColumn(i18n.T("Group")), numberColumn(i18n.T("Lag")), textColumn(i18n.T("Consumers"))}}
	for _, r := range paged(rq, &readers, t.Readers) {
		readers.add(groupLink(r.Group.Name), sum(r.Lag, r.Group.Silent), rq.consumerCount(r.Group))
	}
	queues := section{Title: i18n.T("Queues"), Columns: []column{textColumn(i18n.T("Queue")), numberColumn(i18n.T("Min offset")), numberColumn(i18n.T("Max offset")), numberColumn(i18n.T("Newest"))}}
	for _, mq := range paged(rq, &queues, adminclient.SortQueues(f.queues)) {
		q := f.queues[mq]
		queues.add(text(queueName(mq)), text(q.MinOffset), text(q.MaxOffset), rq.age(q.LastUpdateTimestampMs))
	}
	if p.add(readers, queues); !t.System {
		p.Charts = rq.chartsOf(t.Name, "")
	}
	if rq.mayChange() && !t.System {
		p.Actions = slices.Insert(p.Actions, 0, cell{Text: i18n.T("Send a test message…"), Link: pageURL("send", "topic", t.Name)})
	}
	if cfg := rq.anyTopicConfig(t); cfg != nil {
		p.Tiles = append(p.Tiles, rq.retentionTile(t, cfg.Attributes))
		messageType := text(messageTypeOf(cfg))
		if delete(cfg.Attributes, attribute.MessageType); len(cfg.Attributes) > 0 {
			messageType.Note = formatAttributes(cfg.Attributes)
		}
		p.Tiles = append(p.Tiles, tile{i18n.T("Message type"), messageType})
	}
	return p, nil
}

// anyTopicConfig returns a topic's configuration on its first reachable Broker, or nil.
func (rq *request) anyTopicConfig(t *doctor.Topic) *protocol.TopicConfig {
	for _, p := range t.Parts {
		if cfg, err := rq.topicConfigAt(p.Broker.Addr, t.Name); !rq.failed(p.Broker.Name, err) && cfg != nil {
			return cfg
		}
	}
	return nil
}

func isWritable(p doctor.Part) bool {
	return p.Broker.Err == nil && p.Broker.ID == adminclient.MasterID && !p.Broker.ReadOnly && p.Perm&protocol.PermWrite != 0
}

// writableBroker returns a Broker that accepts messages for the topic, the preferred one if possible.
func (rq *request) writableBroker(topic, preferred string) (chosen *doctor.Broker, err error) {
	for _, p := range rq.cluster.Parts(topic) {
		if isWritable(p) && (chosen == nil || p.Broker.Name == preferred) {
			chosen = p.Broker
		}
	}
	if chosen == nil {
		return nil, reject(http.StatusConflict, i18n.T("No Broker currently accepts messages for {1}.", topic))
	}
	return chosen, rq.authorize(rq.viewer, remoting.OnTopic(topic, protocol.Pub))
}
