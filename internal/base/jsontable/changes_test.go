// SPDX-License-Identifier: Apache-2.0

package jsontable

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

func TestChangedSinceReturnsSavedChangesOrNothing(t *testing.T) {
	j, disk := newLarge(t, largeEntries+1)
	_, start := j.All()
	require.NoError(t, j.PutAlso(fastjson.Raw(`{"n":1}`)))
	require.NoError(t, j.Put(&item{"a", 1}))
	require.NoError(t, j.Delete("i0"))
	disk.SetFault(vfs.GoneDisk)
	require.Error(t, j.Put(&item{"unsaved", 1}))
	disk.SetFault(nil)

	_, now := j.All()
	require.Equal(t, &Changes[item]{map[string]*item{"a": {"a", 1}, "i0": nil}, true, now}, j.ChangedSince(start.Counter))
	require.Equal(t, &Changes[item]{map[string]*item{"i0": nil}, false, now}, j.ChangedSince(now.Counter-1))
	require.Nil(t, j.ChangedSince(now.Counter+1))
	require.Nil(t, loadJournaled(t, disk.Clone()).ChangedSince(start.Counter), "a restart forgets the changes")

	many := make([]*item, maxRecentChanges/3+1)
	for i := range many {
		many[i] = &item{fmt.Sprint("many", i), 1}
	}
	for range 3 {
		require.NoError(t, j.PutAll(many))
	}
	_, last := j.All()
	require.Nil(t, j.ChangedSince(last.Counter-2), "a batch that is partly forgotten")
	require.Len(t, j.ChangedSince(last.Counter-1).Entries, len(many))
}
