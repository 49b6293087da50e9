// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// openUnusedArchive opens the archive of a slave without archiveUrl.
func openUnusedArchive(t *testing.T, log Log, disk vfs.FS) *Archive {
	require.NoError(t, vfs.MkdirAllSync(disk, "/store"))
	a := New(Config{Root: "/store", Dir: "/store/archive", CacheBytes: MinCacheBytes}, newSlave(t, nil).deps)
	t.Cleanup(a.cache.close)
	a.Open(log, disk)
	return a
}

func masterWithState(state string) Call {
	return func(context.Context, string) ([]byte, error) { return []byte(state), nil }
}

func TestSlaveWithoutItsMastersObjectsReportsNoMinOffset(t *testing.T) {
	for name, master := range map[string]Call{
		"rejected request": func(context.Context, string) ([]byte, error) { return nil, errors.New("no permission") },
		"directory":        masterWithState(`{"commitLogStart":1000}`),
		"other bucket":     masterWithState(`{"commitLogStart":1000,"shared":true,"location":"s3://other"}`),
	} {
		disk := vfs.NewMem()
		a := openUnusedArchive(t, laterLog{}, disk)
		require.True(t, a.Known(), name)
		_ = a.Follow(t.Context(), master) // one of them fails
		require.False(t, a.Known(), name)
		a.deps.Policy = func(string) Policy { return Policy{ReserveHours: 1} }
		queue := Queue{Topic: "T", First: 7, LogStart: 1000}
		require.Zero(t, a.First(queue, 0), name)
		_, err := a.Read(queue, 0)
		require.ErrorIs(t, err, ErrUnavailable, name)

		a = openUnusedArchive(t, laterLog{}, disk)
		require.False(t, a.Known(), "%s: after a restart", name)
		a.Lead()
		require.False(t, a.Known(), "%s: after a promotion", name)
	}
}

type wholeLog struct{ laterLog }

func (wholeLog) Bounds() Bounds { return Bounds{End: 1000} }

func TestSlaveWithTheWholeCommitLogAwaitsNoObjectsOfAReadOnlyMaster(t *testing.T) {
	a := openUnusedArchive(t, wholeLog{}, vfs.NewMem())
	require.NoError(t, a.Follow(t.Context(), masterWithState(`{"readOnly":true}`)))
	require.NoError(t, a.CheckInSync())
	require.True(t, a.Known())
}
