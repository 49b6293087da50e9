// SPDX-License-Identifier: Apache-2.0

// bucket_test.go: a bucket that counts requests and can fail them.

package retentiontest

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
	"rocketd/store/archive"
)

// The states of a bucket.
const (
	up int32 = iota
	down
	hanging
)

// bucket is what a Broker uses. Tests use Objects, which neither counts nor fails.
type bucket struct {
	archive.Objects
	state         atomic.Int32
	gets, changes atomic.Int64
}

func (b *bucket) countChange(name string) {
	if !strings.HasPrefix(name, "probe") && !strings.HasPrefix(name, "claim-") {
		b.changes.Add(1)
	}
}

func (b *bucket) fault(ctx context.Context) error {
	switch b.state.Load() {
	case down:
		return errors.New("connection refused")
	case hanging:
		<-ctx.Done()
	}
	return ctx.Err()
}

func (b *bucket) Put(ctx context.Context, name string, from io.ReaderAt, size int64) error {
	b.countChange(name)
	if err := b.fault(ctx); err != nil {
		return err
	}
	return b.Objects.Put(ctx, name, from, size)
}

func (b *bucket) ReadAt(ctx context.Context, name string, p []byte, offset int64) error {
	b.gets.Add(1)
	if err := b.fault(ctx); err != nil {
		return err
	}
	return b.Objects.ReadAt(ctx, name, p, offset)
}

func (b *bucket) List(ctx context.Context, after string) ([]archive.Info, error) {
	if err := b.fault(ctx); err != nil {
		return nil, err
	}
	return b.Objects.List(ctx, after)
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	b.countChange(name)
	if err := b.fault(ctx); err != nil {
		return err
	}
	return b.Objects.Remove(ctx, name)
}

// objects lists the bucket, oldest first.
func (n *node) objects() []archive.Stored {
	all, err := archive.List(n.t.Context(), n.bucket.Objects)
	require.NoError(n.t, err)
	return all
}

// archived returns the bodies of T's messages in the bucket.
func (n *node) archived() (bodies []string) {
	for _, o := range n.objects() {
		require.NoError(n.t, archive.Walk(n.t.Context(), n.bucket.Objects, o, func(v *message.View) {
			if string(v.Topic) == "T" {
				bodies = append(bodies, string(v.Body))
			}
		}))
	}
	return bodies
}
