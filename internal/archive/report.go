// SPDX-License-Identifier: Apache-2.0

// report.go: the state of the archive, for mqadmin doctor and as metrics.

package archive

import (
	"time"

	"rocketd/internal/diagnostics"
	"rocketd/internal/metrics"
)

// readErrorTTL is how long a failed read is reported if no later one succeeds.
const readErrorTTL = time.Minute

type readError struct {
	at  time.Time
	err error
}

// Report returns nil if the archive is not in use.
func (a *Archive) Report() *diagnostics.Archive {
	if !a.InUse() {
		return nil
	}
	now := a.deps.Clock.Now()
	r := &diagnostics.Archive{
		Location: a.cfg.Location, Shared: a.shared(), Known: a.Known(), Lost: a.health.lostMessages.Load(), BlockedMs: a.due.blockedFor(now).Milliseconds(),
	}
	if since, err := a.health.failure(); err != nil {
		r.Error, r.FailingMs = err.Error(), now.Sub(since).Milliseconds()
	} else if since := a.health.listingSince.Load(); since != nil && now.Sub(*since) > requestTimeout {
		r.Error, r.FailingMs = "the listing of the objects does not finish", now.Sub(*since).Milliseconds()
	}
	if last := a.health.lastReadError.Load(); last != nil && now.Sub(last.at) < readErrorTTL {
		r.ReadError = last.err.Error()
	}
	c := &a.catalog
	c.mu.RLock()
	defer c.mu.RUnlock()
	r.Objects, r.Bytes, r.Damaged, r.Abandoned = int64(len(c.ordered)), c.bytes, int64(c.unreadable), int64(c.abandoned)
	for i, o := range c.ordered {
		if r.OldestMs = max(r.OldestMs, now.UnixMilli()-o.firstMs); i == 0 || o.firstPhy < r.StartOffset {
			r.StartOffset = o.firstPhy
		}
		if !o.healthy() {
			r.Damaged, r.DamagedObject = r.Damaged+1, o.name.String()
		}
	}
	return r
}

var (
	// Metrics declares the metrics that Collect reports.
	Metrics        metrics.Table
	objectsGauge   = Metrics.Row("rocketd_archive_objects", "Objects in the archive.")
	bytesGauge     = Metrics.Row("rocketd_archive_size_bytes", "Compressed size of the archive.")
	oldestGauge    = Metrics.Row("rocketd_archive_oldest_message_age_seconds", "Age of the oldest archived message, 0 if there is none.")
	failingGauge   = Metrics.Row("rocketd_archive_failing", "1 if the last listing, upload or deletion has failed.")
	blockedGauge   = Metrics.Row("rocketd_archive_blocked_seconds", "How long retention has been waiting for a commit log file to be archived.")
	damagedGauge   = Metrics.Row("rocketd_archive_damaged_objects", "Archive objects that are missing or damaged.")
	uploadedTotal  = Metrics.Row("rocketd_archive_uploaded_bytes_total", "Compressed bytes written to the archive.")
	readsTotal     = Metrics.Row("rocketd_archive_reads_total", "Reads of blocks, indexes and filters from the archive for requests.")
	readErrorTotal = Metrics.Row("rocketd_archive_read_errors_total", "Reads of the archive that failed or timed out. Clients retry them.")
	lostTotal      = Metrics.Row("rocketd_archive_lost_messages_total", "Messages that belong in the archive, and were deleted because the disk was nearly full.")
)

// Collect reports the metrics of an archive that is in use.
func (a *Archive) Collect(s *metrics.Scrape) {
	r := a.Report()
	if r == nil {
		return
	}
	s.Send(objectsGauge, r.Objects)
	s.Send(bytesGauge, r.Bytes)
	s.Send(oldestGauge, r.OldestMs/1000)
	s.Send(failingGauge, metrics.OneIf(r.Error != ""))
	s.Send(blockedGauge, r.BlockedMs/1000)
	s.Send(damagedGauge, r.Damaged)
	s.Send(uploadedTotal, a.health.uploadedBytes.Load())
	s.Send(readsTotal, a.health.reads.Load())
	s.Send(readErrorTotal, a.health.readErrors.Load())
	s.Send(lostTotal, r.Lost)
}
