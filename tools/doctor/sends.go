// SPDX-License-Identifier: Apache-2.0

// sends.go: findings about sends that fail, from the Brokers' records of rejected requests and from topic settings.

package doctor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// rejection is a series of requests that were rejected for the same cause, and the server that reported it.
type rejection struct {
	diagnostics.Rejection
	broker *Broker // nil for a NameServer or a controller
	server string
}

// serverName names the server that has rejected the requests.
func (r rejection) serverName() string {
	if r.Proxy != "" {
		return "Proxy " + r.Proxy
	}
	return r.server
}

// transient reports whether the cause also occurs in a burst, a restart or a failover.
func (r rejection) transient() bool {
	return slices.Contains([]string{
		diagnostics.CauseReplicas, diagnostics.CauseFlush, diagnostics.CauseRateLimit, diagnostics.CauseBusy, diagnostics.CauseUnavailable,
	}, r.Cause)
}

func (s *Snapshot) recent(r rejection) bool { return millis(r.LastMs) <= s.limits.FailureWindow }

// sustained reports whether requests were rejected for longer than FailureDuration, unlike in a burst or a restart.
func (s *Snapshot) sustained(r rejection) bool {
	lasted := time.Duration(r.Seconds) * time.Second
	if r.mayBeColdRead() {
		lasted = max(lasted, min(time.Duration(r.Seconds)*coldReadPeriod, millis(r.FirstMs-r.LastMs)))
	}
	return lasted > s.limits.FailureDuration
}

// coldReadPeriod is how long cold-data flow control delays a pull. The Broker counts only the first second of it.
const coldReadPeriod = 5 * time.Second

// mayBeColdRead reports whether a Broker with cold-data flow control has throttled the requests of consumers.
func (r rejection) mayBeColdRead() bool {
	return r.Kind == diagnostics.RejectedRead && r.Cause == diagnostics.CauseRateLimit && r.broker != nil && r.broker.hasKey("coldDataFlowControlEnable")
}

// recentRejections returns the Brokers' recent series of rejected requests, the longest first. Transient causes, such
// as a rate limit, count only if they persist.
func (s *Snapshot) recentRejections(of func(*diagnostics.BrokerReport) []diagnostics.Rejection) (all []rejection) {
	for _, b := range s.Brokers {
		if b.Err != nil || b.report == nil {
			continue
		}
		for _, entry := range of(b.report) {
			r := rejection{entry, b, b.Name}
			if millis(r.LastMs) <= s.limits.FailureWindow && (!r.transient() || s.sustained(r)) {
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, compareRejections)
	return all
}

func compareRejections(a, b rejection) int {
	return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Cause, b.Cause))
}

func (r rejection) evidence() i18n.Phrase {
	counted := i18n.T("{1} rejected {2} {2|request|requests}, the first one {3} ago and the last one {4} ago.", r.serverName(), r.Count, millis(r.FirstMs), millis(r.LastMs))
	if r.Kind == diagnostics.RejectedConnection {
		counted = i18n.T("{1} rejected {2} {2|connection|connections}, the first one {3} ago and the last one {4} ago.", r.serverName(), r.Count, millis(r.FirstMs), millis(r.LastMs))
	}
	if r.Kind == diagnostics.RejectedSend && (r.Cause == diagnostics.CauseReplicas || r.Cause == diagnostics.CauseFlush) {
		counted = i18n.T("{1} did not confirm {2} {2|send|sends}, the first one {3} ago and the last one {4} ago. After a timeout the message is stored, so a resend is a duplicate, unless it is a half message: the client rolls that back.",
			r.serverName(), r.Count, millis(r.FirstMs), millis(r.LastMs))
	}
	if r.Request == diagnostics.HeartbeatRequest && r.Denial.Authenticated() {
		counted = i18n.T("{1} They are heartbeats. One heartbeat covers all groups of a client instance, so a denial for one group keeps the others from registering too.", counted)
	} else if r.Request != "" {
		counted = i18n.T("{1} Request: {2}.", counted, r.Request)
	}
	if len(r.Clients) > 0 {
		counted = i18n.T("{1} Clients: {2}.", counted, strings.Join(r.Clients, ", "))
	}
	if r.Oneway && r.Kind == diagnostics.RejectedSend {
		counted = i18n.T("{1} The producer sends one-way, so it sees no error and the messages are lost.", counted)
	}
	if r.Remark == "" {
		return counted
	}
	return i18n.T("{1} Reason: {2}", counted, r.Remark)
}

