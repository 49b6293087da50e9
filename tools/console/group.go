// SPDX-License-Identifier: Apache-2.0

// group.go: the page of a consumer group, and the page of one of its consumers.

package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) findGroup(name string) (*doctor.Group, error) {
	if g := rq.cluster.Group(name); g != nil {
		return g, rq.authorize(rq.viewer, remoting.OnGroup(name, protocol.Get))
	}
	return nil, reject(http.StatusNotFound, i18n.T("The group {1} does not exist on any reachable Broker.", name))
}

func (rq *request) group() (*page, error) {
	g, err := rq.findGroup(rq.form.Get("name"))
	if err != nil {
		return nil, err
	}
	p := &page{Nav: "groups", Live: true, Title: g.Name, Lead: i18n.T("Consumer group"), Findings: rq.findings(func(f *doctor.Finding) bool { return f.Group == g })}
	queues, isLite := rq.liteTable(g)
	if rq.mayChange() && !isLite {
		p.Actions = append(p.Actions, cell{Text: i18n.T("Reset offset…"), Link: pageURL("offsets", "group", g.Name)})
	}
	if _, all, _ := g.DeadLetters(); all > 0 {
		p.Actions = append(p.Actions, cell{Text: i18n.T("Dead letters ({1})", all), Link: pageURL("dead", "group", g.Name)})
	}
	p.Actions = append(p.Actions, cell{Text: i18n.T("Trace a message"), Link: pageURL("trace", "group", g.Name)})
	p.Actions = append(p.Actions, cell{Text: i18n.T("Settings"), Link: pageURL("group-settings", "name", g.Name)})
	responses := make([]*protocol.ConsumeStats, len(g.Brokers))
	adminclient.Each(g.Brokers, func(i int, b *doctor.Broker) {
		stats, err := rq.ConsumeStatsAt(b.Addr, g.Name, "")
		if !rq.failed(b.Name, err) {
			responses[i] = stats
		}
	})
	offsets, unreachable := map[protocol.MessageQueue]protocol.ConsumeOffset{}, slices.Clone(g.Silent)
	for i, stats := range responses {
		if name := g.Brokers[i].Name; stats == nil && !slices.Contains(unreachable, name) {
			unreachable = append(unreachable, name)
		} else if stats != nil && !g.Broadcasts() {
			maps.Copy(offsets, stats.OffsetTable)
		}
	}
	var lag int64
	showsClients := len(g.Clients) > 0 && (g.Broadcasts() || g.Online == nil)
	if g.Broadcasts() {
		lag = g.ClientLag()
	}
	for mq, at := range offsets {
		at.ConsumerOffset = max(at.ConsumerOffset, g.ExpiredBefore[mq])
		offsets[mq], lag = at, lag+lagOf(at)
	}
	inflight := min(rq.inflight(g), lag)
	rates := rq.groupRates(g)
	p.Charts = rq.chartsOf("", g.Name)
	p.Tiles = []tile{
		{i18n.T("Lag"), sum(lag, unreachable)}, {i18n.T("In flight"), sum(inflight, unreachable)}, {i18n.T("Oldest"), durationCell(rq.oldest(g))},
		{i18n.T("Delivered/s"), rates.delivered}, {i18n.T("Consumed/s"), rates.consumed},
		{i18n.T("Failed/s"), rates.failed}, {i18n.T("Consumers"), rq.consumerCount(g)},
	}
	consumers, owners := rq.consumerTable(g)
	if showsClients {
		queues = rq.broadcastTable(g)
	} else if !isLite {
		queues = rq.queueTable(g, offsets, owners)
	}
	p.add(queues, consumers, rq.balanceTable(g))
	p.add(rq.discardTables(i18n.T("Not delivered"), rq.cluster.DiscardsOf(g))...)
	return p, nil
}

var beyondTheEnd = cell{Text: i18n.T("offset is beyond the end of the queue"), Level: doctor.Warning}

func lagOf(at protocol.ConsumeOffset) int64 { return max(at.BrokerOffset-at.ConsumerOffset, 0) }

func (rq *request) queueTable(g *doctor.Group, offsets map[protocol.MessageQueue]protocol.ConsumeOffset, owners map[protocol.MessageQueue]cell) section {
	s := section{Title: i18n.T("Queues"), Empty: i18n.T("The group has no offsets on the Brokers. Broadcasting consumers store their own."), Columns: []column{
		textColumn(i18n.T("Topic")), textColumn(i18n.T("Queue")), textColumn(i18n.T("Consumer")), numberColumn(i18n.T("Offset")), numberColumn(i18n.T("Lag")), numberColumn(i18n.T("Oldest")), textColumn(i18n.T("State")),
	}}
	queues := adminclient.SortQueues(offsets)
	slices.SortStableFunc(queues, func(a, b protocol.MessageQueue) int { // retry topics, whose names contain %, sort last
		return cmp.Or(cmp.Compare(lagOf(offsets[b]), lagOf(offsets[a])), cmp.Compare(strings.Count(a.Topic, "%"), strings.Count(b.Topic, "%")))
	})
	for _, mq := range paged(rq, &s, queues) {
		at, oldest, state := offsets[mq], dash, text(i18n.T("caught up"))
		if lagOf(at) > 0 {
			q, next := cmp.Or(g.Behind[mq], &doctor.Queue{}), at.ConsumerOffset
			if q.Offset == next {
				next = q.Next()
			}
			position := []string{"topic", mq.Topic, "broker", mq.BrokerName, "queue", decimal(mq.QueueID), "offset", decimal(next)}
			state = cell{Text: i18n.T("Next message"), Link: pageURL("message", position...)}
			if oldest = durationCell(q.Oldest); (q.StandsStill() || q.BlockedByMessage()) && q.Offset == at.ConsumerOffset {
				if state = (cell{Text: i18n.T("stalled"), Level: doctor.Warning, More: []cell{state}}); q.StandsStill() {
					state.Level = doctor.Critical
				}
				if rq.mayChange() && q.BlockedByMessage() {
					skip := values("change", "offsets", "group", g.Name, "topic", mq.Topic, "to", "places", "place", formatPosition(mq, next+1))
					state.More = append(state.More, cell{Text: i18n.T("Skip…"), Plan: skip})
				}
			}
		}
		if _, beyond := g.Beyond[mq]; beyond && at.ConsumerOffset > at.BrokerOffset {
			state = beyondTheEnd
		}
		owner, known := owners[mq]
		if !known {
			owner = dash
		}
		s.add(topicLink(mq.Topic), text(queueName(mq)), owner, text(at.ConsumerOffset), text(lagOf(at)), oldest, state)
	}
	return s
}

