// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"archive/tar"
	"compress/gzip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"

	"rocketd/compat/fastjson"
)

// recordVariable names the environment variable that makes the tests save Java's store directories as test data for
// package store, whose tests then run without Java.
const recordVariable = "RECORD_JAVA_DIRECTORIES"

// record archives a store directory written by Java, together with the messages that Java read from it. The timer wheel
// (38 MB of zeros) is omitted.
func record(t *testing.T, name, storeDir string, view map[string]any) {
	t.Helper()
	if os.Getenv(recordVariable) == "" {
		return
	}
	dir := "../../store/testdata/java-" + target.PeerRelease
	require.NoError(t, os.MkdirAll(dir, 0o755))
	out, err := os.Create(filepath.Join(dir, name+".tar.gz"))
	require.NoError(t, err)
	zip, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	require.NoError(t, err)
	archive := tar.NewWriter(zip)
	add := func(name string, text []byte) {
		require.NoError(t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))}))
		_, err := archive.Write(text)
		require.NoError(t, err)
	}
	read, err := fastjson.Marshal(map[string]any{"Plain": view["Plain"], "Batch": view["Batch"], "Large": view["Large"]})
	require.NoError(t, err)
	add("read.json", read)
	require.NoError(t, filepath.Walk(storeDir, func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() || info.Name() == "timerwheel" || filepath.Base(filepath.Dir(path)) == "foreign" {
			return err
		}
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		within, err := filepath.Rel(storeDir, path)
		require.NoError(t, err)
		add(filepath.ToSlash(filepath.Join("store", within)), text)
		return nil
	}))
	require.NoError(t, archive.Close())
	require.NoError(t, zip.Close())
	require.NoError(t, out.Close())
}
