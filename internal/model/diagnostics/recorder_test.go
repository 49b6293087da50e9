// SPDX-License-Identifier: Apache-2.0

package diagnostics

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/failure"
	"rocketd/protocol"
)

func newTestRecorder() (*Recorder, *clockwork.FakeClock, *strings.Builder) {
	clock, log := clockwork.NewFakeClock(), new(strings.Builder)
	r, exists := NewRecorder(clock, zerolog.New(log)), func(name string) bool { return name == "orders" }
	r.SetMetadata(Metadata{HasTopic: exists, HasGroup: exists, OnSendRejected: func(string) {}})
	return r, clock, log
}

func TestClientsLeaveNoTextOfTheirOwn(t *testing.T) {
	const text = "log in at example.com"
	rejected := func(remark, field, body string) Event {
		req := &protocol.Command{Code: protocol.HeartBeat, Fields: []protocol.Field{{Key: "extra", Value: field}}, Body: []byte(body)}
		return ResponseEvent(req, &protocol.Command{Code: protocol.SystemError, Remark: remark}, failure.Unspecified, true)
	}
	r, _, _ := newTestRecorder()
	r.Record(rejected("bad group [billing-eu]", "", `{"clientID":"10.0.0.1@app","groupName":"billing-eu"}`))
	require.Equal(t, "bad group [billing-eu]", r.Report()[0].Remark)
	for name, e := range map[string]Event{
		"unauthorized":   {Cause: CauseACL, Topic: "example", Group: "orders", Reason: "user example is unknown"},
		"invalid name":   {Cause: CauseInvalid, Topic: text, Reason: text + " contains illegal characters", Admitted: true},
		"invalid broker": {Cause: CauseOther, Subject: text, Reason: text, Admitted: true},
		"field":          {Cause: CauseOther, Reason: "bad " + text, Texts: slices.Values([]string{text}), Admitted: true},
		"long field":     {Cause: CauseOther, Reason: strings.Repeat(text, 50), Texts: slices.Values([]string{strings.Repeat(text, 50)}), Admitted: true},
		"body":           {Cause: CauseOther, Reason: fmt.Sprintf("bad %q, see https://example.com", text), Admitted: true},
		"first line":     rejected("bad example.com\nand more lines", "example.com\nand more lines", ""),
		"word":           rejected("no broker example.com", "0 1 example.com 2", ""),
		"JSON":           rejected("bad group ["+text+"]", "", `{"groupName":"`+text+`"}`),
		"single quotes":  rejected("bad group ["+text+"]", "", `{'groupName':'`+text+`'}`),
		"escaped JSON":   rejected("bad group [example.com]", "", `{"groupName":"\u0065xample.com"}`),
		"padded JSON":    rejected("bad group [example.com]", "", `{"a":[`+strings.Repeat(`"",`, 10_000)+`"example.com"]}`),
		"address":        {Cause: CauseOther, Client: "example.com:1"},
	} {
		r, _, _ := newTestRecorder()
		r.Record(e)
		require.Len(t, r.Report(), 1, name)
		require.NotContains(t, fmt.Sprint(r.Report()), "example", name)
	}
}

func TestUnknownNamesCannotDisplaceExistingOnes(t *testing.T) {
	r, _, _ := newTestRecorder()
	for i := range 2 * MaxRejections {
		r.Record(Event{Kind: RejectedSend, Cause: CauseNoTopic, Topic: fmt.Sprint("topic", i), Admitted: true})
		r.Record(ResponseEvent(&protocol.Command{Code: int32(500_000 + i)}, &protocol.Command{Code: protocol.RequestCodeNotSupported}, failure.Unspecified, false))
		r.Record(Connection(nil, fmt.Sprintf("10.0.%d.%d:1", i/256, i%256), CauseMalformed, "", nil))
	}
	r.Record(Event{Kind: RejectedSend, Cause: CauseInvalid, Topic: "orders", Reason: "too large", Client: "10.0.0.1:4711", User: "app", Admitted: true})
	report := r.Report()
	require.LessOrEqual(t, len(report), MaxRejections+3)
	require.Contains(t, report, Rejection{
		Kind: RejectedSend, Cause: CauseInvalid, Failure: failure.Unspecified, Topic: "orders", Remark: "too large",
		Clients: []string{"app@10.0.0.1"}, Count: 1, Seconds: 1,
	})
	require.False(t, slices.ContainsFunc(report, func(e Rejection) bool { return len(e.Clients) > maxClients }))
}

