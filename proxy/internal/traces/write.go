// SPDX-License-Identifier: Apache-2.0

// write.go: stores batches in the trace topic, and keeps them across a failover. Java: AsyncTraceDispatcher.

package traces

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/errgroup"

	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	flushInterval = time.Second
	// retryFor is how long a batch waits for a Broker. It covers an election and a restart.
	retryFor = time.Minute
	// lastFlushTimeout keeps an unresponsive Broker from delaying the shutdown.
	lastFlushTimeout = time.Second
	// maxWrites limits the concurrent sends, which share an fsync.
	maxWrites = 32

	producerGroup = "_INNER_TRACE_PRODUCER"
)

// Run stores the records until ctx ends, and then those that remain.
func (r *Recorder) Run(ctx context.Context) error {
	g := run.NewGroup(ctx)
	g.Go(0, "trace settings", r.followSettings)
	g.Go(1, "trace writer", (&writer{Recorder: r}).run)
	return g.Wait()
}

type writer struct {
	*Recorder
	waiting []*batch // taken from the Recorder, and not stored yet
	target  int      // selects the target. It advances with each round, to spread the load and to pass a Broker that is down
}

func (w *writer) run(ctx context.Context) error {
	ticker := w.Wall.NewTicker(flushInterval)
	defer ticker.Stop()
	writes, cancel := context.WithCancel(context.WithoutCancel(ctx)) // an interrupted write would be repeated
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		run.Sleep(writes, w.Wall, lastFlushTimeout)
		cancel()
	})()
	for {
		filled := w.filled
		if len(w.waiting) > 0 {
			filled = nil // retry only at the next tick
		}
		select {
		case <-filled:
			w.flush(writes, false)
		case <-ticker.Chan():
			w.flush(writes, true)
		case <-ctx.Done():
			w.flush(writes, true)
			if w.settings.Load() != nil {
				w.drop(len(w.waiting), context.Cause(ctx))
			}
			return nil
		}
	}
}

// flush tries once to store the waiting and the full batches, and with all also the others.
func (w *writer) flush(ctx context.Context, all bool) {
	w.waiting = append(w.waiting, w.take(all)...)
	settings := w.settings.Load()
	if settings == nil || len(w.waiting) == 0 {
		return
	}
	if len(settings.Targets) == 0 { // nobody has asked for these traces
		for _, b := range w.waiting {
			w.release(b)
		}
		w.waiting = nil
		return
	}
	w.target++
	now := w.Wall.Now()
	for _, b := range w.waiting {
		if b.properties == "" {
			b.properties, b.firstTry = w.propertiesOf(b), now
		}
	}
	err := w.writeAll(ctx, settings.Targets[w.target%len(settings.Targets)])
	expired := 0
	for expired < len(w.waiting) && now.Sub(w.waiting[expired].firstTry) >= retryFor {
		expired++
	}
	w.drop(expired, err)
}

// writeAll removes the batches that it has stored from waiting, and returns the first error.
func (w *writer) writeAll(ctx context.Context, to Target) error {
	var writes errgroup.Group
	var unreachable atomic.Bool
	writes.SetLimit(maxWrites)
	for i := 0; i < len(w.waiting) && !unreachable.Load(); i++ { // the others would wait for the same timeout
		b := w.waiting[i]
		writes.Go(func() error {
			err := w.write(ctx, to, b)
			if err == nil {
				w.stored.Add(b.records)
				w.release(b)
				w.waiting[i] = nil
			} else if !rpc.Rejected(err) {
				unreachable.Store(true)
			}
			return err
		})
	}
	err := writes.Wait()
	w.waiting = slices.DeleteFunc(w.waiting, func(b *batch) bool { return b == nil })
	return err
}

// drop gives up on the oldest n waiting batches.
func (w *writer) drop(n int, cause error) {
	var records int64
	for _, b := range w.waiting[:n] {
		records += b.records
		w.release(b)
	}
	if w.waiting = slices.Delete(w.waiting, 0, n); n > 0 {
		w.failed.Add(records)
		w.Log.Warn().Err(cause).Int64("records", records).Msg("the Proxy has dropped message traces, because no Broker has stored them")
	}
}

// propertiesOf indexes a batch by the IDs of its messages, each once, because a query returns a message once for each match.
func (w *writer) propertiesOf(b *batch) string {
	ids := strings.Fields(string(b.ids))
	slices.Sort(ids)
	properties := message.AppendProperty(nil, message.PropKeys, strings.Join(slices.Compact(ids), message.KeySeparator))
	properties = message.AppendProperty(properties, message.PropUniqKey, fmt.Sprintf("%024X%08X", w.Wall.Now().UnixNano(), w.sequence.Add(1)))
	if b.client.Addr.IsValid() {
		properties = message.AppendProperty(properties, message.PropBornHost, b.client.Addr.String())
	}
	if b.client.ID != "" {
		properties = message.AppendProperty(properties, diagnostics.TracedClientProperty, string(appendText(nil, b.client.ID)))
	}
	return string(properties)
}

func (w *writer) write(ctx context.Context, to Target, b *batch) error {
	const timeout = 3 * time.Second
	ctx, cancel := clockwork.WithTimeout(ctx, w.Wall, timeout)
	defer cancel()
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: producerGroup, Topic: to.Topic, DefaultTopic: to.Topic, QueueID: -1, BornTimestampMs: w.nowMs(), Properties: b.properties,
	})
	req.Body = b.body
	err := w.Brokers.Send(ctx, to.Broker, req)
	if rpc.Rejected(err, protocol.FlushDiskTimeout, protocol.FlushSlaveTimeout) { // stored, so a retry would repeat it
		return nil
	}
	return err
}
