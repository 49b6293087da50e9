// SPDX-License-Identifier: Apache-2.0

// message.go: the page of one message, and direct delivery to one consumer (CONSUME_MESSAGE_DIRECTLY).

package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
	"rocketd/tools/messagetrack"
)

func messageValues(m *adminclient.Message) url.Values {
	return values("topic", m.Topic, "broker", m.Holder.Name, "id", m.MsgID)
}

func messageLink(m *adminclient.Message) cell {
	return cell{Text: strings.Clone(i18n.Shorten(m.ID(), 80)), ID: true, Link: "message?" + messageValues(m).Encode()}
}

// placeOf names a message's topic, and its position unless it has none there yet.
func placeOf(m *adminclient.Message) i18n.List {
	if isHeld(m) {
		return i18n.List{realTopic(m), m.Holder.Name}
	}
	return i18n.List{m.Topic, positionOf(m)}
}

func errNoMessage() error {
	return reject(http.StatusNotFound, i18n.T("There is no such message. It may have expired."))
}

// messageByID finds a message by its offset message ID.
func (rq *request) messageByID(broker, topic, id string) (*adminclient.Message, error) {
	m, err := messagetrack.ByOffsetID(&rq.Admin, rq.cluster, broker, topic, id)
	if errors.Is(err, adminclient.ErrUnreadable) { // its text names a topic that the viewer may have no permission for
		return nil, fmt.Errorf("the message %s is %w: its record is damaged", id, adminclient.ErrUnreadable)
	}
	if m == nil {
		return nil, cmp.Or(err, errNoMessage())
	}
	return m, rq.authorize(rq.viewer, remoting.OnTopic(realTopic(m), protocol.Get)) // a Java Broker does not check the real topic
}

func (rq *request) messageIn(addr string, mq protocol.MessageQueue, offset int64) (found *adminclient.Message, err error) {
	err = rq.ReadAll(addr, mq, offset, offset+1, func(m *adminclient.Message) bool { found = m; return false })
	if err == nil && found == nil {
		err = errNoMessage()
	}
	return found, err
}

// formMessage returns the message that the form identifies, by ID or by queue and offset.
func (rq *request) formMessage() (*adminclient.Message, error) {
	if rq.form.Has("id") {
		return rq.messageByID(rq.form.Get("broker"), rq.form.Get("topic"), rq.form.Get("id"))
	}
	b, err := rq.findBroker(rq.form.Get("broker"))
	if err != nil {
		return nil, err
	}
	return rq.messageIn(b.Addr, protocol.MessageQueue{Topic: rq.form.Get("topic"), BrokerName: b.Name, QueueID: int32(rq.number("queue"))}, rq.number("offset"))
}

func (rq *request) message() (*page, error) {
	m, err := rq.formMessage()
	if err != nil && rq.form.Has("id") && !rq.form.Has("broker") { // the ID may be a client-generated one
		return rq.seeOther(pageURL("search", "q", rq.form.Get("id")))
	}
	if errors.Is(err, adminclient.ErrUnreadable) {
		return nil, reject(http.StatusConflict, i18n.T("The message is unreadable: its record is damaged, and fails the Broker's CRC check."))
	}
	if err != nil {
		return nil, err
	}
	p := &page{Nav: "messages", Title: i18n.T("Message {1}", i18n.Shorten(cmp.Or(m.Keys(), m.ID()), 60)), Lead: placeOf(m)}
	p.add(rq.traceTable(rq.tracer().Follow(m)), section{Facts: []tile{
		{i18n.T("Message ID"), cell{Text: m.ID(), ID: true}}, {i18n.T("Offset message ID"), cell{Text: m.MsgID, ID: true}},
		{i18n.T("Topic"), topicLink(realTopic(m))}, {i18n.T("Keys"), text(cmp.Or(m.Keys(), "–"))}, {i18n.T("Tag"), text(cmp.Or(m.Tags(), "–"))},
	}})
	p.add(rq.contentSections(m)...)
	consumer := field{Label: i18n.T("Consumer"), Name: "consumer"}
	for _, r := range rq.readersOf(m.Topic) {
		for i := range min(r.Group.Consumers(), pageRows) {
			if id := r.Group.Online.ConnectionSet[i].ClientID; r.Group.Online.ConsumeType != protocol.ConsumeActively {
				consumer.Options = append(consumer.Options, option{clientKey(id) + "/" + r.Group.Name, i18n.List{r.Group.Name, id}})
			}
		}
	}
	if rq.mayChange() && consumer.Options != nil {
		p.add(section{Title: i18n.T("Deliver to one consumer"), Folded: true, Form: planForm("hand", messageValues(m), consumer)})
	}
	return p, nil
}

func propertiesSection(properties map[string]string) section {
	s := section{Title: i18n.T("Properties ({1})", len(properties))}
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		s.Facts = append(s.Facts, tile{name, text(i18n.Lines(properties[name]))})
	}
	return s
}

func (rq *request) planConsumeDirectly() (*plan, error) {
	m, err := rq.formMessage()
	key, group, _ := strings.Cut(rq.form.Get("consumer"), "/")
	_, client, consumerErr := rq.findConsumer(group, key)
	if err = cmp.Or(err, consumerErr); err != nil {
		return nil, err
	}
	m.Body = nil
	p := &plan{title: i18n.T("Deliver 1 message to a consumer of {1}", group), back: messageLink(m).Link}
	p.commands = []string{rq.command("queryMsgById", "-t", m.Topic, "-i", m.MsgID, "-g", group, "-d", client)}
	p.notice(doctor.Warning, i18n.T("The consumer may process the message twice, because the group's offsets do not change."))
	p.add(section{Facts: []tile{{i18n.T("Message"), messageLink(m)}, {i18n.T("Consumer"), text(client)}}})
	p.execute = func(rq *request, o *outcome) error {
		rq.Timeout, o.details = pageTimeout, i18n.English.Text(i18n.List{m.MsgID, client})
		resp, err := rq.ConsumeDirectly(m, m.Topic, group, client)
		if err != nil {
			return err
		}
		o.result, o.failed = i18n.T("The consumer returned {1} after {2} ms.", resp.ConsumeResult, resp.SpentTimeMs), resp.ConsumeResult != "CR_SUCCESS"
		if resp.Remark != nil && *resp.Remark != "" {
			o.add(section{Code: i18n.Lines(i18n.Shorten(*resp.Remark, maxShownBytes))})
		}
		return nil
	}
	return p, nil
}
