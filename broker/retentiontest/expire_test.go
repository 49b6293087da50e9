// SPDX-License-Identifier: Apache-2.0

// expire_test.go: which messages are archived, and when their objects are deleted.

package retentiontest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
)

func TestNothingIsArchivedByDefault(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startNode(t, "")
		n.produce(30)
		n.expireLog()
		require.EqualValues(t, 30, n.minOffset())
		require.Nil(t, n.report().Archive)
		for _, name := range []string{"/store/archive", catalogPath} {
			exists, err := vfs.Exists(n.disk, name)
			require.NoError(t, err)
			require.False(t, exists, name)
		}
	})
}

func TestObjectsAreDeletedAfterReserveTime(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		attributes string        // are set when the messages are 2 hours old
		kept, gone time.Duration // the steps of the clock after that
	}{
		"unchanged": {tenHours, 7 * time.Hour, 2 * time.Hour},
		"raised":    {"+reserve.time=20", 17 * time.Hour, 2 * time.Hour},
		"lowered":   {"+reserve.time=5", 2 * time.Hour, 2 * time.Hour},
		"removed":   {"-reserve.time", 7 * time.Hour, 2 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				n := withArchived(t)
				n.setTopic("T", c.attributes)
				n.pass(c.kept)
				require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
				n.pass(c.gone)
				require.Empty(t, n.objects())
				require.EqualValues(t, 30, n.minOffset())
			})
		})
	}
}

func TestOverdueObjectsAreKeptForADay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.pass(100 * time.Hour)
		n.pass(22 * time.Hour)
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
		n.pass(2 * time.Hour)
		require.Empty(t, n.objects())
	})
}

// withUnconsumed returns a Broker on which G consumes 12 of 30 messages some quarters of an hour before their files are deleted.
func withUnconsumed(t *testing.T, quarters int) *node {
	n := startNode(t, "", inBucket, func(c *broker.Config) { c.ArchiveUnconsumedTime = 40 })
	n.setTopic("Filler", "+expire.after.seconds=1")
	n.commit(0)
	n.produce(30)
	end := n.roll()
	for left := 4; left > 0; left-- {
		if left == quarters {
			n.pull(0, "maxMsgNums=12")
			n.commit(12)
		}
		require.Empty(t, n.objects(), "messages are archived only when their file is due")
		n.pass(15 * time.Minute)
	}
	require.GreaterOrEqual(t, n.logStart(), end)
	return n
}

func TestOnlyUnconsumedMessagesAreArchived(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withUnconsumed(t, 3)
		require.Equal(t, n.bodies[12:], n.archived())
		require.EqualValues(t, 12, n.minOffset())
		require.Equal(t, n.bodies[12:], bodiesOf(n.drain(12, "")))
	})
}

func TestRecentlyConsumedMessagesCountAsUnconsumed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withUnconsumed(t, 1)
		require.Equal(t, n.bodies, n.archived())
	})
}

func TestObjectsAreDeletedADayAfterTheirConsumption(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withUnconsumed(t, 3)
		n.drain(12, "")
		n.commit(30)
		for _, d := range []time.Duration{15 * time.Minute, 15 * time.Minute, 22 * time.Hour} {
			n.pass(d)
		}
		require.Equal(t, n.bodies[12:], n.archived())
		n.pass(2 * time.Hour)
		require.Empty(t, n.objects())
		require.Zero(t, n.missed())
	})
}

func TestUnconsumedObjectsAreDeletedAtTheAgeLimit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withUnconsumed(t, 3)
		n.pass(38 * time.Hour)
		require.Equal(t, n.bodies[12:], n.archived())
		n.pass(2 * time.Hour)
		require.Empty(t, n.objects())
		time.Sleep(11 * time.Second)
		require.EqualValues(t, 18, n.missed())
	})
}
