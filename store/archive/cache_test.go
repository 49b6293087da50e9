// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

type hangingBucket struct {
	Objects
	reading chan struct{}
}

func (b hangingBucket) ReadAt(ctx context.Context, _ string, _ []byte, _ int64) error {
	close(b.reading)
	<-ctx.Done()
	return ctx.Err()
}

func TestDrainEndsAReadOfAHangingBucket(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	a := startReplica(t, goldenDisk(t, catalog), "master", nil, nil) // its clock is stopped, so no timeout ends the read
	bucket := hangingBucket{a.objects, make(chan struct{})}
	a.objects = bucket
	go func() {
		<-bucket.reading
		a.Drain()
	}()
	_, err := a.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
	require.ErrorIs(t, err, ErrUnavailable)
}

// A handover can fail, and the master then serves again.
func TestReadsWaitAgainAfterADrain(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	a := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	a.Drain()()
	_, err := a.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
	require.NoError(t, err)
}
