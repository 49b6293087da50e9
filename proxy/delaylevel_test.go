// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func configOf(t *testing.T, text string) proxy.Config {
	cfg, path := proxy.DefaultConfig(), filepath.Join(t.TempDir(), "rmq-proxy.json")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	_, err := cfg.LoadFile(path)
	require.NoError(t, err)
	return cfg
}

func TestUseDelayLevelSchedulesWithoutTheTimer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.StoppedClock(), rmqtest.Config("timerWheelEnable", "false"))
		srv.CreateTopic("orders", 1)
		cfg := configOf(t, `{"useDelayLevel":true,"enableTopicMessageTypeCheck":false}`)
		r := dial(t, serveWith(t, srv, localBroker(srv), cfg), "producer")
		for delivered, row := range []struct{ wanted, level time.Duration }{{12 * time.Second, 30 * time.Second}, {3 * time.Hour, 2 * time.Hour}} {
			req := oneMessage("orders", "a book")
			req.Messages[0].SystemProperties.DeliveryTimestamp = timestamppb.New(testparts.Of(srv).Clock.Now().Add(row.wanted))
			r.requireSend(v2.Code_OK, req)
			advance(srv, row.level-time.Second)
			require.Len(t, srv.Messages("orders"), delivered)
			advance(srv, 2*time.Second)
			require.Len(t, srv.Messages("orders"), delivered+1)
		}
		cfg = configOf(t, `{"useDelayLevel":true,"messageDelayLevel":"soon"}`)
		require.ErrorContains(t, cfg.Validate(), "messageDelayLevel")
	})
}
