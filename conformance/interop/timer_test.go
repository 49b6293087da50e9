// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// timed sends a scheduled message that is due in the given number of seconds.
func (n *node) timed(body string, seconds int) {
	n.t.Helper()
	n.send("Timed", 0, 0, pairs("TIMER_DELIVER_MS", fmt.Sprint(time.Now().UnixMilli()+int64(seconds)*1000), "UNIQ_KEY", "id-"+body), body)
}

// waiting returns the number of pending messages in the timer wheel (timerCongestNum).
func (n *node) waiting() string {
	n.t.Helper()
	table, _ := n.object(protocol.GetBrokerRuntimeInfo)["table"].(map[string]any)
	return fmt.Sprint(table["timerCongestNum"])
}

// Each server picks up the other's pending scheduled messages, after a clean shutdown and after a kill. Overdue
// messages are delivered at once. After a clean shutdown there are no duplicates.
func TestTimerMessagesBothWays(t *testing.T) {
	t.Parallel()
	keys := maps.Clone(smallFiles)
	keys["mappedFileSizeTimerLog"] = fmt.Sprint(52*20 + 16)
	keys["timerFlushIntervalMs"] = "1000" // the default, which decides what a kill leaves behind
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprint("killed=", killed), func(t *testing.T) {
			t.Parallel()
			home := t.TempDir()
			end := func(n *node, turn string) {
				soon := 3
				// Java may not persist its progress for messages that become due during its shutdown
				if n.Kind == target.Java && !killed {
					soon = 45
				}
				for i := range 30 { // more than one timer log file
					n.timed(fmt.Sprint(turn, " soon ", i), soon)
				}
				n.timed(turn+" late", 3600)
				n.eventually("the messages to be added to the timer wheel", func() bool { return n.waiting() == "31" || n.delivered("Timed", turn+" soon 29") > 0 })
				if killed {
					n.kill()
					return
				}
				n.stop()
			}
			check := func(n *node, turn string) {
				for i := range 30 {
					n.awaitDelivered("Timed", fmt.Sprint(turn, " soon ", i))
				}
				all, err := n.Read("Timed")
				require.NoError(t, err)
				seen := map[string]int{}
				for _, r := range all {
					seen[string(r.Body)]++
				}
				require.Zero(t, seen[turn+" late"])
				if !killed {
					require.Len(t, all, len(seen), "each once: %v", seen)
				}
			}
			first := startWith(t, target.Binary, home, keys)
			require.NoError(t, first.CreateTopic("Timed", 1))
			end(first, "rocketd")
			java := startWith(t, target.Java, home, keys)
			check(java, "rocketd")
			end(java, "Java's")
			last := startWith(t, target.InProc, home, keys)
			check(last, "Java's")
			if !killed { // after a kill, Java's recovery restores slots without their message count
				require.Equal(t, "2", last.waiting(), "the late ones")
			}
			all, err := last.Read(message.TimerTopic)
			require.NoError(t, err)
			require.Len(t, all, 62)
			last.stop()

			clock := target.NewMovableClock()
			clock.Advance(2 * time.Hour)
			later := startWithOptions(t, target.InProc, target.Options{Home: home, Broker: keys, Clock: clock})
			for _, body := range []string{"rocketd late", "Java's late"} {
				later.awaitDelivered("Timed", body)
				if !killed {
					require.Equal(t, 1, later.delivered("Timed", body), body)
				}
			}
			later.stop()
		})
	}
}
