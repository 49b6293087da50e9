// SPDX-License-Identifier: Apache-2.0

// consumerstatus.go: consumerStatus prints the runtime status that a group's consumers report. Java:
// ConsumerStatusSubCommand, ConsumerRunningInfo. Codes: 105, 203, 307.

package mqadmin

import (
	"strconv"
	"strings"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

func consumerStatusCommand() *command {
	return &command{
		name: "consumerStatus", class: "ConsumerStatusSubCommand", text: "Query consumer's internal data structure.", run: consumerStatus,
		options: []option{
			{short: "g", long: "consumerGroup", arg: true, required: true, text: "consumer group name"},
			{short: "i", long: "clientId", arg: true, text: "The consumer's client id"},
			{short: "b", long: "brokerAddr", arg: true, text: "broker address"},
			{short: "s", long: "jstack", text: "Run jstack command in the consumer progress"},
		},
	}
}

// clientStatus is the JSON form of one consumer's status.
type clientStatus struct {
	connectedClient
	Report           string        `json:"report"` // the text that Java's mqadmin prints
	SubscriptionSame bool          `json:"subscriptionSame"`
	Queues           []queueStatus `json:"queues"`
}

type queueStatus struct {
	protocol.MessageQueue
	adminclient.HeldQueue
}

func consumerStatus(s *session, o parsedOptions) error {
	group := o.text("g")
	if o.has("i") {
		info, err := s.Running(group, o.text("i"), o.has("s"))
		if err != nil {
			return err
		}
		s.printf("%s", info)
		return s.report([]clientStatus{statusOf(connectedClient{ClientID: o.text("i")}, info, true)})
	}
	online, err := s.consumersOf(o)
	if err != nil {
		return err
	}
	now := s.Clock.Now().UnixMilli()
	folder := strconv.FormatInt(now, 10)
	clients := connectedClients(online.ConnectionSet)
	s.warnDuplicateClientIDs(clients)
	s.warnIdleConsumers(online)
	s.printf("%-10s %-40s %-20s %s\n", "#Index", "#ClientId", "#Version", "#ConsumerRunningInfoFile")
	var all []clientStatus
	infos := map[string]*adminclient.RunningInfo{}
	same := true
	for _, c := range clients {
		info, err := s.Running(group, c.ClientID, o.has("s"))
		if err == nil && s.json == nil {
			// Like Java's mqadmin, save each consumer's status in its own file.
			err = writeInto(folder, strings.ReplaceAll(c.ClientID, "/", "_"), []byte(info.String()))
		}
		if err != nil {
			s.fail(err)
			continue
		}
		infos[c.ClientID] = info
		s.printf("%-10d %-40s %-20s %s\n", len(infos), c.ClientID, c.VersionDesc, folder+"/"+c.ClientID)
		same = same && (len(all) == 0 || !info.Settled(now) || info.Topics() == infos[all[0].ClientID].Topics())
		all = append(all, statusOf(c, info, same))
	}
	switch {
	case len(all) == 0:
	case same:
		s.printf("\n\nSame subscription in the same group of consumer\n\nRebalance OK\n")
		for _, c := range all {
			s.printf("%s", infos[c.ClientID].Stuck(escape(c.ClientID), now))
		}
	default:
		s.printf("\n\nWARN: Different subscription in the same group of consumer!!!")
	}
	return s.report(all)
}

func statusOf(c connectedClient, info *adminclient.RunningInfo, same bool) clientStatus {
	status := clientStatus{connectedClient: c, Report: info.String(), SubscriptionSame: same}
	for _, mq := range adminclient.SortQueues(info.MQTable) {
		status.Queues = append(status.Queues, queueStatus{mq, info.MQTable[mq]})
	}
	return status
}
