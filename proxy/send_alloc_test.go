// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"math"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// sendAllocs is the budget of a send, from the decoded request to the response, with the local Broker.
const sendAllocs = 26

func TestSendAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	srv := rmqtest.Start(t)
	srv.CreateTopic("orders", 4)
	parts := testparts.Of(srv)
	brokers := localBroker(srv)
	t.Cleanup(func() { require.NoError(t, brokers.Close()) })
	server, err := proxy.New(proxy.DefaultConfig(), proxy.Deps{Brokers: brokers, Clock: parts.Clock, Log: parts.Log})
	require.NoError(t, err)
	req, least := oneMessage("orders", "a book"), math.MaxInt
	for range 20 { // background goroutines and the garbage collector only add allocations
		least = min(least, int(testing.AllocsPerRun(100, func() {
			if resp, err := server.SendMessage(t.Context(), req); err != nil || resp.Status.Code != v2.Code_OK {
				t.Fatal(resp, err)
			}
		})))
	}
	require.LessOrEqual(t, least, sendAllocs)
}
