// SPDX-License-Identifier: Apache-2.0

// lite.go: the position of a lite group, which has an offset in each lite topic instead of the parent topic's queues.

package messagetrack

import (
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// litePosition returns the group's position in the lite topic of m. isLite is false for an ordinary group.
func (g *groupTrace) litePosition(m *adminclient.Message) position {
	name := property(m, message.PropLiteTopic)
	request := adminclient.Request(protocol.GetLiteGroupInfo, protocol.LiteGroupInfoHeader{Group: g.name, LiteTopic: name})
	info, err := adminclient.Decode[protocol.LiteGroupInfo](g.Admin.CallBroker(m.Holder.Addr, request))
	if err != nil {
		return position{err: err, isLite: adminclient.CodeOf(err) != protocol.InvalidParameter}
	}
	queues, offsets := strings.Split(property(m, message.PropInnerMultiDispatch), ","), strings.Split(property(m, message.PropInnerMultiOffset), ",")
	at := slices.Index(queues, message.LMQPrefix+"$"+info.ParentTopic+"$"+name)
	if at < 0 || at >= len(offsets) {
		return position{isLite: true, lite: new(outcome(NotSubscribed, doctor.Warning, i18n.T("Not consumed: the group reads only the lite topics of {1}", info.ParentTopic)))}
	}
	p := position{isLite: true, liteOffset: number(offsets[at])}
	request = adminclient.Request(protocol.GetLiteTopicInfo, protocol.LiteTopicInfoHeader{ParentTopic: m.Topic, LiteTopic: name})
	topic, err := adminclient.Decode[protocol.LiteTopicInfo](g.Admin.CallBroker(m.Holder.Addr, request))
	if p.err = err; err != nil {
		return p
	}
	if info.Offsets != nil {
		p.hasOffset, p.next, p.end = true, info.Offsets.ConsumerOffset, info.Offsets.BrokerOffset
	}
	switch {
	case info.Lag < 0 || p.liteOffset < topic.Offsets.MinOffset:
		p.lite = new(outcome(Expired, doctor.Warning, i18n.T("Expired: the lite topic {1} was deleted with its offsets", name)))
		p.lite.addCaveat(i18n.T("The group may have consumed it before."))
	case p.next <= p.liteOffset && !slices.ContainsFunc(topic.Subscribers, func(s protocol.LiteSubscriber) bool { return s.Group == g.name }):
		p.lite = new(outcome(NotSubscribed, doctor.Warning, i18n.T("Not consumed: no consumer of the group subscribes to the lite topic {1}", name)))
	}
	return p
}
