// SPDX-License-Identifier: Apache-2.0

package transaction

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A half message is counted as waiting until its first decision, no matter how often the check has copied it.
func TestHalfMessagesAreCountedByTopic(t *testing.T) {
	f := newFixture(t)
	committed, rolledBack, undecided := f.half("a"), f.half("b"), f.half("c")
	f.Stored(committed)
	f.Stored(rolledBack)
	f.Stored(undecided)
	f.clock.Advance(20 * time.Second)
	f.check()
	require.EqualValues(t, 3, f.Topics()[0].Waiting)
	for range 2 {
		require.NoError(t, f.Commit(committed))
		require.NoError(t, f.Rollback(rolledBack))
	}
	require.Equal(t, []TopicStats{{Topic: "T", Waiting: 1, Committed: 1, RolledBack: 1, Ages: [...]int64{0, 1, 0, 0, 0, 0, 0}, AgeSum: 20 * time.Second}}, f.Topics())
}
