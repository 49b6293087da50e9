// SPDX-License-Identifier: Apache-2.0

// querymessage.go: queryMsgById, queryMsgByUniqueKey, queryMsgByOffset, queryMsgByKey. Java: the classes of those names in
// tools.command.message. Codes: 11, 12, 33, 105, 106, 203, 208, 300, 307, 309, 310.

package mqadmin

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

func queryMsgByIDCommand() *command {
	return &command{
		name: "queryMsgById", class: "QueryMsgByIdSubCommand", text: "Query Message by Id.", run: queryMsgByID,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "i", long: "msgId", arg: true, required: true, text: "Message Id"},
			{short: "g", long: "consumerGroup", arg: true, text: "consumer group name"},
			{short: "d", long: "clientId", arg: true, text: "The consumer's client id"},
			{short: "s", long: "sendMessage", arg: true, text: "resend message"},
			{short: "u", long: "unitName", arg: true, text: "unit name"},
			{short: "f", long: "bodyFormat", arg: true, text: "print message body by the specified format"},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
		},
	}
}

func queryMsgByID(s *session, o parsedOptions) error {
	charset, err := bodyFormat(o)
	if err != nil {
		return err
	}
	all := []any{}
	for id := range strings.SplitSeq(o.text("i"), ",") {
		if id = strings.TrimSpace(id); id == "" {
			continue
		}
		var found any
		var err error
		switch {
		case o.has("g") && o.has("d"):
			if found, err = s.consumeDirectly(o, id); err == nil {
				s.printf("%v", found)
			}
		case o.has("s"):
			if !strings.EqualFold(o.text("s"), "true") {
				continue
			}
			found, err = s.resend(o, id)
		default:
			var m *adminclient.Message
			if m, err = s.FindByID(o.text("c"), o.text("t"), id); err == nil {
				found, err = s.showMessage(m, charset)
			}
		}
		if err != nil {
			return err
		}
		all = append(all, found)
	}
	return s.report(all)
}

// bodyFormat returns the character set of -f, or nil if bodies are not to be printed.
func bodyFormat(o parsedOptions) (*encoding.Decoder, error) {
	if o.text("f") == "" {
		return nil, nil
	}
	return charsetOf(o.text("f"))
}

// showMessage prints a message and its consumption status for each consumer group.
func (s *session) showMessage(m *adminclient.Message, charset *encoding.Decoder) (adminclient.MessageView, error) {
	s.printf("%-20s %s\n", "OffsetID:", m.MsgID)
	if err := s.showFields(m, m.ID()); err != nil {
		return adminclient.MessageView{}, err
	}
	if charset != nil {
		s.printf("%-20s %s\n", "Message Body:", multiline(textOf(m.Body, charset)))
	}
	return s.showTracks(m, "\n"), nil
}

// showFields prints the fields that all query commands show, and saves the body to a file.
func (s *session) showFields(m *adminclient.Message, file string) error {
	path, err := s.saveBody(m, file)
	if err != nil {
		return err
	}
	const layout = "2006-01-02 15:04:05,000"
	for _, field := range [][2]string{
		{"Topic:", m.Topic}, {"Tags:", "[" + cmp.Or(m.Tags(), "null") + "]"}, {"Keys:", "[" + cmp.Or(m.Keys(), "null") + "]"},
		{"Queue ID:", strconv.Itoa(int(m.QueueID))}, {"Queue Offset:", strconv.FormatInt(m.QueueOffset, 10)},
		{"CommitLog Offset:", strconv.FormatInt(m.PhyOffset, 10)}, {"Reconsume Times:", strconv.Itoa(int(m.ReconsumeTimes))},
		{"Born Timestamp:", formatTime(m.BornTimestampMs, layout)}, {"Store Timestamp:", formatTime(m.StoreTimestampMs, layout)},
		{"Born Host:", m.BornHost.String()}, {"Store Host:", m.StoreHost.String()}, {"System Flag:", strconv.Itoa(int(m.SysFlag))},
		{"Properties:", m.PropertiesText()}, {"Message Body Path:", path},
	} {
		s.printf("%-20s %s\n", field[0], field[1])
	}
	return nil
}

