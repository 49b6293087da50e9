// SPDX-License-Identifier: Apache-2.0

package console

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/timeseries"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

type points = map[timeseries.Metric][]float32

const historyStart = 1_800_000_000

func recorded(name string, id, after, step int64, p points) brokerHistory {
	return brokerHistory{
		broker:  &doctor.Broker{Name: name, Addr: "host:1", ID: id},
		History: &timeseries.History{Master: p[timeseries.Lag] != nil, Start: historyStart + after, Step: step, Points: p},
	}
}

func notesOf(h *history) (notes []string) {
	for _, note := range h.notes {
		notes = append(notes, i18n.English.Text(note))
	}
	return notes
}

func TestHistoriesAddUpWithoutCountingReplicasTwice(t *testing.T) {
	h := addHistories([]brokerHistory{
		recorded("a", 0, 0, 10, points{"in": {1, 2}, "delivered": {1, 1}, "lag": {10, 20}, "disk": {30, 30}}),
		recorded("a", 1, 0, 10, points{"delivered": {0, 4}, "disk": {50, 20}}),
		recorded("a", doctor.Replaced, 0, 10, points{"in": {0, 0}, "lag": {10, 20}}),
		recorded("b", 0, 0, 10, points{"in": {5, 5}, "delivered": {0, 0}, "lag": {1, 1}, "disk": {10, 10}, "unknown": {1}}),
	}, historyStart+25, 20)
	require.Equal(t, points{"in": {6, 7}, "delivered": {1, 5}, "lag": {11, 21}, "disk": {50, 30}}, h.points)
	require.Empty(t, h.notes)
}

func TestHistoriesOfDifferentResolutions(t *testing.T) {
	h := addHistories([]brokerHistory{
		recorded("a", 0, 280, 10, points{"in": {1, 3, 8}, "lag": {9, 5, 2}}), recorded("b", 0, 0, 300, points{"in": {10, 10}, "lag": {0, 0}}),
	}, historyStart+310, 300)
	require.EqualValues(t, 300, h.step)
	require.Equal(t, points{"in": {12, 18}, "lag": {9, 2}}, h.points)
}

func TestNewestPointsWaitForABrokerThatSamplesLessOften(t *testing.T) {
	h := addHistories([]brokerHistory{
		recorded("small", 0, 0, 10, points{"lag": {1, 1, 1, 1, 1, 1, 1}}), recorded("large", 0, 0, 10, points{"lag": {5, 5}}),
	}, historyStart+75, 70)
	require.Equal(t, points{"lag": {6, 6}}, h.points)
	require.Empty(t, h.notes)
}

func TestMissingHistoryIsAGapOrNamed(t *testing.T) {
	failed := func(name string, err error) brokerHistory {
		return brokerHistory{broker: &doctor.Broker{Name: name}, err: err}
	}
	at := func(seconds int64) string { return i18n.English.Text(time.Unix(historyStart+seconds, 0)) }
	full := recorded("full", 0, 0, 0, nil)
	full.OverLimit = true
	h := addHistories([]brokerHistory{
		failed("down", errors.New("connection refused")), full, recorded("hostile", 0, math.MinInt64/2, -1, nil), failed("java", adminclient.CodedFailure(protocol.RequestCodeNotSupported, "")),
		recorded("restarted", 0, 20, 10, points{"lag": {5, 5}}), recorded("suspended", 0, 0, 10, points{"lag": {1, timeseries.Gap, 1, 1}}),
	}, historyStart+40, 3600)
	require.Equal(t, points{"lag": {1, timeseries.Gap, 6, 6}}, h.points)
	require.Equal(t, "without down, full, hostile, java, restarted", i18n.English.Text(h.withoutText(0)))
	require.Equal(t, []string{
		"down is not included: connection refused",
		"full is not included: it records at most 10,000 active topics and 10,000 active groups.",
		"hostile is not included: invalid response",
		"java is not included: it records no history (Java Broker).",
		"No data before " + at(0) + ": history begins when a Broker starts.",
		"restarted has no data from " + at(0) + " to " + at(20) + ".",
		"suspended has no data from " + at(10) + " to " + at(20) + ".",
	}, notesOf(h))
	require.Empty(t, addHistories([]brokerHistory{full}, historyStart, 3600).without)
}
