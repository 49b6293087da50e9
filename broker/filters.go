// SPDX-License-Identifier: Apache-2.0

// filters.go: message filtering for pulls, by tags or by an SQL92 expression over properties (enablePropertyFilter).
// The expression comes with each pull or with heartbeats; those from heartbeats are persisted in consumerFilter.json.
// Java: ExpressionMessageFilter, ExpressionForRetryMessageFilter, ConsumerFilterManager, CommitLogDispatcherCalcBitMap,
// ClientManageProcessor.

package broker

import (
	"fmt"
	"time"

	"rocketd/internal/filter"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/metadata"
)

// FilterSettings configures message filtering.
type FilterSettings struct {
	// Consumers may filter messages with SQL92 expressions over properties.
	EnablePropertyFilter bool `conf:"enablePropertyFilter,hot"`
	// SQL92 expressions also apply to messages in retry topics.
	FilterSupportRetry bool `conf:"filterSupportRetry,hot"`
	// The Broker evaluates SQL92 expressions when a message is stored and keeps the results in a Bloom filter bitmap.
	// Requires `enableConsumeQueueExt=true`.
	EnableCalcFilterBitMap bool `conf:"enableCalcFilterBitMap,hot"`
	// The number of consumer groups with SQL92 expressions that the Bloom filter is sized for.
	ExpectConsumerNumUseFilter int32 `conf:"expectConsumerNumUseFilter,static"`
	// The false positive rate of the Bloom filter, in percent. False positives are removed by evaluating the expression
	// again.
	MaxErrorRateOfBloomFilter int32 `conf:"maxErrorRateOfBloomFilter,static"`
}

func defaultFilterSettings() FilterSettings {
	return FilterSettings{
		ExpectConsumerNumUseFilter: 32,
		MaxErrorRateOfBloomFilter:  20,
	}
}

const filtersSaveInterval = 10 * time.Second

// filterKit gives the filter table the functions that compile expressions and assign their Bloom filter bits.
func filterKit(bloom filter.Bloom) metadata.FilterKit {
	return metadata.FilterKit{Compile: compileFilter, BloomBits: bloom.Bits, Positions: bloom.Positions}
}

// filterBits returns the Bloom filter bitmap of the consumer groups whose expressions match a record, or nil if no
// group has an expression for the topic.
func (b *Broker) filterBits(topic string, rec []byte) []byte {
	cfg := b.cfg.Load()
	if !cfg.EnableCalcFilterBitMap {
		return nil
	}
	var bitmap []byte
	for _, f := range b.filters.OfTopic(topic) {
		if bitmap == nil {
			bitmap = make([]byte, cfg.ConsumeQueueExtBits/8)
		}
		if f.Matcher.Matches(message.RecordProperties(rec)) {
			filter.SetBits(bitmap, f.Bloom.BitPos)
		}
	}
	return bitmap
}

// extFilter skips messages whose bitmap shows that the group's expression does not match. Messages stored before the
// expression was registered, and bitmaps of another length, pass: they were computed without the expression.
func extFilter(f *metadata.Filter) func(ext *store.ExtUnit) bool {
	return func(ext *store.ExtUnit) bool {
		return ext.StoreTimestampMs <= f.BornTimeMs || len(ext.Bitmap)*8 != int(f.Bloom.BitNum) || filter.HasBits(ext.Bitmap, f.Bloom.BitPos)
	}
}

func compileFilter(expressionType, expression string) (metadata.Matcher, error) {
	if expressionType != protocol.ExpressionSQL92 {
		return nil, fmt.Errorf("expression type %.40q is none of TAG, SQL92", expressionType)
	}
	return filter.Compile(expression)
}

// checkExpression returns an error if SQL92 filtering is disabled or the expression does not compile.
func (b *Broker) checkExpression(sub *protocol.SubscriptionData) error {
	if !b.cfg.Load().EnablePropertyFilter {
		return expressionsDisabled(sub)
	}
	if _, err := compileFilter(sub.ExpressionType, sub.SubString); err != nil {
		return protocol.Errorf(protocol.SubscriptionParseFailed, "%v", err)
	}
	return nil
}

func expressionsDisabled(sub *protocol.SubscriptionData) error {
	return failure.FilterDisabled.Errorf(protocol.SystemError, "The broker does not support consumer to filter message by %s", sub.ExpressionType)
}

// invalidExpression is the response to a pull or pop whose expression does not compile.
func invalidExpression(cause error) error {
	return protocol.Errorf(protocol.SubscriptionParseFailed, "parse the consumer's subscription failed: %v", cause)
}

const (
	enableExpressionsHint = "enablePropertyFilter=true allows expressions"
	correctExpressionHint = "correct the consumer's expression"
)

