// SPDX-License-Identifier: Apache-2.0

package transaction

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
)

// checkedHalf returns a half message, and the copy that its first check names.
func (f *fixture) checkedHalf() (original, copied *message.Message) {
	original = f.half("m")
	f.Stored(original)
	f.clock.Advance(7 * time.Second)
	f.check()
	return original, f.log.queues[message.HalfTopic][original.QueueOffset+1]
}

func TestContradictingOutcomes(t *testing.T) {
	for steps, want := range map[string]struct {
		delivered     int
		contradiction string // of the last step
	}{
		"check-rollback commit":                       {1, diagnostics.CommitOverCheck},
		"check-rollback check-commit":                 {1, diagnostics.CommitOverCheck},
		"check-rollback check-rollback commit commit": {1, ""},
		"check-rollback rollback":                     {0, ""},
		"check-rollback rollback commit":              {0, diagnostics.CommitAfterRollback},
		"commit check-rollback":                       {1, diagnostics.CommitOverCheck},
		"commit check-rollback commit":                {1, ""},
		"check-commit rollback":                       {1, diagnostics.RollbackAfterCommit},
		"rollback check-commit":                       {0, diagnostics.CommitAfterRollback},
		"rollback check-rollback commit":              {0, diagnostics.CommitAfterRollback},
	} {
		for _, restarts := range []bool{false, true} {
			f := newFixture(t)
			original, copied := f.checkedHalf()
			f.Stored(f.half("open"))
			var result diagnostics.TransactionResult
			for step := range strings.FieldsSeq(steps) {
				half := original
				if strings.HasPrefix(step, "check-") {
					half = copied
				}
				var err error
				result, err = f.End(half, strings.HasSuffix(step, "commit"), false)
				require.NoError(t, err)
				if restarts {
					_, err = f.writeOps(true)
					require.NoError(t, err)
					f.start()
				}
			}
			require.Len(t, f.delivered(), want.delivered, "%s, restarts=%v", steps, restarts)
			if !restarts {
				require.Equal(t, want.contradiction, result.Contradiction, steps)
				require.EqualValues(t, 1, f.Topics()[0].Waiting, steps)
			}
		}
	}
}

func TestAFailedOverrideCanBeRepeated(t *testing.T) {
	f := newFixture(t)
	original, copied := f.checkedHalf()
	require.NoError(t, f.Rollback(copied))
	f.log.putError = errors.New("full")
	require.ErrorContains(t, f.Commit(original), "full")
	f.log.putError = nil
	require.NoError(t, f.Commit(original))
	require.Equal(t, []string{"m"}, f.delivered())
}
