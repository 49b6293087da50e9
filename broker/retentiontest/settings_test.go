// SPDX-License-Identifier: Apache-2.0

// settings_test.go: what the retention settings promise, and how mistakes in them show.

package retentiontest

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/store/archive"
)

func (c *client) remarkOf(attributes string) string {
	const fields = "topic=T defaultTopic=TBW102 readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG order=false attributes="
	return c.must(protocol.UpdateAndCreateTopic, fields+attributes, "").Remark
}

func TestReserveTimeWarnsOfWhatCanCutItShort(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		require.Contains(t, startNode(t, "").remarkOf(tenHours), "set archiveUrl")

		n := startNode(t, "", inBucket)
		n.pass(0)
		require.NotContains(t, n.remarkOf(tenHours), "warning")
		require.Contains(t, n.remarkOf("+expire.after.seconds=60"), "still expire")
		n.bucket.state.Store(down)
		n.pass(time.Minute)
		require.Contains(t, n.remarkOf("+reserve.time=20"), "The archive is failing")
	})
}

func TestShortenedRetentionIsAnnouncedAndCanBeUndone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := startNode(t, "+reserve.time=8760", inBucket)
		n.produce(30)
		n.expireLog()
		at := n.clock.Now().Add(23 * time.Hour)
		require.Contains(t, n.remarkOf("+reserve.time=2"), "30 archived messages are older than 2 hours, and will be deleted from "+at.Format(time.RFC3339))
		for range 2 {
			n.pass(time.Minute)
			pending := n.report().Archive.Pending
			require.NotNil(t, pending)
			require.Equal(t, []string{"T"}, pending.Topics)
			require.Equal(t, n.report().Archive.Bytes, pending.Bytes)
			require.WithinRange(t, time.UnixMilli(pending.AtMs), at, at.Add(3*time.Minute))
			n.restart()
		}
		n.pass(0)
		n.pass(22 * time.Hour)
		require.NotContains(t, n.remarkOf("+reserve.time=100"), "will be deleted")
		n.pass(2 * time.Hour)
		require.Nil(t, n.report().Archive.Pending)
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))

		n.setTopic("T", "+reserve.time=2")
		n.pass(time.Minute)
		n.pass(23 * time.Hour)
		require.Empty(t, n.objects())
		require.Nil(t, n.report().Archive.Pending)
	})
}

func TestChangedLocationGetsNoUploadsUntilItHasTheObjects(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := withArchived(t)
		n.stop()
		old := n.bucket.Objects
		n.cfg.ArchiveURL, n.bucket.Objects = "s3://bucket/typo", archive.NewDirectory(vfs.NewMem(), "/bucket")
		for range 2 {
			n.restart()
			n.produce(30)
			n.pass(2 * time.Hour)
			require.Equal(t, "s3://bucket/prefix/DefaultCluster/broker-a", n.report().Archive.PreviousLocation)
			require.Empty(t, n.objects())
		}
		all, err := old.List(t.Context(), "")
		require.NoError(t, err)
		for _, o := range all {
			data := make([]byte, o.Size)
			require.NoError(t, old.ReadAt(t.Context(), o.Name, data, 0))
			require.NoError(t, n.bucket.Objects.Put(t.Context(), o.Name, bytes.NewReader(data), o.Size))
		}
		n.pass(time.Minute)
		require.Empty(t, n.report().Archive.Error)
		n.expireLog()
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

func TestUploadIntervalBoundsTheLagOfAQuietBroker(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const lag = "rocketd_archive_upload_lag_seconds"
		n := startLimited(t, new(limitedBucket), tenHours, func(c *broker.Config) { c.ArchiveUploadIntervalSeconds = 600 })
		n.pass(0)
		for i := range 2 {
			n.produce(2)
			n.pass(5 * time.Minute)
			require.InDelta(t, 300, n.gauge(lag), 5)
			n.pass(5 * time.Minute)
			require.Zero(t, n.gauge(lag))
			n.pass(10 * time.Minute)
			require.Len(t, n.objects(), i+1)
			require.Equal(t, n.bodies, n.archived())
		}
		n.bucket.state.Store(down)
		n.produce(20)
		n.pass(30 * time.Minute)
		require.InDelta(t, 1800, n.gauge(lag), 5)
		n.bucket.state.Store(up)
		n.expireLog()
		require.Equal(t, n.bodies, n.archived(), "each message is uploaded once")
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
	})
}

func TestCompactedTopicIsKeptUntilItIsDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const compacted = "+cleanup.policy=COMPACTION"
		n := startLimited(t, new(limitedBucket), compacted)
		n.setTopic("U", compacted)
		n.send("U", 0, "KEYS=k", "other")
		n.produce(30)
		n.expireLog()
		n.pass(400 * 24 * time.Hour)
		n.pass(24 * time.Hour)
		require.Equal(t, n.bodies, bodiesOf(n.drain(0, "")))
		sizes := n.report().Archive.CompactedBytes
		require.Equal(t, n.report().Archive.Bytes, sizes["T"]+sizes["U"])
		require.EqualValues(t, sizes["T"], n.gauge("rocketd_archive_compacted_topic_size_bytes"))

		n.must(protocol.DeleteTopicInBroker, "topic=T", "")
		n.pass(time.Minute)
		n.pass(24 * time.Hour)
		require.Empty(t, n.archived())
		require.Equal(t, []string{"other"}, bodiesOf(n.drain(0, "topic=U")))
	})
}