// showTracks prints a message's consumption status for each consumer group. An error does not end the command.
func (s *session) showTracks(m *adminclient.Message, end string) adminclient.MessageView {
	view := m.View(true)
	tracks, err := s.Tracks(m)
	switch {
	case err != nil:
		s.fail(err)
	case len(tracks) == 0:
		s.printf("\n\nWARN: No Consumer")
	default:
		s.printf("\n\n")
		for _, t := range tracks {
			s.printf("%s%s", t, multiline(end))
		}
	}
	view.Tracks = tracks
	return view
}

// saveBody writes the body to a file named name, or named after the offset message ID if name, which comes from a
// client, is unsafe. With JSON output it writes no file.
func (s *session) saveBody(m *adminclient.Message, name string) (string, error) {
	if s.json != nil {
		return "", nil
	}
	if !message.SafeName(name) {
		name = m.MsgID
	}
	return s.setup.Bodies + "/" + name, writeInto(s.setup.Bodies, name, m.Body)
}

func queryMsgByUniqueKeyCommand() *command {
	return &command{
		name: "queryMsgByUniqueKey", class: "QueryMsgByUniqueKeySubCommand", text: "Query Message by Unique key.", run: queryMsgByUniqueKey,
		options: []option{
			{short: "i", long: "msgId", arg: true, required: true, text: "Message Id"},
			{short: "g", long: "consumerGroup", arg: true, text: "consumer group name"},
			{short: "d", long: "clientId", arg: true, text: "The consumer's client id"},
			{short: "t", long: "topic", arg: true, required: true, text: "The topic of msg"},
			{short: "a", long: "showAll", text: "Print all message, the limit is 32"},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
			{short: "s", long: "startTime", arg: true, text: "startTime"},
			{short: "e", long: "endTime", arg: true, text: "endTime"},
		},
	}
}

func queryMsgByUniqueKey(s *session, o parsedOptions) error {
	if o.has("g") && o.has("d") {
		result, err := s.consumeDirectly(o, o.text("i"))
		if err != nil {
			return err
		}
		s.printf("%s", result)
		return s.report([]any{result})
	}
	const around = 36 * time.Hour
	now := s.Clock.Now()
	q := adminclient.Query{
		Topic: o.text("t"), Cluster: o.text("c"), Key: o.text("i"), Kind: adminclient.IndexedIDs, Most: adminclient.MaxSameID,
		FromMs: now.Add(-around).UnixMilli(), ToMs: now.Add(around).UnixMilli(),
	}
	if o.text("s") != "" && o.text("e") != "" {
		if err := s.readTimes(o, map[string]*int64{"s": &q.FromMs, "e": &q.ToMs}); err != nil {
			return err
		}
	}
	found, err := s.Query(q)
	if err != nil {
		return err
	}
	slices.SortStableFunc(found, func(a, b *adminclient.Message) int { return cmp.Compare(a.StoreTimestampMs, b.StoreTimestampMs) })
	if !o.has("a") {
		found = found[:1]
	}
	var all []adminclient.MessageView
	for i, m := range found {
		file := m.ID()
		if i > 0 {
			file += "_" + strconv.Itoa(i)
		}
		if err := s.showFields(m, file); err != nil {
			return err
		}
		all = append(all, s.showTracks(m, ""))
	}
	return s.report(all)
}

// readTimes parses the given timestamp options (milliseconds) into fields.
func (s *session) readTimes(o parsedOptions, fields map[string]*int64) error {
	for _, key := range []string{"b", "e", "s"} {
		if field := fields[key]; field != nil && o.has(key) {
			ms, err := adminclient.LongNumber(o.text(key))
			if err != nil {
				return err
			}
			s.warnIfSeconds(ms)
			*field = ms
		}
	}
	return nil
}

func queryMsgByOffsetCommand() *command {
	return &command{
		name: "queryMsgByOffset", class: "QueryMsgByOffsetSubCommand", text: "Query Message by offset.", run: queryMsgByOffset,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "topic name"},
			{short: "b", long: "brokerName", arg: true, required: true, text: "Broker Name"},
			{short: "i", long: "queueId", arg: true, required: true, text: "Queue Id"},
			{short: "o", long: "offset", arg: true, required: true, text: "Queue Offset"},
			{short: "f", long: "bodyFormat", arg: true, text: "print message body by the specified format"},
			{short: "r", long: "routeTopic", arg: true, text: "the topic which is used to find route info"},
		},
	}
}

