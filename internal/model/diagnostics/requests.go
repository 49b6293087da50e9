// SPDX-License-Identifier: Apache-2.0

// requests.go: classifies the error responses of the remoting protocol. Every one is a rejection, unless IsNormal lists it.

package diagnostics

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Relayed is the Call.Note of a call whose response comes from another server, which has recorded it.
type Relayed struct{}

var requestKinds = map[int32]string{
	protocol.SendMessage: RejectedSend, protocol.SendMessageV2: RejectedSend, protocol.SendBatchMessage: RejectedSend,
	protocol.PullMessage: RejectedConsume, protocol.LitePullMessage: RejectedConsume, protocol.PopMessage: RejectedConsume, protocol.PopLiteMessage: RejectedConsume,
	protocol.AckMessage: RejectedAck, protocol.BatchAckMessage: RejectedAck, protocol.ChangeMessageInvisibleTime: RejectedAck,
	protocol.RegisterBroker: RejectedRegistration, protocol.ControllerRegisterBroker: RejectedRegistration, protocol.ControllerApplyBrokerID: RejectedRegistration,
	protocol.HeartBeat: RejectedHeartbeat, protocol.CheckClientConfig: RejectedStartup, protocol.UpdateConsumerOffset: RejectedCommit, protocol.LockBatchMQ: RejectedLock,
	protocol.ConsumerSendMsgBack: RejectedSendBack, protocol.EndTransaction: RejectedTransaction, protocol.PopBroadcast: RejectedConsume,
}

func kindOf(code int32) string {
	if kind := requestKinds[code]; kind != "" {
		return kind
	}
	if containsAny(protocol.RequestName(code), "GET_", "QUERY_", "VIEW_", "SEARCH_", "LIST_", "PEEK_") {
		return RejectedQuery
	}
	return RejectedRequest
}

func containsAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}

// IsNormal reports whether a response is part of the normal protocol, and so no rejection.
func IsNormal(req *protocol.Command, code int32, cause failure.Cause) bool {
	switch request := req.Code; code {
	case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved, protocol.PollingTimeout,
		protocol.QueryNotFound, protocol.ConsumerNotOnline, protocol.GoAway, protocol.ControllerNotLeader, protocol.ControllerMasterStillExist,
		protocol.PlacementChanged:
		return true
	case protocol.NoMessage:
		return kindOf(request) != RejectedAck
	case protocol.TopicNotExist, protocol.SubscriptionGroupNotExist, protocol.UserNotExist, protocol.PolicyNotExist, protocol.ControllerBrokerMetadataNotExist:
		return kindOf(request) == RejectedQuery && request != protocol.GetConsumerListByGroup
	case protocol.SystemError: // Java's code for a query that finds nothing
		return kindOf(request) == RejectedQuery && cause == failure.NotFound
	case protocol.InvalidParameter: // a producer reports a transaction whose outcome it does not know yet
		return request == protocol.EndTransaction && rpc.IntField(req, "commitOrRollback") == int64(protocol.TransactionUnknown)
	}
	return false
}

// ResponseEvent describes a response that is not normal. admitted is false if the request did not reach its handler.
func ResponseEvent(req, resp *protocol.Command, cause failure.Cause, admitted bool) Event {
	field := func(key string) string {
		value, _ := req.Field(key)
		return value
	}
	e := Event{
		Kind: kindOf(req.Code), Request: protocol.RequestName(req.Code), Cause: causeOf(resp.Code, cause, admitted), Failure: cause, Reason: resp.Remark,
		Topic: field("topic"), Group: cmp.Or(field("consumerGroup"), field("group")), Texts: textsOf(req), Admitted: admitted,
		Oneway: req.IsOneway(),
	}
	if e.Request[0] <= '9' { // a number, of which a client could send any amount
		e.Request = "UNKNOWN"
	}
	switch {
	case e.Kind == RejectedSend:
		e.Request, e.Group = "", ""
		if req.Code != protocol.SendMessage {
			e.Topic = field("b")
		}
		if e.Cause == CauseOther {
			e.Cause = CauseUnavailable
		}
	case e.Cause == CauseACL && e.Kind == RejectedHeartbeat:
		e.subscriptions = subscriptionsOf(req)
	case e.Kind == RejectedRegistration:
		e.Subject = field("brokerName")
	case admitted && (e.Kind == RejectedStartup || e.Kind == RejectedLock):
		e.Group, e.Topic = namesInBody(req)
	case e.Kind == RejectedConsume || req.Code == protocol.GetConsumerListByGroup:
		e.ClassifyRead(resp.Code != protocol.InvalidParameter && resp.Code != protocol.MessageIllegal && e.Cause != CauseRateLimit)
	}
	return e
}

