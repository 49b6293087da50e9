// SPDX-License-Identifier: Apache-2.0

package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMigrateCheckMeasuresTheFsyncForAFileWithoutTheKey(t *testing.T) {
	in := newInstallation(t)
	before := in.snapshot()
	out, problems := in.check()
	require.Empty(t, problems)
	require.Regexp(t, `\n  - flush-default: .* takes [0-9.]+ ms, so one .* gets at most [0-9.]+ sends a second.*\n.*flushDiskType=ASYNC_FLUSH`, out)
	require.Equal(t, before, in.snapshot())

	keys("flushDiskType=ASYNC_FLUSH")(in)
	out, _ = in.check()
	require.NotContains(t, out, "flush-default")
}