func TestEachRejectionIsCountedAndAStreakIsLoggedOnceAMinute(t *testing.T) {
	r, clock, log := newTestRecorder()
	for range 90 {
		r.Record(Connection(nil, "10.0.0.1:1", CauseTLSRequired, "plaintext", nil))
		clock.Advance(time.Second)
	}
	require.Equal(t, 2, strings.Count(log.String(), "rejected a connection"))
	r.counts.Each(func(n int64, labels []string) { require.Equal(t, labels[0] == CauseTLSRequired, n == 90) })
}

func TestOnlyListedResponsesAreNormal(t *testing.T) {
	require.True(t, IsNormal(&protocol.Command{Code: protocol.GetRouteInfoByTopic}, protocol.TopicNotExist, failure.Unspecified))
	require.False(t, IsNormal(&protocol.Command{Code: protocol.UpdateConsumerOffset}, protocol.TopicNotExist, failure.Unspecified))
	require.False(t, IsNormal(&protocol.Command{Code: protocol.AckMessage}, protocol.NoMessage, failure.Unspecified))
	require.False(t, IsNormal(&protocol.Command{Code: protocol.PullMessage}, 4711, failure.Unspecified))
}

func TestSniffNamesTheProtocol(t *testing.T) {
	for first, want := range map[string]string{
		"PRI * HTTP/2.0": CauseGRPC, "GET / HTTP/1.1": CauseHTTP, "OPTIONS / HTTP": CauseHTTP, "PROXY TCP4 ": CauseProxyProtocol,
		"\x00\x00\x00\x84\x00\x00\x00\x80": CauseRemoting, "\x00\x00\x00\x84\x12\x34\x56\x78": CauseMalformed, "SSH-2.0-": CauseMalformed, "": CauseMalformed,
	} {
		cause, _ := Sniff([]byte(first))
		require.Equal(t, want, cause, "%q", first)
	}
}

func TestProxyReportsAgeAndAreBounded(t *testing.T) {
	r, clock, _ := newTestRecorder()
	entries := []Rejection{
		{Kind: RejectedSend, Cause: CauseACL, Topic: "see example.com"}, {Kind: "see-example", Cause: CauseACL}, {Kind: RejectedSend, Cause: CauseACL, LastMs: -1},
		{Kind: RejectedConnection, Cause: CauseHTTP, Subject: "see-example"},
		{Kind: RejectedSend, Cause: CauseInvalid, Remark: "BAD_REQUEST: raise maxMessageSize at https://example.com", Clients: []string{"app@::1", "example.com"}},
	}
	for authenticated, want := range map[bool][2]string{
		true: {"BAD_REQUEST: raise maxMessageSize at …", "app@::1"}, false: {"BAD_REQUEST: maxMessageSize (see the Proxy's log)", "::1"},
	} {
		require.NoError(t, r.AcceptProxyReport("10.0.0.1:8081", authenticated, entries))
		clock.Advance(time.Second)
		require.Equal(t, []Rejection{{Kind: RejectedSend, Cause: CauseInvalid, Remark: want[0], Clients: want[1:], Proxy: "10.0.0.1:8081", FirstMs: 1000, LastMs: 1000}}, r.Report())
	}
	for port := 1; port < maxProxies; port++ {
		require.NoError(t, r.AcceptProxyReport(fmt.Sprint("10.0.0.2:", port), false, entries[:1]))
	}
	require.Error(t, r.AcceptProxyReport("10.0.0.3:1", false, entries))
	clock.Advance(KeepRejections)
	require.Empty(t, r.Report())
}

func TestTLSFailureNamesWhatIsWrongWithACertificate(t *testing.T) {
	for want, err := range map[string]error{
		"expired": x509.CertificateInvalidError{Reason: x509.Expired}, "clientAuth": x509.CertificateInvalidError{Reason: x509.IncompatibleUsage},
		"trustCertPath": x509.UnknownAuthorityError{},
	} {
		_, reason := TLSFailure(&tls.CertificateVerificationError{Err: err})
		require.Contains(t, reason, want)
	}
}

func TestADenialTellsOnlyAnAuthenticatedReaderWhetherAUserExists(t *testing.T) {
	r, _, _ := newTestRecorder()
	for _, d := range []Denial{{Reason: DeniedUnknownUser}, {Reason: DeniedSignature, User: "shop"}} {
		r.Record(Event{Kind: RejectedSend, Topic: "orders", Denial: &d})
	}
	require.Len(t, r.Report(), 1)
	require.Equal(t, Denial{Reason: DeniedSignature, User: "shop"}, r.ReportTo("root")[0].Denial)
	require.Equal(t, Denial{Reason: DeniedCredentials}, r.ReportTo("")[0].Denial)
}