// namesInBody returns the group and the topic of CHECK_CLIENT_CONFIG, or the group of LOCK_BATCH_MQ. Their headers have neither.
func namesInBody(req *protocol.Command) (group, topic string) {
	var body struct {
		Group         string `json:"group"`
		ConsumerGroup string `json:"consumerGroup"`
		Subscription  struct {
			Topic string `json:"topic"`
		} `json:"subscriptionData"`
	}
	if len(req.Body) > maxDecodedBytes || rpc.DecodeBody(req, &body) != nil {
		return "", ""
	}
	return cmp.Or(body.Group, body.ConsumerGroup), body.Subscription.Topic
}

// maxDecodedBytes limits the body that is decoded to describe a rejection, because anyone may send it.
const maxDecodedBytes = 32 << 10

// unreadable stands for the strings of a body that textsOf cannot list.
const unreadable = "\x00unreadable"

// textsOf returns the values of a request's fields, and the strings of its body unless that is a message.
func textsOf(req *protocol.Command) iter.Seq[string] {
	const maxBodyBytes = 1 << 20
	return func(yield func(string) bool) {
		for _, f := range req.Fields {
			if !yield(f.Value) {
				return
			}
		}
		if kindOf(req.Code) == RejectedSend || !bytes.HasPrefix(bytes.TrimSpace(req.Body), []byte("{")) {
			return
		}
		if len(req.Body) > maxBodyBytes || bytes.Contains(req.Body, []byte(`\`)) { // a remark quotes an escaped string in another form
			yield(unreadable)
			return
		}
		for _, quote := range []string{`"`, `'`} { // fastjson accepts both
			for text := range strings.SplitSeq(string(req.Body), quote) {
				if !yield(text) {
					return
				}
			}
		}
	}
}

// ClassifyRead sets the kind of a consumer's rejected request, if lasting says that a retry cannot succeed. Admin tools
// read with system groups.
func (e *Event) ClassifyRead(lasting bool) {
	switch {
	case message.IsSystemGroup(e.Group):
		e.Kind = RejectedQuery
	case lasting && e.Group != "" && slices.Contains([]string{CauseACL, CausePermission, CauseNoGroup, CauseInvalid}, e.Cause):
		e.Kind, e.Request = RejectedRead, ""
	}
}

// causeOf returns the Cause of a Rejection, from the error's own cause or else from the response code.
func causeOf(code int32, cause failure.Cause, admitted bool) string {
	switch cause {
	case failure.Denied:
		return CauseACL
	case failure.FilterDisabled, failure.OtherNamespace:
		return CausePermission
	case failure.RateLimit:
		return CauseRateLimit
	case failure.DuplicateMaster:
		return CauseDuplicate
	case failure.DiskFull:
		return CauseDiskFull
	case failure.Replicas:
		return CauseReplicas
	case failure.NotServed, failure.Unconfirmed:
		return CauseUnavailable
	case failure.OtherBroker: // a slave with another brokerName gets SYSTEM_BUSY
		return CauseOther
	}
	switch code {
	case protocol.NoPermission:
		if !admitted {
			return CauseACL
		}
		return CausePermission
	case protocol.TopicNotExist:
		return CauseNoTopic
	case protocol.SubscriptionGroupNotExist:
		return CauseNoGroup
	case protocol.MessageIllegal, protocol.InvalidParameter, protocol.SubscriptionParseFailed:
		return CauseInvalid
	case protocol.RequestCodeNotSupported:
		return CauseUnsupported
	case protocol.FlushDiskTimeout:
		return CauseFlush
	case protocol.FlushSlaveTimeout, protocol.SlaveNotAvailable, protocol.ControllerInvalidReplicas, protocol.ControllerBrokerNotAlive:
		return CauseReplicas
	case protocol.SystemBusy, protocol.PollingFull:
		return CauseBusy
	case protocol.ServiceNotAvailable:
		return CauseUnavailable
	}
	return CauseOther
}
