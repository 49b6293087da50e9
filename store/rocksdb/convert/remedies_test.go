// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math/bits"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store/layout"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/pending"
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

func TestRemovedMetadataCanBeDiscarded(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
	j.write("config/timermetrics", "{}")
	j.remove(topicsFile, topicsDir, groupsDir, offsetsDir)
	j.requireRejected("touch " + j.path(discardFile))
	j.write(discardFile, "")
	for range 2 {
		require.NoError(t, start(t, j.Options))
		require.Equal(t, j.want, j.servedQueues())
		accounts := newConversion(t.Context(), j.Options).newAccounts(j.FS, j.path(accountsFile))
		require.NoError(t, accounts.Load())
		require.Len(t, accounts.Users(""), 1)
	}
}

func (j *javaStore) servedQueues() string {
	s, err := openStore(j.Options)
	require.NoError(j.t, err)
	defer s.Close()
	return describeQueues(j.t, s)
}

func TestOpenTransactionsOfARemovedDatabaseAreRestoredOrDiscarded(t *testing.T) {
	for _, discard := range []bool{false, true} {
		j := javaFiles(t, "transRocksDBEnable=true")
		j.remove(layout.GuardDir)
		restoreUsers := j.moveAway(usersDir, aclsDir) // the store does not open beside them
		half := putRecord(t, j.Options, pending.HalfTopic, message.PropUniqKey, "half")
		restoreUsers()
		j.remove("rocketd.mark", "rocketd.queues", lightFile)
		require.ErrorContains(t, start(t, j.Options), "is needed for 1 open transactions: restore it")
		want := []string{"open transactions: 1"}
		if discard {
			j.write(discardFile, "")
			want = nil
		} else {
			require.NoError(t, rocksdb.Write(j.FS, j.path(messagesDir), families{pending.Transactions: {string(numbers(nil, half)) + "@T@half": make([]byte, 8)}}))
		}
		report, err := Run(t.Context(), j.Options)
		require.NoError(t, err)
		require.Equal(t, want, report.Counts)
		j.requireServed(j.FS)
		if discard { // the file is needed only once
			j.remove(discardFile)
			j.requireServed(j.FS)
		}
	}
}

func TestADamagedWALCanBeRestoredOrSkipped(t *testing.T) {
	for _, dir := range []string{usersDir, aclsDir, offsetsDir} {
		for _, restore := range []bool{true, false} {
			j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), true, nil)
			wal := j.writeUnflushed(dir, rocksdb.Default, j.databases[dir][rocksdb.Default])
			j.write(dir+walName, wal+wal[:20]+"damage"+wal[26:])
			j.requireRejected(j.path(dir+walName) + ": checksum mismatch")
			j.requireRejected("restore it from a backup, or start and stop Apache RocketMQ once")
			if restore {
				j.write(dir+walName, wal)
			} else { // RocksDB writes the readable records to a table, and starts an empty log
				j.remove(dir)
				require.NoError(t, rocksdb.Write(j.FS, j.path(dir), j.databases[dir]))
				j.write(dir+"/IDENTITY", "id")
				j.write(dir+"/000012.log", "")
			}
			j.requireServed(j.FS, dir)
		}
	}
}

func TestARejectedStoreConvertsAfterItsRemedy(t *testing.T) {
	// Each function causes its error, and returns the remedy.
	for want, cause := range map[string]func(*javaStore) (remedy func()){
		"use that configuration": func(j *javaStore) func() {
			j.Options = options(j.FS, "/store", "")
			return func() { j.Options = options(j.FS, "/store", v1Keys) }
		},
		"move that directory out of the store": func(j *javaStore) func() {
			require.NoError(t, rocksdb.Write(j.FS, j.path(v2Dir), nil))
			return func() { j.moveAway(v2Dir) }
		},
		"useSeparateStorePathForRocksdbCQ=true, use": func(j *javaStore) func() {
			require.NoError(t, rocksdb.Write(j.FS, j.path(layout.GuardDir), nil))
			return func() { j.moveAway(layout.GuardDir) }
		},
		"remove the path from storePathCommitLog and readOnlyCommitLogStorePaths": func(j *javaStore) func() {
			j.Store.ReadOnlyCommitLogStorePaths = "/empty"
			return func() { j.Store.ReadOnlyCommitLogStorePaths = "" }
		},
		"is storePathCommitLog correct, and is its disk mounted?": func(j *javaStore) func() { return j.moveAway("commitlog") },
		"then remove the directory compaction": func(j *javaStore) func() {
			j.write("compaction/compactionLog/C/0/00000000000000000000", "record")
			return func() { j.remove("compaction") }
		},
		"remove the key and config/tieredStoreMetadata.json": func(j *javaStore) func() {
			j.write("config/tieredStoreMetadata.json", `{"commitLogFileSegmentTable":{"T":{}}}`)
			return func() { j.remove("config/tieredStoreMetadata.json") }
		},
	} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
		remedy := cause(j)
		j.requireRejected(want)
		remedy()
		j.requireServed(j.FS, want)
	}
}

