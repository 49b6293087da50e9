// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

// A release without light queues reads only consumerOffset.json, whatever enableLmq says.
func TestOffsetsSurviveADowngradeWithEnableLmq(t *testing.T) {
	const file = "/store/config/consumerOffset.json"
	disk, clock := vfs.NewMem(), clockwork.NewFakeClock()
	enableLmq := func(c *Config) { c.EnableLmq = true }
	requireInFile := func(want int64) []byte {
		text, err := vfs.ReadFile(disk, file)
		require.NoError(t, err)
		var content struct {
			Offsets map[string]map[int32]int64 `json:"offsetTable"`
		}
		require.NoError(t, fastjson.Unmarshal(text, &content))
		require.Equal(t, want, content.Offsets["T@G"][0])
		return text
	}
	b := newBroker(t, disk, clock, func(*Config) {})
	w := dial(t, b, "10911")
	for range 3 {
		w.sendWithProps("KEYS=k", "m")
	}
	b.offsets.Commit("G", "T", 0, 1)
	require.NoError(t, b.stop())

	b = newBroker(t, disk, clock, enableLmq)
	outdated := requireInFile(1) // this is what a kill leaves
	b.offsets.Commit("G", "T", 0, 2)
	require.NoError(t, b.stop())
	requireInFile(2)

	for _, configure := range []func(*Config){enableLmq, func(*Config) {}} {
		require.NoError(t, vfs.WriteFile(disk, file, outdated))
		b = newBroker(t, disk, clock, configure)
		require.Equal(t, map[int32]int64{0: 2}, b.offsets.QueryAll("G", "T"), "an outdated copy is not used, whatever its modification time")
		require.NoError(t, b.stop())
	}
}
