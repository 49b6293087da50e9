// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// scrape returns a server's metrics: request counts by their labels, all others by name.
func scrape(t *testing.T, s *Server) map[string]float64 {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	require.NoError(t, registry.Register(s))
	families, err := registry.Gather()
	require.NoError(t, err)
	got := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			name := family.GetName()
			if h := m.GetHistogram(); h != nil {
				name = ""
				for _, l := range m.Label { // sorted by name
					name += l.GetValue() + " "
				}
				got[name] += float64(h.GetSampleCount())
				continue
			}
			got[name] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return got
}

// Every request is counted once, under its outcome.
func TestRequestsAreCountedByOutcome(t *testing.T) {
	f := startServer(t)
	r := f.raw()
	for _, code := range []int32{codeEcho, codeEcho, codeEchoLane, codeReject, codeUnknown} {
		r.WriteFrame(request(code, 1, "", nil))
		r.ReadFrame()
	}
	r.WriteFrame(request(codeParkInline, 1, "", nil))
	waiting := <-f.parked
	// A request completed before its handler has returned would not count as a long poll.
	testkit.Eventually(t, func() bool { return waiting.state.Load() == callParked }, "the request waits")
	waiting.Reply(nil, &protocol.Error{Code: protocol.PullNotFound})
	r.ReadFrame()
	onewayReq := request(codeEcho, 1, "", nil)
	onewayReq.Flag |= protocol.FlagOneway
	r.WriteFrame(onewayReq)
	want := map[string]float64{
		"false remoting send_message success success ":                2,
		"false remoting pull_message success success ":                1,
		"false remoting unserved request_code_not_supported success ": 1,
		"true remoting get_all_topic_config pull_not_found success ":  1,
		"false remoting send_message success oneway ":                 1,
		"rocketd_remoting_connections":                                1,
	}
	var got map[string]float64
	testkit.Eventually(t, func() bool {
		got = scrape(t, f.server)
		for name, n := range want {
			if got[name] != n {
				return false
			}
		}
		return true
	}, "all are counted")
	require.Contains(t, got, "rocketd_remoting_lane_inflight_requests")
}

// A consumer that disconnects during a long poll is not counted as a failure.
func TestAnAbandonedLongPollIsNotAFailure(t *testing.T) {
	f := startServer(t)
	r := f.raw()
	r.WriteFrame(request(codeParkInline, 1, "", nil))
	waiting := <-f.parked
	testkit.Eventually(t, func() bool { return waiting.state.Load() == callParked }, "the request waits")
	r.Close()
	testkit.Eventually(t, func() bool { return f.closings.Load() == 1 }, "the close hook ran")
	waiting.Resume(func() (any, error) { t.Error("resumed after the connection closed"); return nil, nil })
	got := scrape(t, f.server)
	require.Zero(t, got["rocketd_remoting_request_failures_total"])
	require.Equal(t, 1.0, got["true remoting get_all_topic_config pull_not_found write_channel_failed "])
}

// Responses may echo a client's codes, which must not create one series each.
func TestOutcomeCardinalityIsLimited(t *testing.T) {
	var ends latencies
	for code := range int32(1000) {
		ends.of(outcome{code: code}).add(1, 0)
	}
	require.Len(t, ends.all(), maxOutcomes+1)
	require.EqualValues(t, 1000, ends.served())
}
