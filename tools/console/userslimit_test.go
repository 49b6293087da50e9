// SPDX-License-Identifier: Apache-2.0

package console

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOversizedUsersFileIsRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, 5<<20))
	_, err := readUsers(file)
	require.ErrorContains(t, err, "larger than 4 MiB")
}