// explain returns the cause of a rejection and its remedy.
func (r rejection) explain() (cause, remedy i18n.Phrase, command string) {
	atBroker := func(command string) string {
		if r.broker == nil || r.Proxy != "" {
			return ""
		}
		return i18n.Command(command, "-b", r.broker.Addr)
	}
	config := atBroker("getBrokerConfig")
	switch byBroker := config != ""; {
	case !byBroker && (r.Cause == diagnostics.CauseBusy || r.Cause == diagnostics.CauseUnavailable):
		return i18n.T("{1} cannot serve the request", r.serverName()), i18n.T("Check the log of {1}, and the servers that it depends on.", r.serverName()), ""
	case r.mayBeColdRead():
		remedy = i18n.T("Raise consumeLimits or, for cold data, cgColdReadThreshold, globalColdReadThreshold or the group's own threshold.")
		return i18n.T("a rate limit is exceeded"), remedy, atBroker("getColdDataFlowCtrInfo")
	case r.Failure == failure.OtherBroker:
		cause, remedy = r.explainOther()
		return cause, remedy, ""
	case r.Failure == failure.OtherNamespace:
		return i18n.T("the topic or group belongs to another namespace"),
			i18n.T("Declare the client's namespace with mqadmin updateNamespace, or correct it in the client."), i18n.Command("namespaceList")
	case r.Failure == failure.PullDisabled: // its response code is not NoPermission
		return r.explainPermission(config)
	case byBroker && r.broker.ID != adminclient.MasterID && r.Failure == failure.NotServed:
		return i18n.T("the Broker is a slave"), i18n.T("Check that a master with the same brokerName is running. A slave accepts no sends, and serves consumers only with slaveReadEnable=true."), ""
	}
	switch r.Cause {
	case diagnostics.CauseACL:
		return r.explainDenial()
	case diagnostics.CausePermission:
		return r.explainPermission(config)
	case diagnostics.CauseNoTopic:
		return i18n.T("the topic does not exist"), i18n.T("Create the topic, or correct its name in the client."), i18n.Command("topicList")
	case diagnostics.CauseNoGroup:
		return i18n.T("the consumer group does not exist"), i18n.T("Create the group with updateSubGroup."), ""
	case diagnostics.CauseInvalid:
		cause, remedy = explainInvalid(r.Failure)
		return cause, remedy, config
	case diagnostics.CauseDiskFull:
		return i18n.T("the Broker's disk is full"), i18n.T("Free disk space on the Broker."), atBroker("brokerStatus")
	case diagnostics.CauseReplicas:
		return i18n.T("too few replicas are in sync"), i18n.T("Check that the slaves run and keep up."), atBroker("haStatus")
	case diagnostics.CauseFlush:
		return i18n.T("the Broker's disk is too slow"), i18n.T("Check the Broker's disk and its broker.log."), ""
	case diagnostics.CauseRateLimit:
		return i18n.T("a rate limit is exceeded"), i18n.T("Raise sendLimits or consumeLimits, or reduce the client's rate."), config
	case diagnostics.CauseBusy:
		return i18n.T("the Broker is overloaded"), i18n.T("Check the Broker's disk and CPU, or add Brokers."), atBroker("brokerStatus")
	case diagnostics.CauseUnavailable:
		return i18n.T("the Broker cannot serve the request"), i18n.T("Check the Broker's broker.log."), ""
	}
	cause, remedy = r.explainOther()
	return cause, remedy, ""
}

