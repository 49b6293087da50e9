// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/bits"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/rocksdb"
	"rocketd/internal/rocksdb/pending"
	"rocketd/vfs"
)

// These tests follow the remedy that an error or the manual gives. requireServed then compares the messages, offsets
// and users with those that Java served.

const walName = "/000009.log"

// requireRejected requires that a start fails with the given text and changes nothing.
func (j *javaStore) requireRejected(want string) {
	j.t.Helper()
	before := tree(j.t, j.FS, "/store")
	require.ErrorContains(j.t, start(j.t, j.Options), want)
	require.True(j.t, maps.Equal(before, tree(j.t, j.FS, "/store")), "the store has changed")
}

func (j *javaStore) remove(names ...string) {
	for _, name := range names {
		require.NoError(j.t, vfs.RemoveAll(j.FS, j.path(name)))
	}
}

// moveAway moves files and directories out of the store, and returns a function that restores them.
func (j *javaStore) moveAway(names ...string) (restore func()) {
	require.NoError(j.t, j.FS.MkdirAll("/away"))
	for _, name := range names {
		require.NoError(j.t, move(j.FS, j.path(name), "/away/"+path.Base(name)))
	}
	return func() {
		for _, name := range names {
			require.NoError(j.t, move(j.FS, "/away/"+path.Base(name), j.path(name)))
		}
	}
}

// writeUnflushed replaces a database with one that has a family's keys only in its write-ahead log, which it returns.
func (j *javaStore) writeUnflushed(dir, family string, values map[string][]byte) string {
	j.remove(dir)
	require.NoError(j.t, rocksdb.Write(j.FS, j.path(dir), families{family: nil}))
	le, familyID := binary.LittleEndian, byte(1)
	if family == rocksdb.Default {
		familyID = 0
	}
	var wal []byte
	for i, key := range slices.Sorted(maps.Keys(values)) {
		const wholeRecord, putInFamily = 1, 5
		b := append(le.AppendUint32(le.AppendUint64([]byte{wholeRecord}, uint64(i+1)), 1), putInFamily, familyID)
		for _, field := range [][]byte{[]byte(key), values[key]} {
			b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
		}
		crc := bits.RotateLeft32(crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)), -15) + 0xa282ead8
		wal = append(le.AppendUint16(le.AppendUint32(wal, crc), uint16(len(b)-1)), b...)
	}
	j.write(dir+"/IDENTITY", "id")
	j.write(dir+walName, string(wal))
	return string(wal)
}

// javaFiles returns a store that has only its users and ACLs in RocksDB.
func javaFiles(t *testing.T, keys string) *javaStore {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", doubleKeys), false, nil)
	j.requireServed(j.FS)
	j.Options = options(j.FS, "/store", keys)
	_, err := Back(t.Context(), options(j.FS, "/store", ""), 100)
	require.NoError(t, err)
	j.remove("rocketd.mark", "rocketd.queues", lightFile, archiveDir, v2Dir)
	return j
}

func TestAMissingWALIsDetectedInADatabaseWithoutTables(t *testing.T) {
	j := javaFiles(t, "popConsumerKVServiceEnable=true")
	wals := map[string]string{
		usersDir: j.writeUnflushed(usersDir, rocksdb.Default, j.databases[usersDir][rocksdb.Default]),
		aclsDir:  j.writeUnflushed(aclsDir, rocksdb.Default, j.databases[aclsDir][rocksdb.Default]),
		popsDir:  j.writeUnflushed(popsDir, pending.Pops, map[string][]byte{"k": []byte(`{"groupId":"g","topicId":"T"}`)}),
	}
	j.remove(usersDir+walName, aclsDir+walName, popsDir+walName)
	for _, dir := range []string{usersDir, aclsDir, popsDir} {
		j.requireRejected(j.path(dir) + "/*.log is missing: restore it")
		j.write(dir+walName, wals[dir])
	}
	j.requireServed(j.FS)
	pops, err := pending.Read(j.FS, "/store/rocksdb.pending/popState-1", pending.DecodePops)
	require.NoError(t, err)
	require.Len(t, pops, 1)
}

func TestAnUnusedDatabaseNeedsNoWAL(t *testing.T) {
	j := javaFiles(t, "")
	j.writeUnflushed(popsDir, pending.Pops, nil) // Java creates it without popConsumerKVServiceEnable
	j.remove(popsDir + walName)
	j.requireServed(j.FS)
	j.writeUnflushed(usersDir, rocksdb.Default, nil) // from before rocketd's last run
	j.remove(usersDir + walName)
	j.requireServed(j.FS)
}

func TestRemovedMetadataDatabasesCanBeRestored(t *testing.T) {
	for keys, dirs := range map[string][]string{
		v1Keys: {topicsDir, groupsDir, offsetsDir},
		doubleKeys + " combineCQUseRocksdbForLmq=true": {v2Dir},
		doubleKeys: {v2Dir},
	} {
		t.Run(keys, func(t *testing.T) {
			j := newJavaStore(t, options(vfs.NewMem(), "/store", keys), false, nil)
			j.write("config/timermetrics", "{}")
			j.remove(topicsFile)
			restore := j.moveAway(dirs...)
			require.ErrorContains(t, start(t, j.Options), "the database in config")
			restore()
			j.requireServed(j.FS)
		})
	}
}
