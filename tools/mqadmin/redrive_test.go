// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARedriveSelectsTheWholeSecondThatItsListPrints(t *testing.T) {
	const deadMs = 1_800_000_000_500
	listed := formatTime(deadMs, time.DateTime)
	job, err := new(session).redriveJob(parsedOptions{"g": "G", "b": listed, "e": listed})
	require.NoError(t, err)
	require.Equal(t, [2]int64{deadMs - 500, deadMs + 499}, [2]int64{job.Selection.BeginMs, job.Selection.EndMs})
}
