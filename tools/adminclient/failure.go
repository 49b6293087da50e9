// SPDX-License-Identifier: Apache-2.0

// failure.go: errors that print like the first line of a Java stack trace, because scripts match mqadmin's output.

package adminclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"rocketd/internal/base/certs"
	"rocketd/protocol"
)

const (
	faqURL         = "https://rocketmq.apache.org/docs/bestPractice/06FAQ"
	clientClass    = "org.apache.rocketmq.client.exception.MQClientException"
	brokerClass    = "org.apache.rocketmq.client.exception.MQBrokerException"
	remotingPrefix = "org.apache.rocketmq.remoting.exception."
)

// javaException is an error that prints with the class name of the equivalent Java exception.
type javaException struct {
	class  string
	code   int32 // the server's response code, or -1
	text   string
	reason string // the message without Java's code prefix and FAQ link; empty if it has neither
}

func (f *javaException) Error() string { return f.class + ": " + f.text }

// ClientFailure returns an MQClientException without a response code.
func ClientFailure(format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	return &javaException{class: clientClass, code: -1, text: withURL(reason), reason: reason}
}

// CodedFailure returns an MQClientException with a response code, as Java reports a NameServer's error response.
func CodedFailure(code int32, remark string) error {
	return &javaException{class: clientClass, code: code, text: withURL(fmt.Sprintf("CODE: %d  DESC: %s", code, remark)), reason: remark}
}

// BrokerFailure returns an MQBrokerException, as Java reports a Broker's error response. addr may be empty.
func BrokerFailure(resp *protocol.Command, addr string) error {
	text := fmt.Sprintf("CODE: %d  DESC: %s", resp.Code, resp.Remark)
	if addr != "" {
		text += " BROKER: " + addr
	}
	return &javaException{class: brokerClass, code: resp.Code, text: withURL(text), reason: resp.Remark}
}

// withURL appends Java's FAQ link, unless the text already has a link.
func withURL(text string) string {
	if strings.Contains(text, "\nSee ") {
		return text
	}
	return text + "\nFor more information, please visit the url, " + faqURL
}

// networkFailure converts a transport error into Java's connect, timeout or send exception.
func networkFailure(addr string, timeout time.Duration, err error) error {
	var dial *net.OpError
	var exception *javaException
	switch {
	case errors.As(err, &exception):
		return err
	case errors.As(err, &dial) && dial.Op == "dial", strings.HasPrefix(err.Error(), "connect to "):
		text := "connect to " + addr + " failed"
		if handshake, ok := errors.AsType[*certs.HandshakeError](err); ok { // show the TLS error, because mqadmin has no log file
			text += ": " + handshake.Error()
		}
		return &javaException{class: remotingPrefix + "RemotingConnectException", code: -1, text: text}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return &javaException{class: remotingPrefix + "RemotingTimeoutException", code: -1, text: fmt.Sprintf("wait response on the channel %s timeout, %d(ms)", addr, timeout.Milliseconds())}
	default:
		return &javaException{class: remotingPrefix + "RemotingSendRequestException", code: -1, text: "send request to " + addr + " failed: " + err.Error()}
	}
}

// JavaError returns an exception from java.lang, such as NumberFormatException.
func JavaError(class, format string, args ...any) error {
	return Exception("java.lang."+class, fmt.Sprintf(format, args...))
}

// Exception returns an exception with a fully qualified Java class name.
func Exception(class, text string) error { return &javaException{class: class, code: -1, text: text} }

// CodeOf returns the server's response code that err carries, or -1 if there is none.
func CodeOf(err error) int32 {
	if f, ok := errors.AsType[*javaException](err); ok {
		return f.code
	}
	return -1
}

// ReasonOf returns an error's text without the Java class name, the code prefix and the FAQ link.
func ReasonOf(err error) string {
	if f, ok := errors.AsType[*javaException](err); ok {
		return cmp.Or(f.reason, f.text)
	}
	return err.Error()
}
