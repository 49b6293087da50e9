// SPDX-License-Identifier: Apache-2.0

// java4_test.go: sends the Broker's rows to Apache RocketMQ 4.9. Its responses have other fields and texts than those
// of 5.x, so only their success is compared.

package wire

import (
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// java4Codes are the requests with which applications use a 4.9 Broker. Pulls and offset queries are absent, because
// the preparation of their rows needs 5.x.
var java4Codes = []int32{
	protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.ConsumerSendMsgBack,
	protocol.UpdateConsumerOffset, protocol.GetMinOffset, protocol.GetMaxOffset,
	protocol.SearchOffsetByTimestamp, protocol.GetEarliestMsgStoreTime, protocol.QueryMessage, protocol.ViewMessageByID,
	protocol.HeartBeat, protocol.UnregisterClient, protocol.CheckClientConfig, protocol.GetConsumerListByGroup,
	protocol.LockBatchMQ, protocol.UnlockBatchMQ, protocol.GetTopicStatsInfo, protocol.GetConsumeStats,
	protocol.UpdateAndCreateTopic, protocol.UpdateAndCreateSubscriptionGroup,
}

// onlyJava4Accepts matches, by request code, the rows of the ledger entry java4-validation.
var onlyJava4Accepts = map[int32]*regexp.Regexp{
	protocol.SendMessage: regexp.MustCompile(`^sysFlag (-1|max)$`),
	protocol.SendMessageV2: regexp.MustCompile(`^too many properties$|` +
		`^f (-1|max)$|^inner |^compacted with|scheduled time|delay in |^in more seconds|^recall .* past$`),
	protocol.SendBatchMessage:     regexp.MustCompile(`^(numbered batch|inner batch flag|retry topic)$`),
	protocol.ConsumerSendMsgBack:  regexp.MustCompile(`^group (empty|odd)$`),
	protocol.UpdateConsumerOffset: regexp.MustCompile(`^(consumerGroup|topic) (missing|empty|long|huge|odd)$`),
	protocol.UpdateAndCreateTopic: regexp.MustCompile(`attribute|^(other queues|lite too short|mixed|non-numeric retention time)$`),

	protocol.UpdateAndCreateSubscriptionGroup: regexp.MustCompile(`attribute|^(odd lite|priority factor above)$`),
}

func TestRowsThatJava4AcceptsAreAccepted(t *testing.T) {
	chosen, err := target.Chosen()
	require.NoError(t, err)
	if !slices.Contains(chosen, target.Java4) {
		t.Skip("skipped: TARGET=java4 runs it")
	}
	clusters := [2]*target.Cluster{java: shared.Get(t, target.Java4), rocketd: shared.Get(t, target.InProc)}
	for _, f := range families {
		if f.to == toBroker && slices.Contains(java4Codes, f.code) {
			t.Run(f.String(), func(t *testing.T) { f.compareSuccess(pairOf(t, JSON, clusters)) })
		}
	}
}

// compareSuccess fails for each row that only rocketd rejects, unless the ledger has the difference.
func (f *family) compareSuccess(p *pair) {
	n := newNames()
	if f.prepare != nil {
		f.prepare(p, n)
	}
	for _, r := range f.all() {
		if slices.ContainsFunc(f.rules(r.name), func(r *rule) bool { return r.rocketdOnly || r.Similarity == Differs }) {
			continue // TestRows checks these differences
		}
		if f.each != nil {
			f.each(p, n)
		}
		responses := p.call(f.to, f.request(&r, n), responseTimeout)
		if responses[java].code() != protocol.Success || responses[rocketd].code() == protocol.Success {
			continue
		}
		if known := onlyJava4Accepts[f.code]; known == nil || !known.MatchString(r.name) {
			p.t.Errorf("%s: 4.9 accepts it, but rocketd responds with %.200s", r.name, responses[rocketd].describe())
		}
	}
}
