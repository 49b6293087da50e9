// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/tools/adminclient/admintest"
)

func TestTheMasterWithTheShorterRetentionIsReported(t *testing.T) {
	const config = "archiveUrl=\nfileReservedTime=72\n"
	for other, want := range map[string]string{
		"": "", "fileReservedTime=100": "", "archiveReservedTime=24": "",
		"archiveReservedTime=720": "watch retention-differs", "archiveUnconsumedTime=720": "watch retention-differs",
	} {
		p := newFixture()
		p.master.Config = config
		p.Brokers["other:1"] = &admintest.Broker{Name: "b", Groups: p.master.Groups, Config: config + other}
		p.setAttributes(t, nil)
		p.diagnose(0)
		require.Equal(t, want, p.diagnose(time.Second), other)
		if want != "" {
			require.Contains(t, p.firstFindingText(), "For billing, a has fileReservedTime=72, but b has fileReservedTime=72, "+other)
		}
	}
}

func TestASlaveWithAnotherRetentionThanItsMasterIsReported(t *testing.T) {
	const config = "archiveUrl=\nfileReservedTime=72\n"
	for slave, want := range map[string]string{
		"archiveReservedTime=720": "", "archiveReservedTime=720\nfileReservedTime=24": "", "archiveReservedTime=800": "watch retention-differs",
		"": "watch retention-differs", "archiveReservedTime=100": "watch retention-differs",
	} {
		p := newFixture()
		p.master.Config = config + "archiveReservedTime=720"
		p.Brokers["slave:1"] = &admintest.Broker{Name: "a", ID: 1, Config: config + slave}
		p.diagnose(0)
		require.Equal(t, want, p.diagnose(time.Second), slave)
		if want != "" {
			require.Contains(t, p.firstFindingText(), "but its master has fileReservedTime=72, archiveReservedTime=720")
		}
	}
}

func TestASlavesRetentionIsNotComparedWithAnotherSlaves(t *testing.T) {
	replica := func(id int64, hours string) *Broker {
		b := &Broker{canArchive: true, Config: map[string]string{"fileReservedTime": "72", "archiveReservedTime": hours}}
		b.ID = id
		return b
	}
	require.NotNil(t, slaveRetentionDiffers(replica(2, "100"), replica(0, "720")))
	require.Nil(t, slaveRetentionDiffers(replica(2, "100"), replica(1, "720")), "a slave serves while the master is down")
}

func TestEachAttributeCanMakeRetentionDiffer(t *testing.T) {
	ascending := []topicRetention{{expirySeconds: 60, reserveHours: 9000}, {}, {reserveHours: 365}, {reserveHours: 8760}, {compacted: true}}
	master := func(r topicRetention) *Broker {
		return &Broker{canArchive: true, Config: map[string]string{"fileReservedTime": "72"}, retention: map[string]topicRetention{"T": r}}
	}
	for i := range ascending {
		for j := range ascending {
			a, b := master(ascending[i]), master(ascending[j])
			require.Equal(t, i < j, keepsLonger(&Topic{Name: "T", Parts: []Part{{Broker: a}, {Broker: b}}}, a) == b, "%d and %d", i, j)
		}
	}
}
