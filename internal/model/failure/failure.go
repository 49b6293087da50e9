// SPDX-License-Identifier: Apache-2.0

// Package failure attaches a cause to an error. A response code of Apache RocketMQ has several causes, and a remark can
// quote names that a client has chosen, so neither tells why a request has failed.
package failure

import (
	"errors"

	"rocketd/protocol"
)

// Cause says why a request has failed. Servers and mqadmin of different releases exchange the values, so they never change.
type Cause string

// Field has the Cause in a Broker's error response to a Proxy or a relaying slave. Clients do not get it.
const Field = "rocketdCause"

// RequestedField marks a Proxy's own request, such as a renewal, so that its error response has Field too.
const RequestedField = "rocketdCauseRequested"

// The causes other than settings.
const (
	Unspecified Cause = "unspecified" // the response code is all that is known

	NotServed       Cause = "not-served"       // the Broker is a slave or is changing its role; the request can be repeated at the master
	Unconfirmed     Cause = "unconfirmed"      // a master that may have been replaced has applied an ordered ack or renewal; it can be repeated
	OtherBroker     Cause = "other-broker"     // the request names another Broker
	DuplicateMaster Cause = "duplicate-master" // another master is registered with the broker name
	Replicas        Cause = "replicas"         // too few replicas are in sync, or the quorum is lost
	DiskFull        Cause = "disk-full"
	RateLimit       Cause = "rate-limit"
	Denied          Cause = "denied"          // by ACL 1.0, which has no response code of its own
	OtherNamespace  Cause = "other-namespace" // the topic or group belongs to another namespace than the client's

	NotFound          Cause = "not-found"          // the message, client or statistic does not exist
	Deleted           Cause = "deleted"            // retention has deleted the message that a consumer sends back
	NoHeartbeat       Cause = "no-heartbeat"       // the consumer is not registered
	OtherSubscription Cause = "other-subscription" // a pull does not match the registered subscription
	ReplyUndelivered  Cause = "reply-undelivered"  // a reply has not reached the producer that waits for it

	TooLarge     Cause = "too-large"
	MessageType  Cause = "message-type" // the topic has another message.type
	DeliveryTime Cause = "delivery-time"
)

// The settings that can forbid a request.
const (
	BrokerPermission     Cause = "brokerPermission"
	TopicPermission      Cause = "perm"
	ReadForbidden        Cause = "forbiddenTable"
	ConsumeDisabled      Cause = "consumeEnable=false"
	BroadcastDisabled    Cause = "consumeBroadcastEnable=false"
	FilterDisabled       Cause = "enablePropertyFilter=false"
	LitePullDisabled     Cause = "litePullMessageEnable=false"
	PullDisabled         Cause = "rejectPullConsumerEnable=true"
	RecallDisabled       Cause = "recallMessageEnable=false"
	TransactionsDisabled Cause = "rejectTransactionMessage=true"
)

type causedError struct {
	error
	cause Cause
}

func (e *causedError) Unwrap() error { return e.error }

// Errorf returns a protocol.Error with this cause.
func (c Cause) Errorf(code int32, format string, args ...any) error {
	return c.Wrap(protocol.Errorf(code, format, args...))
}

// Wrap attaches this cause to an error that is not nil.
func (c Cause) Wrap(err error) error {
	if c == Unspecified {
		return err
	}
	return &causedError{err, c}
}

// Of returns the cause of an error, which may be nil.
func Of(err error) Cause {
	if e, ok := errors.AsType[*causedError](err); ok {
		return e.cause
	}
	return Unspecified
}

// OfResponse returns the cause of another server's response.
func OfResponse(resp *protocol.Command) Cause {
	if resp.Code == protocol.Success {
		return Unspecified
	}
	if cause, ok := resp.Field(Field); ok {
		return Cause(cause)
	}
	return OfRemark(resp.Remark)
}