// settingChanges has the command that changes each setting that can forbid a request.
var settingChanges = map[failure.Cause]string{
	failure.FilterDisabled:       "updateBrokerConfig -k enablePropertyFilter -v true",
	failure.BroadcastDisabled:    "updateSubGroup --keep -d true",
	failure.ConsumeDisabled:      "updateSubGroup --keep -s true",
	failure.LitePullDisabled:     "updateBrokerConfig -k litePullMessageEnable -v true",
	failure.TransactionsDisabled: "updateBrokerConfig -k rejectTransactionMessage -v false",
	failure.RecallDisabled:       "updateBrokerConfig -k recallMessageEnable -v true",
	failure.PullDisabled:         "updateBrokerConfig -k rejectPullConsumerEnable -v false",
	failure.ReadForbidden:        "updateAndGetGroupReadForbidden",
	failure.TopicPermission:      "updateTopicPerm -p 6",
	failure.BrokerPermission:     "updateBrokerConfig -k brokerPermission -v 6",
}

func (r rejection) explainPermission(config string) (cause, remedy i18n.Phrase, command string) {
	setting := r.Failure
	change, known := settingChanges[setting]
	if !known {
		return i18n.T("a setting forbids it"), i18n.T("Check the setting that the reason refers to."), config
	}
	if !strings.HasPrefix(change, "updateBrokerConfig") {
		config = ""
	}
	return i18n.T("the setting {1} forbids it", string(setting)), i18n.T("Change it with {1}.", change), config
}

// explainInvalid names the setting that makes a request invalid.
func explainInvalid(exact failure.Cause) (cause, remedy i18n.Phrase) {
	switch exact {
	case failure.TooLarge:
		return i18n.T("the message is too large"), i18n.T("Keep the body within maxMessageSize and the properties within 32 KB, or raise maxMessageSize in the Broker, the Proxy and the producer.")
	case failure.MessageType:
		return i18n.T("the topic's message.type does not accept the message"), i18n.T("Use a topic of the message's type, or change it with updateTopic --keep -a +message.type=TYPE.")
	case failure.DeliveryTime:
		return i18n.T("the delivery time is not accepted"), i18n.T("Send a delivery time in milliseconds that is within timerMaxDelaySec and the Proxy's maxDelayTimeMills, and check timerWheelEnable.")
	}
	return i18n.T("the request is invalid"), i18n.T("Correct what the reason names in the client.")
}

// sendsFailing returns a finding for each topic and cause. Rejections without a topic are attributed to their Broker.
func sendsFailing(s *Snapshot) (found []*Finding) {
	for _, r := range s.recentRejections(func(report *diagnostics.BrokerReport) []diagnostics.Rejection { return report.Sends }) {
		cause, remedy, command := r.explain()
		f := &Finding{
			Level: Warning, Subject: cmp.Or(r.Topic, r.serverName()), Topic: r.Topic, detail: r.Cause, cause: r.variant(),
			Since: s.ago(r.FirstMs), ServerSide: r.Cause != diagnostics.CauseInvalid,
			What: i18n.T("sends fail: {1}", cause), Evidence: r.evidence(), Remedy: remedy, Command: command,
		}
		if s.sustained(r) || r.Cause == diagnostics.CauseDiskFull {
			f.Level = Critical
		}
		found = append(found, f)
	}
	return found
}

// topicsMissing reports nonexistent topics whose route clients keep requesting. Such sends never reach a Broker.
func topicsMissing(s *Snapshot) (found []*Finding) {
	if slices.ContainsFunc(s.AllServing(), func(b *Broker) bool { return b.Err != nil }) {
		return nil // the topics may exist on the unreachable Broker
	}
	remedy := findTopic()
	if len(s.Brokers) == 0 {
		remedy = i18n.T("Start a Broker whose namesrvAddr lists this NameServer.")
	}
	for _, r := range s.noRoute {
		if r.Topic == "" || s.topics[r.Topic] != nil || !s.recent(r) || (!s.sustained(r) && !isUserTopic(r.Topic)) {
			continue
		}
		f := &Finding{
			Level: Warning, Subject: r.Topic, Topic: r.Topic, Since: s.ago(r.FirstMs),
			What:     i18n.T("clients use this topic, but it does not exist"),
			Evidence: i18n.T("A NameServer has received {1} route queries for it since {2}. {3}", r.Count, s.ago(r.FirstMs), s.whyNotCreated()),
			Remedy:   remedy, Command: i18n.Command("topicList"),
		}
		if len(found) < maxNamed { // each search reads all names
			f.Evidence = join(f.Evidence, s.similarNames(r.Topic))
		}
		found = append(found, f.noteIf(!s.sustained(r)))
	}
	return found
}

