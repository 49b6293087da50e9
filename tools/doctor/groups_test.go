// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/tools/adminclient/admintest"
)

// mqadmin doctor observes offsets for 13 s, in which those of a group with long jobs do not move.
func TestFirstCheckDistinguishesSlowFromHungConsumers(t *testing.T) {
	for name, c := range map[string]struct {
		oldest time.Duration
		okRate float64
		want   string
	}{
		"30 s per message, 9 minutes behind":  {9 * time.Minute, 0.03, ""},
		"30 s per message, 11 minutes behind": {11 * time.Minute, 0.03, "watch lag-high"},
		"30 s per message, an hour behind":    {time.Hour, 0.03, "watch lag-high"},
		"all threads hang":                    {time.Hour, 0, "wrong queue-stalled"},
		"one message hangs in each queue":     {time.Hour, 0.5, "wrong queue-stalled"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFixture()
			p.Brokers["other:1"] = &admintest.Broker{Name: "b", Groups: p.master.Groups}
			*p.group = admintest.Group{Clients: []string{"one"}, End: 900, Pulled: 900, Oldest: c.oldest, OKRate: c.okRate}
			p.diagnose(0)
			p.diagnose(12 * time.Second)
			require.Equal(t, c.want, p.diagnose(time.Second))
			if c.want != "" {
				p.diagnose(15 * time.Minute)
				require.Equal(t, "wrong queue-stalled", p.diagnose(time.Second), "offsets that are observed not to move are stalled")
			}
		})
	}
}
