// SPDX-License-Identifier: Apache-2.0

// remarks.go: infers a cause that a server has not stated. Apache RocketMQ states none.

package failure

import (
	"strconv"
	"strings"
)

// remarks lists how the remarks of each cause start, so that a name inside another remark cannot match. The first match applies.
var remarks = []struct {
	prefix, contains string
	cause            Cause
}{
	{"[REJECTREQUEST]", "", NotServed},
	{"the request is for broker ", "", OtherBroker},
	{"[LIMIT]", "", RateLimit},
	{"org.apache.rocketmq.", "AclException", Denied},
	{"java.", "AclException", Denied},

	{"can not find message by the offset, ", "", NotFound},
	{"no consumer for this group", "", NotFound},
	{"the consumer's group info not exist, or the pull consumer is rejected", "", PullDisabled},
	{"the consumer's group info not exist", "", NoHeartbeat},
	{"the consumer's subscription not ", "", OtherSubscription},
	{"push reply message ", "", ReplyUndelivered},

	{"the message is illegal", "length limit", TooLarge},
	{"java.", "size exceeded", TooLarge},
	{"TopicMessageType validate failed", "", MessageType},
	{"MESSAGE_PROPERTY_CONFLICT_WITH_TYPE:", "", MessageType},
	{"the topic ", "needs the attribute message.type", MessageType},
	{"timer message illegal", "", DeliveryTime},
	{"the max delay time ", "", DeliveryTime},
	{"ILLEGAL_DELIVERY_TIME:", "", DeliveryTime},

	{"The broker does not support consumer to filter", "", FilterDisabled},
	{"subscription group no permission", "", ConsumeDisabled},
	{"recall failed, operation is forbidden", "", RecallDisabled},
	{"the consumer group[", "] can not consume by broadcast way", BroadcastDisabled},
	{"the consumer group[", "] is forbidden for topic", ReadForbidden},
	{"the topic[", " message is forbidden", TopicPermission},
	{"the broker[", "] for lite pull consumer is forbidden", LitePullDisabled},
	{"the broker[", "] sending transaction message is forbidden", TransactionsDisabled},
	{"the broker[", " because timerWheelEnable is false", Unspecified},
	{"the broker[", " message is forbidden", BrokerPermission},
}

// OfRemark infers a cause from the text of an error.
func OfRemark(remark string) Cause {
	for _, r := range remarks {
		if strings.HasPrefix(remark, r.prefix) && strings.Contains(remark, r.contains) {
			return r.cause
		}
	}
	return Unspecified
}

// BodyLimit returns the maxMessageSize that a Broker names when it rejects a message or a batch.
func BodyLimit(remark string) (bytes int, ok bool) {
	_, rest, _ := strings.Cut(remark, "msg body length limit ")
	digits, _, _ := strings.Cut(rest, "B")
	bytes, err := strconv.Atoi(digits)
	return bytes, err == nil
}