func TestADenialKeepsOnlyValidNames(t *testing.T) {
	r, _, _ := newTestRecorder()
	d := Denial{Reason: DeniedNoPolicy, User: "shop", Resource: "Topic:see example.com", Actions: "Sub"}
	r.Record(Event{Kind: RejectedHeartbeat, Denial: &d})
	d.User = "example"
	require.NoError(t, r.AcceptProxyReport("10.0.0.1:8081", false, []Rejection{
		{Kind: RejectedSend, Cause: CauseACL, Denial: d}, {Kind: RejectedSend, Cause: CauseACL, Denial: Denial{Reason: "example"}},
	}))
	require.NotContains(t, fmt.Sprint(r.Report()), "example")
	require.Equal(t, Denial{Reason: DeniedNoPolicy, Resource: "Topic:…", Actions: "Sub"}, r.Report()[1].Denial)
}

func TestAnUnauthenticatedReaderSeesNoUserNames(t *testing.T) {
	r, _, _ := newTestRecorder()
	r.Record(Event{Kind: RejectedSend, Client: "10.0.0.1:1", User: "shop@eu", Denial: &Denial{Reason: DeniedNoPolicy, User: "shop@eu"}})
	r.Record(Event{Kind: RejectedSend, Client: "10.0.0.1:1", User: "shop", Cause: CauseRateLimit, Admitted: true,
		Reason: "[LIMIT]user shop is over its limit of 1 requests a second (user:shop in sendLimits)"})
	require.NoError(t, r.AcceptProxyReport("10.0.0.2:8081", true, []Rejection{{Kind: RejectedSend, Cause: CauseInvalid, Clients: []string{"shop@10.0.0.1", "shop2@10.0.0.1"}}}))
	report := r.ReportTo("")
	require.Len(t, report, 3)
	require.NotContains(t, fmt.Sprint(report), "shop")
	for _, e := range report {
		require.Equal(t, []string{"10.0.0.1"}, e.Clients)
	}
	for _, e := range r.ReportTo("root") {
		require.Contains(t, e.Clients[0], "shop")
	}
}

func TestARejectionNamesTheGroupAndTopicInTheRequestBody(t *testing.T) {
	for _, c := range []struct {
		code               int32
		body, group, topic string
	}{
		{protocol.CheckClientConfig, `{"group":"billing","subscriptionData":{"topic":"orders"}}`, "billing", "orders"},
		{protocol.LockBatchMQ, `{"consumerGroup":"billing","mqSet":[]}`, "billing", ""},
		{protocol.CheckClientConfig, `{"group":`, "", ""},
	} {
		e := ResponseEvent(&protocol.Command{Code: c.code, Body: []byte(c.body)}, &protocol.Command{Code: protocol.SystemError}, failure.Unspecified, true)
		if e.Group != c.group || e.Topic != c.topic {
			t.Errorf("%s: group %q and topic %q, want %q and %q", c.body, e.Group, e.Topic, c.group, c.topic)
		}
	}
}

func TestANewProxyReplacesOneLostProxy(t *testing.T) {
	r, clock, _ := newTestRecorder()
	for _, addr := range []string{"a", "b", "c"} {
		r.ProxyHeartbeat(addr, Registered)
	}
	r.ProxyHeartbeat("c", Stopped)
	clock.Advance(time.Minute)
	r.ProxyHeartbeat("d", Registered)
	for range 2 {
		require.Equal(t, []Proxy{{"b", Lost, 60_000}, {"c", Stopped, 60_000}, {"d", Registered, 0}}, r.Proxies())
	}
	clock.Advance(2 * keepProxies)
	r.ProxyHeartbeat("d", Registered)
	require.Len(t, r.Proxies(), 1)
	r.ProxyHeartbeat("started before d is killed", Registered)
	clock.Advance(time.Minute)
	r.ProxyHeartbeat("started before d is killed", Registered)
	require.Len(t, r.Proxies(), 1)
	for port := range 2 * maxKnownProxies {
		r.ProxyHeartbeat(fmt.Sprint(port), Registered)
	}
	require.Len(t, r.Proxies(), maxKnownProxies)
	clock.Advance(2 * keepProxies)
	require.Empty(t, r.Proxies())
}