func queryMsgByOffset(s *session, o parsedOptions) error {
	queue, err := parseInt32(o.text("i"))
	if err != nil {
		return err
	}
	offset, err := adminclient.LongNumber(o.text("o"))
	if err != nil {
		return err
	}
	charset, err := bodyFormat(o)
	if err != nil {
		return err
	}
	route, err := s.pullRoute(cmp.Or(o.text("r"), o.text("t")), o.text("b"))
	if err != nil {
		return err
	}
	p := puller{session: s, subscription: protocol.SubscribeAll, route: route}
	pulled, err := p.pull(protocol.MessageQueue{Topic: o.text("t"), BrokerName: o.text("b"), QueueID: queue}, offset, 1)
	if err != nil {
		return err
	}
	if pulled.Skipped != nil {
		return pulled.Skipped
	}
	// At a gap, the Broker returns the next message. That of a light queue has the offset in its parent topic.
	if len(pulled.Messages) > 0 && pulled.Messages[0].Topic == o.text("t") && pulled.Messages[0].QueueOffset > offset {
		pulled.Messages = nil
	}
	if len(pulled.Messages) == 0 {
		s.fail(fmt.Errorf("there is no message at offset %d of queue %d at %s", offset, queue, o.text("b")))
	}
	all := []adminclient.MessageView{}
	for _, m := range pulled.Messages {
		view, err := s.showMessage(m, charset)
		if err != nil {
			return err
		}
		all = append(all, view)
	}
	return s.report(all)
}

func queryMsgByKeyCommand() *command {
	return &command{
		name: "queryMsgByKey", class: "QueryMsgByKeySubCommand", text: "Query Message by Key.", run: queryMsgByKey,
		options: []option{
			{short: "t", long: "topic", arg: true, required: true, text: "Topic name"},
			{short: "k", long: "msgKey", arg: true, required: true, text: "Message Key"},
			{short: "b", long: "beginTimestamp", arg: true, text: "Begin timestamp(ms). default:0, eg:1676730526212"},
			{short: "e", long: "endTimestamp", arg: true, text: "End timestamp(ms). default:Long.MAX_VALUE, eg:1676730526212"},
			{short: "m", long: "maxNum", arg: true, text: "The maximum number of messages returned by the query, default:64"},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
			{short: "p", long: "keyType", arg: true, text: "Index key type, default index key type is K, you can use K for keys OR T for tags"},
			{short: "l", long: "lastKey", arg: true, text: "Last Key"},
		},
	}
}

const defaultQueryMax = 64 // how many messages a query returns by default

func queryMsgByKey(s *session, o parsedOptions) error {
	q := adminclient.Query{Topic: o.text("t"), Cluster: o.text("c"), Key: o.text("k"), Kind: adminclient.IndexedKeys, After: o.text("l"), Most: defaultQueryMax, ToMs: math.MaxInt64}
	if err := s.readTimes(o, map[string]*int64{"b": &q.FromMs, "e": &q.ToMs}); err != nil {
		return err
	}
	var err error
	if o.has("m") {
		if q.Most, err = parseInt32(o.text("m")); err != nil {
			return err
		}
	}
	if o.has("p") {
		if q.Kind = o.text("p"); q.Kind != adminclient.IndexedKeys && q.Kind != adminclient.IndexedTags {
			return s.abort("index type error, just support K for keys or T for tags")
		}
	}
	found, err := s.Query(q)
	if err != nil {
		return err
	}
	s.printf("%-50s %4s %40s %-200s\n", "#Message ID", "#QID", "#Offset", "#IndexKey")
	var all []adminclient.MessageView
	for _, m := range found {
		const hour = int64(time.Hour / time.Millisecond)
		index := fmt.Sprintf("%d@%s@%s@%s@%s@%d", m.StoreTimestampMs/hour*hour, q.Topic, q.Kind, q.Key, m.ID(), m.PhyOffset)
		s.printf("%-50s %4d %40d %-200s\n", m.ID(), m.QueueID, m.QueueOffset, index)
		all = append(all, m.View(true))
	}
	return s.report(all)
}
