// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"encoding/base64"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/compression"
)

var rocksDBSeed = flag.Int("rocksdb-seed", 1, "the seed of TestRocksDBReaderAgreesWithRocksDB")

// Each compression is used twice: in a database that RocksDB has created, and in one that rocketd has.
func TestRocksDBReaderAgreesWithRocksDB(t *testing.T) {
	target.Require(t, target.Java)
	const databases, copies, written = 14, 4, 1000
	dir, values := t.TempDir(), map[string][]byte{}
	for i := range written {
		values[fmt.Sprint(i)] = []byte(strings.Repeat(fmt.Sprint(i), i%50))
	}
	for i := 1; i < databases; i += 2 {
		require.NoError(t, rocksdb.Write(vfs.OS, fmt.Sprint(dir, "/", i), map[string]map[string][]byte{rocksdb.Default: values, "offset": values}))
	}
	lib, err := target.JavaLib()
	require.NoError(t, err)
	out, err := exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", lib, "testdata/RocksDBOracle.java",
		dir, fmt.Sprint(*rocksDBSeed), fmt.Sprint(databases), fmt.Sprint(copies)).CombinedOutput()
	require.NoError(t, err, "%s", out)

	for i := range databases * copies {
		name := fmt.Sprint(dir, "/", i/copies, "-", i%copies)
		text, err := os.ReadFile(name + ".txt")
		require.NoError(t, err)
		lines := slices.Collect(strings.Lines(string(text)))
		if i%(2*copies) == copies {
			require.Len(t, lines, 2*written, "RocksDB reads what rocketd wrote")
		}
		db, err := rocksdb.Open(vfs.OS, name)
		require.NoError(t, err)
		db.Decompress = compression.Decompress
		require.Equal(t, []string{rocksdb.Default, "offset"}, db.Families())
		for _, family := range db.Families() {
			for _, prefix := range []string{"", "7", "25", "3", "999", "48", "100", "a"} {
				var got []string
				require.NoError(t, db.Scan(family, []byte(prefix), func(key, value []byte) error {
					got = append(got, fmt.Sprintf("%s %s %s\n", family, key, base64.StdEncoding.EncodeToString(value)))
					return nil
				}))
				want := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.HasPrefix(line, family+" "+prefix) })
				require.True(t, slices.Equal(want, got), "%s, %s, prefix %q: RocksDB has %d keys, rocketd %d", name, family, prefix, len(want), len(got))
			}
		}
		db.Close()
	}
}
