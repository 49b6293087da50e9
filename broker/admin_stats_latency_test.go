// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestPutLatencyCoversTheLastMinute(t *testing.T) { synctest.Test(t, testPutLatencyWindow) }

func testPutLatencyWindow(t *testing.T) {
	w := dial(t, newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), nil), "10911")
	counted := func() (puts int) {
		var info protocol.KVTable
		require.NoError(t, fastjson.Unmarshal(w.call(protocol.GetBrokerRuntimeInfo, "", "").Body, &info))
		for bucket := range strings.FieldsSeq(info.Table["putMessageDistributeTime"]) {
			puts += int(bucket[len(bucket)-1] - '0')
		}
		return puts
	}
	for range 3 {
		require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "m").Code)
	}
	require.NotEqual(t, protocol.Success, w.call(protocol.SendMessage, sendFields("no/topic", ""), "m").Code)
	require.Zero(t, counted(), "the first minute is not over")
	for _, want := range []int{3, 0} {
		time.Sleep(time.Minute + time.Second) // in virtual time
		require.Equal(t, want, counted())
	}
}
