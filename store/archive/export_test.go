// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExportSearchesBeyondAnObjectWithAFutureTime(t *testing.T) {
	var names nameSet
	for day := range int64(20) {
		names = append(names, objectName{lastPhy: day << 30, lastMs: hoursMs(24 * day)})
	}
	names[2].lastMs = hoursMs(24 * 1000)
	require.Equal(t, names[:14], names.storedBefore(hoursMs(24*10)))
	require.Equal(t, names, names.storedBefore(math.MaxInt64))
}