func TestADamagedCommitLogFileCanBeRestored(t *testing.T) {
	const segment = "commitlog/00000000000000032768"
	o := options(vfs.NewMem(), "/store", v1Keys)
	delete(o.Keys, "storeType") // omits the deleted lite topic, which this kill would bring back
	j := newJavaStore(t, o, true, func(all map[string]families) {
		all[queueDir][offsetFamily][string(queueID{topic: checkpointTopic}.key("max\x01"))] = numbers(nil, 32768)
		delete(all[topicsDir][rocksdb.Default], "Emptied") // the kill has lost the deletion of its queue too
	})
	backup := tree(t, j.FS, j.path("commitlog"))[j.path(segment)]
	j.write(segment, "damaged"+backup[len("damaged"):])
	j.requireRejected("is damaged at 32768, before its last file: restore it")
	j.write(segment, backup)
	j.requireServed(j.FS)
}

// Java 5.3 ignores the guard, and creates all its databases beside rocketd's files.
func TestEitherCopyIsServedAfterJavaHasIgnoredTheGuard(t *testing.T) {
	for _, keepFiles := range []bool{true, false} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
		j.requireServed(j.FS)
		for dir, contents := range j.databases {
			if keepFiles {
				contents = families{"unused": {"k": nil}}
			}
			require.NoError(t, rocksdb.Write(j.FS, j.path(dir), contents))
		}
		require.NoError(t, j.FS.WriteFileAt(j.path("checkpoint"), []byte("java"), 28))
		j.requireRejected("move config/topics, config/subscriptionGroups, config/consumerOffsets, the files (not the subdirectories) in consumequeue out")
		moved := []string{accountsFile, topicsFile}
		if keepFiles {
			moved = []string{usersDir, aclsDir, topicsDir, groupsDir, offsetsDir}
			infos, err := j.FS.List(j.path(queueDir))
			require.NoError(t, err)
			for _, info := range infos {
				if !info.Dir {
					moved = append(moved, path.Join(queueDir, info.Name))
				}
			}
		}
		j.moveAway(moved...)
		j.requireServed(j.FS, "keepFiles=%t", keepFiles)
	}
}

func TestATopicThatJavaHasNotStoredCanBeCreatedAgain(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys+" configManagerVersion=v2"), false, func(all map[string]families) {
		delete(all[v2Dir][rocksdb.Default], "\x01\x00\x03\x02\x00\x01T")
	})
	report, err := Run(t.Context(), j.Options)
	require.NoError(t, err)
	require.Contains(t, strings.Join(report.Warnings, "\n"), "create them again to consume their messages: T")
	require.NoError(t, start(t, j.Options))
	topics := tree(t, j.FS, j.path("config"))[j.path(topicsFile)]
	j.write(topicsFile, strings.Replace(topics, `"topicConfigTable":{`, `"topicConfigTable":{"T":{"topicName":"T","readQueueNums":3},`, 1))
	j.requireServed(j.FS)
}

// requireHandedBack runs Back, and converts its result again without the files that Java cannot read.
func (j *javaStore) requireHandedBack(maxMappings int) {
	j.t.Helper()
	report, err := Back(j.t.Context(), j.Options, maxMappings)
	require.NoError(j.t, err)
	require.Subset(j.t, report.Counts, []string{"users: 1", "ACLs: 1"})
	if !j.Store.DLedger { // rocketd would rebuild the queues of a Java member
		j.remove("rocketd.mark", "rocketd.queues", lightFile)
	}
	j.requireServed(j.FS)
}

func TestBackSucceedsAfterTheArchiveIsDeletedAndTheMappingLimitIsRaised(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
	j.requireServed(j.FS)
	j.remove(archiveDir)
	j.requireServed(j.FS)
	j.Options = options(j.FS, "/store", "")
	_, err := Back(t.Context(), j.Options, 2)
	require.ErrorContains(t, err, "raise vm.max_map_count (now 2) and ulimit -n to 6")
	j.requireHandedBack(6)
}

func TestBackSucceedsAfterACrashedDLedgerMemberIsRestarted(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys+" dLegerSelfId=n0"), false, nil)
	j.requireServed(j.FS)
	j.write("abort", "")
	j.Options = options(j.FS, "/store", "dLegerSelfId=n0")
	_, err := Back(t.Context(), j.Options, 100)
	require.ErrorContains(t, err, "start rocketd, and stop it")
	require.NoError(t, start(t, j.Options))
	j.requireHandedBack(100)
}

func TestBackSucceedsAfterAStartOfJavaWithoutIt(t *testing.T) {
	const delays = `{"offsetTable":{1:4}}`
	for _, rejected := range []bool{true, false} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
		j.write("config/delayOffset.json", delays)
		j.requireServed(j.FS)
		created := []string{usersDir, aclsDir}
		if rejected {
			created = append(created, topicsDir, groupsDir, offsetsDir)
			j.write("config/delayOffset.json", `{"offsetTable":{}}`)
		} else { // Java has run without users
			require.NoError(t, j.FS.WriteFileAt(j.path("checkpoint"), []byte("java"), 28))
		}
		for _, dir := range created {
			j.writeUnflushed(dir, rocksdb.Default, nil)
		}
		j.Options = options(j.FS, "/store", "")
		j.requireHandedBack(100)
		require.Equal(t, delays, tree(t, j.FS, j.path("config"))[j.path("config/delayOffset.json")])
	}
}