// consumerTable lists a group's consumers, and maps each queue to its consumer if that one responds in time.
func (rq *request) consumerTable(g *doctor.Group) (section, map[protocol.MessageQueue]cell) {
	s := section{Title: i18n.T("Consumers"), Empty: i18n.T("No consumer is connected."), Columns: []column{
		textColumn(i18n.T("Client")), textColumn(i18n.T("Address")), textColumn(i18n.T("Version")),
		textColumn(i18n.T("Started")), textColumn(i18n.T("Subscriptions")),
	}}
	if g.Unasked {
		s.Empty = unknown.Text
	}
	if g.Online == nil {
		return s, nil
	}
	clients := first(pageRows, slices.SortedFunc(slices.Values(g.Online.ConnectionSet), func(a, b protocol.Connection) int { return cmp.Compare(a.ClientID, b.ClientID) }))
	if len(clients) < g.Consumers() {
		s.Links = []cell{text(i18n.T("{1} to {2} of {3}", 1, len(clients), g.Consumers()))}
	}
	infos, inTime, quick := make([]*adminclient.RunningInfo, len(clients)), rq.searchBudget(), rq.Admin
	quick.Timeout = searchTime
	adminclient.Each(clients, func(i int, c protocol.Connection) {
		if inTime() {
			// on failure, the consumer's row says "no response"
			infos[i], _ = quick.RunningAt(g.Via.Addr, g.Name, c.ClientID, false)
		}
	})
	owners := map[protocol.MessageQueue]cell{}
	// Fall back to the group's subscriptions, because gRPC clients do not report their own.
	ofGroup := adminclient.RunningInfo{SubscriptionSet: slices.Collect(maps.Values(g.Online.SubscriptionTable))}
	for i, c := range clients {
		name := cell{Text: c.ClientID, Link: pageURL("consumer", "group", g.Name, "client", clientKey(c.ClientID))}
		started, topics := dash, cell{Text: i18n.T("no response"), Level: doctor.Warning}
		if info := infos[i]; info != nil {
			ms, _ := strconv.ParseInt(string(info.Properties["PROP_CONSUMER_START_TIMESTAMP"]), 10, 64)
			started, topics = rq.age(ms), text(cmp.Or(info.Topics(), ofGroup.Topics()))
			for mq := range info.MQTable {
				owners[mq] = name
			}
		}
		s.add(name, text(c.ClientAddr), text(fmt.Sprint(c.Language, " ", compat.VersionName(c.Version))), started, topics)
	}
	return s, owners
}

// clientKey is a short hash of a client ID for URLs and forms; the ID itself is arbitrary text of any length.
func clientKey(id string) string {
	hash := sha256.Sum256([]byte(id))
	return hex.EncodeToString(hash[:12])
}

func (rq *request) findConsumer(group, key string) (g *doctor.Group, clientID string, err error) {
	if g, err = rq.findGroup(group); err != nil {
		return nil, "", err
	}
	for i := range g.Consumers() {
		if id := g.Online.ConnectionSet[i].ClientID; clientKey(id) == key {
			return g, id, nil
		}
	}
	return nil, "", reject(http.StatusNotFound, i18n.T("That consumer is no longer connected."))
}

func (rq *request) consumer() (*page, error) {
	const maxReportRunes = 512 << 10
	g, id, err := rq.findConsumer(rq.form.Get("group"), rq.form.Get("client"))
	if err != nil {
		return nil, err
	}
	rq.Timeout = pageTimeout
	info, err := rq.RunningAt(g.Via.Addr, g.Name, id, true)
	if err != nil {
		return nil, err
	}
	dump, busy := sortThreads(info.Jstack, g.Name)
	threads := section{Title: i18n.T("Threads"), Code: i18n.Lines(i18n.Shorten(dump, maxReportRunes))}
	if info.Jstack = ""; dump == "" {
		threads.Lead = i18n.T("This client does not report its threads.")
	} else if busy > 0 {
		threads.Lead = i18n.T("{1} {1|thread is|threads are} consuming a message and listed first.", busy)
	}
	doctor.Mask(info.Properties)
	doctor.Mask(info.UserConsumerInfo)
	return &page{Nav: "groups", Title: id, Lead: i18n.T("Consumer of {1}", g.Name), Actions: []cell{groupLink(g.Name)}, Sections: []section{
		{Title: i18n.T("Settings, queues and rates"), Folded: true, Code: i18n.Lines(i18n.Shorten(info.String(), maxReportRunes))}, threads,
	}}, nil
}