func isUserTopic(name string) bool {
	return name != "" && !message.IsSystemTopic(name) && !strings.HasPrefix(name, "%")
}

func findTopic() i18n.Phrase {
	return i18n.T("If the topic is in another cluster, correct the client's NameServer address. Otherwise create the topic, or correct its name in the client.")
}

// whyNotCreated says why no send has created a missing topic.
func (s *Snapshot) whyNotCreated() i18n.Phrase {
	creating := namesWhere(s.AllServing(), func(b *Broker) (string, bool) { return b.Name, b.Config["autoCreateTopicEnable"] == "true" })
	if creating == nil && (len(s.Brokers) == 0 || slices.ContainsFunc(s.AllServing(), func(b *Broker) bool { return b.Err != nil })) {
		return i18n.T("The Broker that has or would create them may be unreachable or unregistered.")
	} else if creating == nil {
		return i18n.T("No Broker has autoCreateTopicEnable=true, so sends fail with No route info of this topic.")
	} else if s.noTemplate {
		return i18n.T("{1} has autoCreateTopicEnable=true, but the template topic TBW102 has no route with write and inherit permission, so sends fail with No route info of this topic. A Broker creates TBW102 when it starts.", creating)
	}
	return i18n.T("{1} has autoCreateTopicEnable=true, but only a send with the default createTopicKey creates a topic, and none has arrived.", creating)
}

// topicsReadOnly reports topics whose own settings allow no sends. Clients reject those without contacting a Broker.
func topicsReadOnly(s *Snapshot) (found []*Finding) {
	for _, t := range s.Topics {
		if t.System || t.writable || slices.ContainsFunc(t.Parts, func(p Part) bool { return p.Broker.Err != nil }) {
			continue
		}
		p := t.Parts[0]
		f := &Finding{
			Level: Critical, Subject: t.Name, Topic: t.Name, ServerSide: true,
			What: i18n.T("sends fail: {1}", i18n.T("the topic is not writable")), Evidence: i18n.T("On {1} the topic has perm={2}.", p.Broker.Name, p.Perm),
			Remedy:  i18n.T("Make the topic writable. If it is read-only on purpose, dismiss this finding."),
			Command: i18n.Command("updateTopicPerm", "-c", p.Broker.Cluster, "-t", t.Name, "-p", "6"),
		}
		if p.Perm&protocol.PermWrite != 0 {
			f.cause, f.Evidence, f.Command = "queues", i18n.T("On {1} the topic has no write queues.", p.Broker.Name), i18n.Command("topicRoute", "-t", t.Name)
		}
		found = append(found, f)
	}
	return found
}

// dependentTopics returns the topics of a read-only Broker that no other Broker accepts sends for.
func (s *Snapshot) dependentTopics(readOnly *Broker) (topics i18n.List) {
	accepts := func(p Part) bool {
		return p.Broker.Err == nil && p.Broker.ID == adminclient.MasterID && !p.Broker.ReadOnly && p.Perm&protocol.PermWrite != 0
	}
	for _, t := range s.Topics {
		if !t.System && t.writable && !slices.ContainsFunc(t.Parts, accepts) && slices.ContainsFunc(t.Parts, func(p Part) bool { return p.Broker == readOnly }) {
			topics = append(topics, t.Name)
		}
	}
	return topics
}