// messageFilter selects the messages of a pull or pop: by tag hash, by ConsumeQueueExt data, and by the stored record.
// A nil function matches every message.
type messageFilter struct {
	tags   func(tagsCode int64) bool
	ext    func(ext *store.ExtUnit) bool
	record func(rec []byte) bool
	wakes  func(rec []byte) bool // replaces record for a new message, if record has side effects
}

// pullFilter compiles or looks up the filter of a subscription. The filter table has the expression of only one member, so a
// group that holds (subscription.hold) uses it only for members with that expression.
func (b *Broker) pullFilter(peer uint64, cfg *Config, h *protocol.PullHeader, sub *protocol.SubscriptionData, holds bool) (messageFilter, error) {
	retry := cfg.FilterSupportRetry && message.IsRetryTopic(h.Topic)
	if filter.IsTag(sub.ExpressionType) {
		match := messageFilter{tags: filter.Tags(sub)}
		if retry {
			match.record = b.retryFilter(h.Topic, peer, holds)
		}
		return match, nil
	}
	matcher, ext, err := b.expression(cfg, h, sub, holds)
	if err != nil {
		return messageFilter{}, err
	}
	if !cfg.EnablePropertyFilter {
		return messageFilter{}, b.rejectPull(h, expressionsDisabled(sub), enableExpressionsHint)
	}
	if retry {
		return messageFilter{record: b.retryFilter(h.Topic, peer, holds)}, nil
	}
	record, wakes := b.accounting.Filter(h.ConsumerGroup, h.Topic, matcher)
	return messageFilter{ext: ext, record: record, wakes: wakes}, nil
}

// expression returns the compiled SQL92 expression of a pull, from its header or from the group's heartbeats. For an
// expression from heartbeats it also returns a filter on the Bloom filter bitmap.
func (b *Broker) expression(
	cfg *Config, h *protocol.PullHeader, sub *protocol.SubscriptionData, holds bool,
) (metadata.Matcher, func(*store.ExtUnit) bool, error) {
	if h.SysFlag&protocol.PullFlagSubscription != 0 {
		switch {
		case sub.SubString == "":
			return nil, nil, protocol.Errorf(protocol.SubscriptionParseFailed, "parse the consumer's subscription failed")
		case !cfg.EnablePropertyFilter:
			// Reject before compiling, because Java does not parse the expression either when SQL92 filtering is
			// disabled.
			return nil, nil, b.rejectPull(h, expressionsDisabled(sub), enableExpressionsHint)
		}
		matcher, err := compileFilter(sub.ExpressionType, sub.SubString)
		if err != nil {
			return nil, nil, b.rejectPull(h, invalidExpression(err), correctExpressionHint)
		}
		return matcher, nil, nil
	}
	f, ok := b.filters.Get(h.ConsumerGroup, h.Topic)
	if holds && (!ok || f.Expression != sub.SubString) {
		if matcher, err := compileFilter(sub.ExpressionType, sub.SubString); err == nil {
			return matcher, nil, nil
		}
		ok = false
	}
	if !ok {
		return nil, nil, protocol.Errorf(protocol.FilterDataNotExist, "The broker's consumer filter data is not exist!Your expression may be wrong!")
	}
	if !holds && f.ClientVersion < h.SubVersion {
		return nil, nil, protocol.Errorf(protocol.FilterDataNotLatest, "the consumer's consumer filter data not latest")
	}
	return f.Matcher, extFilter(f), nil
}

// retryFilter filters a retry topic by the group's expression for the original topic of each message.
func (b *Broker) retryFilter(retryTopic string, peer uint64, holds bool) func(rec []byte) bool {
	group := retryTopic[len(message.RetryPrefix):]
	return func(rec []byte) bool {
		props := message.RecordProperties(rec)
		origin, _ := message.Property(string(props), message.PropRetryTopic)
		f, ok := b.filters.Get(group, origin)
		if ok && holds {
			own, err := b.subscriptions.Own(peer, &protocol.PullHeader{ConsumerGroup: group, Topic: origin})
			ok = err == nil && own.SubString == f.Expression
		}
		return !ok || f.Matcher.Matches(props)
	}
}

// arrival returns the filter that decides whether a new message wakes a parked pull.
func (w messageFilter) arrival(s *store.Store) func(a store.Arrival) bool {
	switch {
	case w.record != nil:
		record := w.record
		if w.wakes != nil {
			record = w.wakes
		}
		return func(a store.Arrival) bool {
			return (w.tags == nil || w.tags(a.TagsCode)) && s.MatchRecord(a.PhyOffset, record)
		}
	case w.tags != nil:
		return func(a store.Arrival) bool { return w.tags(a.TagsCode) }
	}
	return nil
}
