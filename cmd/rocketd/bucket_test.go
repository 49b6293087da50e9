// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/store/archive"
)

func TestRotatedKeyFileIsReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	t.Setenv("ROCKETD_OBJECT_STORE_SECRET_KEY_FILE", file)
	reload, bucket := keyFileReader(), archive.Bucket{AccessKey: "configured"}
	for _, step := range []struct{ content, want string }{{"first\n", "first"}, {"", "first"}, {"second", "second"}} {
		require.NoError(t, os.WriteFile(file, []byte(step.content), 0o600))
		reload(&bucket)
		require.Equal(t, archive.Bucket{AccessKey: "configured", SecretKey: step.want}, bucket)
	}
}
