// SPDX-License-Identifier: Apache-2.0

// renew.go: keeps the states of archived dead letters, which outlive the commit log files with their records.

package redrive

import (
	"context"
	"maps"
	"slices"
	"time"

	"rocketd/internal/base/run"
	"rocketd/protocol/message"
)

const (
	renewalInterval = time.Second
	maxRecordSpans  = 1000
)

// RunRenewal writes all states again in each new commit log file, which retention keeps, until ctx ends. Without an archive it
// writes nothing, because retention deletes a dead letter before its records.
func RunRenewal(ctx context.Context, d Deps) error {
	j := &journal{store: d.Store()}
	var failed bool
	for ; ctx.Err() == nil; run.Sleep(ctx, d.Clock, renewalInterval) {
		if !d.Archives() || d.CheckWritable() != nil {
			continue
		}
		err := renew(&d, j)
		if err != nil && !failed {
			d.Log.Warn().Err(err).
				Msg("failed to renew the states of dead letters, retrying; archived dead letters count as new if retention deletes their states")
		}
		failed = err != nil
	}
	return nil
}

func renew(d *Deps, j *journal) error {
	fileBytes := j.store.FileBytes()
	if err := j.catchUp(); err != nil || len(j.groups) == 0 || j.renewedAt/fileBytes == (j.store.Marks().Appended-1)/fileBytes {
		return err
	}
	var ms []*message.Message
	for _, group := range slices.Sorted(maps.Keys(j.groups)) {
		m := j.marksOf(group)
		first, _, _ := j.store.QueueRange(message.DLQTopic(group), deadQueue)
		if m.newest.Offset < first {
			delete(j.groups, group)
		}
		for spans := range slices.Chunk(m.spans(first, markRedriven), maxRecordSpans) {
			ms = append(ms, (&record{Kind: kindStates, Group: group, Newest: m.newest, Redriven: spans}).message())
		}
		for spans := range slices.Chunk(m.spans(first, markDiscarded), maxRecordSpans) {
			ms = append(ms, (&record{Kind: kindStates, Group: group, Newest: m.newest, Discarded: spans}).message())
		}
	}
	if len(ms) == 0 {
		return nil
	}
	_, err := d.put(append(ms, (&record{Kind: kindRenewed, From: j.next}).message()))
	j.store.RequestFlush()
	return err
}
