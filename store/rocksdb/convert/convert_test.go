// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"maps"
	"math/rand"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/base/vfs/overlay"
	"rocketd/store"
	"rocketd/store/layout"
	"rocketd/store/rocksdb"
)

const (
	v1Keys     = "storeType=defaultRocksDB"
	doubleKeys = "configManagerVersion=v2 rocksdbCQDoubleWriteEnable=true"
	indexKeys  = " indexRocksDBEnable=true indexFileWriteEnable=false"
)

func TestRocketdServesWhatJavaServed(t *testing.T) {
	for _, c := range []struct {
		keys   string
		killed bool
	}{
		{v1Keys, false}, {v1Keys, true}, {v1Keys + indexKeys, false}, {v1Keys + indexKeys, true},
		{v1Keys + " useSingleRocksDBForAllConfigs=true useSeparateStorePathForRocksdbCQ=true", true},
		{v1Keys + " configManagerVersion=v2", false},
		{v1Keys + " dLegerSelfId=n0", false}, {v1Keys + " dLegerSelfId=n0", true},
		{"storeType=defaultrocksdb", false},
		{doubleKeys, false}, {doubleKeys + indexKeys, false},
		{doubleKeys + " combineCQUseRocksdbForLmq=true", false},
		{doubleKeys + " combineCQUseRocksdbForLmq=true useSeparateStorePathForRocksdbCQ=true rocksdbCQSelectiveDoubleWriteEnable=true", false},
	} {
		t.Run(c.keys, func(t *testing.T) {
			j := newJavaStore(t, options(vfs.OS, t.TempDir(), c.keys), c.killed, nil)
			root := j.path("")
			before := tree(t, j.FS, root)
			report, err := Run(t.Context(), j.Options)
			require.NoError(t, err)
			after := tree(t, j.FS, root)
			for name, contents := range before {
				require.True(t, after[name] == contents || after[report.Archive+name[len(root):]] == contents, "%s is not kept", name)
			}
			require.NotContains(t, after[j.path(accountsFile)], "secret")
			archive, err := os.Stat(report.Archive)
			require.NoError(t, err)
			require.Equal(t, os.FileMode(0o700), archive.Mode().Perm())
			key, err := os.Stat(j.path(accountsKey))
			require.NoError(t, err)
			require.Equal(t, os.FileMode(0o600), key.Mode())

			j.requireServed(j.FS)
			again, err := Run(t.Context(), j.Options)
			require.NoError(t, err)
			require.Zero(t, again)
			j.requireServed(j.FS)
			damaged, err := store.Check(j.FS, j.Store, func(f store.Finding) { t.Log(f) })
			require.NoError(t, err)
			require.Zero(t, damaged)
		})
	}
}

// atEveryStep calls check with the disks that a kill or a power loss would leave before each change that do makes.
func atEveryStep(disk *vfs.Mem, do func(), check func(after *vfs.Mem, op vfs.Op)) {
	rng := rand.New(rand.NewSource(1))
	disk.SetFault(func(op vfs.Op) error {
		if op.Changes() || op.Syncs() {
			check(disk.Clone(), op)
			check(disk.CrashClone(rng), op)
		}
		return nil
	})
	do()
	disk.SetFault(nil)
}

func TestACrashAtAnyStepLosesNothing(t *testing.T) {
	for keys, killed := range map[string]bool{v1Keys: true, v1Keys + " useSeparateStorePathForRocksdbCQ=true" + indexKeys: false, doubleKeys + indexKeys: false} {
		disk := vfs.NewMem()
		j := newJavaStore(t, options(disk, "/store", keys), killed, nil)
		atEveryStep(disk, func() { require.NoError(t, start(t, j.Options)) }, func(after *vfs.Mem, op vfs.Op) { j.requireServed(after, "%s: %+v", keys, op) })
	}
}

func TestAFullOrFailingDiskAtAnyStepLosesNothing(t *testing.T) {
	original := vfs.NewMem()
	j := newJavaStore(t, options(original, "/store", v1Keys), true, nil)
	before := tree(t, original, "/store")
	for _, full := range []bool{true, false} {
		for failAt, ops := 0, 0; ops >= failAt; failAt++ {
			disk := original.Clone()
			ops = 0
			disk.SetFault(func(op vfs.Op) error {
				if full && vfs.FullDisk(op) == nil {
					return nil
				}
				switch ops++; {
				case full && ops > failAt:
					return syscall.ENOSPC
				case !full && ops == failAt+1:
					return syscall.EIO
				}
				return nil
			})
			_, err := Run(t.Context(), on(j.Options, disk))
			disk.SetFault(nil)
			if full && err != nil {
				require.ErrorIs(t, err, syscall.ENOSPC)
				require.ErrorContains(t, err, "/store/")
				if !strings.Contains(err.Error(), "run rocketd again") {
					require.True(t, maps.Equal(before, tree(t, disk, "/store")), "the store has changed: %v", err)
				}
			}
			j.requireServed(disk, "after %v", err)
		}
	}
}

// mounts makes each directory in the store's root a file system of its own.
type mounts struct{ vfs.FS }

func (m mounts) Rename(from, to string) error {
	if path.Dir(from) != path.Dir(to) {
		return syscall.EXDEV
	}
	return m.FS.Rename(from, to)
}

func (m mounts) Stat(name string) (vfs.Info, error) {
	info, err := m.FS.Stat(name)
	if strings.HasPrefix(name, "/store/"+queueDir) {
		info.ID.Device++
	}
	return info, err
}

func TestDirectoriesMayBeOnOtherFileSystems(t *testing.T) {
	disk := vfs.NewMem()
	j := newJavaStore(t, options(disk, "/store", v1Keys), false, nil)
	small := disk.Clone()
	require.NoError(t, vfs.WriteFile(small, j.path(queueDir+"/LOG"), []byte(strings.Repeat("x", 2<<20))))
	small.SetCapacity(small.Used() + 1<<20)
	before := tree(t, small, "/store")
	require.ErrorIs(t, start(t, on(j.Options, mounts{small})), syscall.ENOSPC)
	require.True(t, maps.Equal(before, tree(t, small, "/store")))

	atEveryStep(disk, func() { require.NoError(t, start(t, on(j.Options, mounts{disk}))) }, func(after *vfs.Mem, op vfs.Op) { j.requireServed(mounts{after}, op) })
}

func TestJavaCannotUseAPartlyMovedStore(t *testing.T) {
	disk := vfs.NewMem()
	j := newJavaStore(t, options(disk, "/store", v1Keys), false, nil)
	j.write("config/delayOffset.json", "delays")
	disk.SetFault(func(op vfs.Op) error {
		if strings.Contains(op.To, archiveDir) {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorContains(t, start(t, j.Options), "run rocketd again")
	disk.SetFault(nil)
	require.Equal(t, layout.GuardText, tree(t, disk, "/store")[j.path(guardFile)])
	require.Equal(t, "delays", tree(t, disk, "/store")[j.path(layout.GuardDir+"/delayOffset.json")])
	j.write("checkpoint", "changed by Java 5.3")
	require.ErrorContains(t, start(t, j.Options), "another Broker has used the store")
}

func TestDoubleWriteKeepsTheFilesThatJavaReads(t *testing.T) {
	o := options(vfs.NewMem(), "/store", doubleKeys+" combineAssignOffsetCQType=defaultRocksDB")
	j := newJavaStore(t, o, false, func(all map[string]families) { clear(all[queueDir][rocksdb.Default]) })
	j.requireServed(j.FS)
}

func TestATopicThatAKilledSlaveHadNotFetchedKeepsItsQueues(t *testing.T) {
	for _, edit := range []func(map[string]families){
		func(all map[string]families) {
			all[offsetsDir][rocksdb.Default]["Deleted@g"] = []byte(`{"offsetTable":{0:1}}`)
		},
		func(all map[string]families) {
			all[topicsDir]["kvDataVersion"]["kvDataVersionKey"] = []byte(`{"timestamp":1}`)
		},
	} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), true, edit)
		report, err := Run(t.Context(), j.Options)
		require.NoError(t, err)
		require.Contains(t, strings.Join(report.Warnings, "\n"), "consume their messages: Deleted")
		require.NotContains(t, tree(t, j.FS, "/store")[j.path(topicsFile)], "Deleted")
	}
}

func TestTheOperatorChoosesBetweenTwoCopies(t *testing.T) {
	for _, moved := range [][]string{{usersDir, aclsDir, v2Dir}, {accountsFile, topicsFile}} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", doubleKeys), false, nil)
		j.requireServed(j.FS)
		require.NoError(t, vfs.RemoveAll(j.FS, j.path(v2Dir)))
		for _, dir := range []string{usersDir, aclsDir, v2Dir} {
			require.NoError(t, rocksdb.Write(j.FS, j.path(dir), j.databases[dir]))
		}
		require.NoError(t, j.FS.WriteFileAt(j.path("checkpoint"), []byte("java"), 28))
		_, backErr := Back(t.Context(), j.Options, 100)
		for _, err := range []error{backErr, start(t, j.Options)} {
			require.ErrorContains(t, err, "move config/users, config/acls out of the store")
			require.ErrorContains(t, err, "move config/rdb out of the store")
		}
		for _, name := range moved {
			require.NoError(t, vfs.RemoveAll(j.FS, j.path(name)))
		}
		j.requireServed(j.FS)
	}
}

func TestBadInputNamesTheFileAndChangesNothing(t *testing.T) {
	put := func(dir, key, value string) func(map[string]families) {
		return func(all map[string]families) { all[dir][rocksdb.Default][key] = []byte(value) }
	}
	editTables := func(edit func(string) string) func(*javaStore) {
		return func(j *javaStore) {
			for name, contents := range tree(t, j.FS, j.path(queueDir)) {
				if path.Ext(name) == ".sst" {
					j.write(strings.TrimPrefix(name, "/store"), edit(contents))
				}
			}
		}
	}
	remove := func(name string) func(*javaStore) {
		return func(j *javaStore) { require.NoError(t, vfs.RemoveAll(j.FS, j.path(name))) }
	}
	lastEntry := string(numbers(append(queueID{topic: lite}.key(""), 1), 6))
	for _, c := range []struct {
		want   string
		edit   func(map[string]families)
		change func(*javaStore)
	}{
		{`/store/config/acls: key "User:app": unknown action 12`, put(aclsDir, "User:app", strings.Replace(appACL, "[8]", "[12]", 1)), nil},
		{`/store/config/users: key "app"`, put(usersDir, "app", `{"password":"secret`), nil},
		{`/store/config/topics: key "T"`, put(topicsDir, "T", `{"perm":[]}`), nil},
		{"/store/consumequeue: queue 0 of " + lite, put(queueDir, lastEntry, "short"), nil},
		{"its last entry, 6, is missing", func(all map[string]families) { delete(all[queueDir][rocksdb.Default], lastEntry) }, nil},
		{".sst", nil, editTables(func(s string) string { return s[:len(s)/2] })},
		{".sst", nil, editTables(func(s string) string { return s[:20] + "damage" + s[26:] })},
		{"/store/config/acls/CURRENT", nil, remove(aclsDir + "/CURRENT")},
		{"/store/config/consumerOffsets", nil, remove(offsetsDir)},
		{"/store/commitlog/00000000000000016384", nil, func(j *javaStore) { j.write("commitlog/00000000000000016384", "short") }},
		{"/unmounted has no file", nil, func(j *javaStore) { j.Store.ReadOnlyCommitLogStorePaths = "/unmounted" }},
		{"is damaged at 32768", func(all map[string]families) { all[queueDir] = families{} }, func(j *javaStore) {
			require.NoError(t, j.FS.WriteFileAt(j.path("commitlog/00000000000000032768"), []byte("damaged"), 0))
		}},
		{"/store/commitlog ends at 0", nil, remove("commitlog")},
		{"/store/batchconsumequeue holds", nil, func(j *javaStore) { j.write("batchconsumequeue/B/0/0", "entry") }},
		{"/store/config/topics holds a RocksDB database that the configuration does not select", nil, func(j *javaStore) { j.Store.StoreType = "default" }},
		{"configManagerVersion=v2", func(all map[string]families) { all[v2Dir] = families{} }, nil},
		{"/store is in use", nil, func(j *javaStore) { j.FS.Lock(j.path("lock")) }},
	} {
		j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, c.edit)
		if c.change != nil {
			c.change(j)
		}
		before := tree(t, j.FS, "/store")
		_, err := Run(t.Context(), j.Options)
		require.ErrorContains(t, err, c.want)
		require.NotContains(t, err.Error(), "secret")
		require.True(t, maps.Equal(before, tree(t, j.FS, "/store")), c.want)
	}
}

func TestAStaleDatabaseCanBeMovedAway(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", "configManagerVersion=v2"), false, nil)
	require.ErrorContains(t, start(t, j.Options), "move the files in that directory, but not its subdirectories, out of the store")
	for name, contents := range tree(t, j.FS, j.path(queueDir)) {
		if path.Dir(name) == j.path(queueDir) && contents != "directory" {
			require.NoError(t, j.FS.Remove(name))
		}
	}
	j.requireServed(j.FS)
}

func TestAnExpiredQueueContinuesIfAKillHasEmptiedTheDatabase(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), true, func(all map[string]families) { all[queueDir] = families{} })
	require.NoError(t, start(t, j.Options))
	s, err := openStore(j.Options)
	require.NoError(t, err)
	defer s.Close()
	require.Equal(t, strings.Split(j.want, "\n")[:2], strings.Split(describeQueues(t, s), "\n")[:2])
}

func TestQueuesEndWithACommitLogThatAPowerLossHasShortened(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, func(all map[string]families) {
		q := queueID{topic: lite}
		all[queueDir][rocksdb.Default][string(numbers(append(q.key(""), 1), 7))] = entryValue(1<<20, 100)
		all[queueDir][offsetFamily][string(q.key("max\x01"))] = numbers(nil, 1<<20, 7)
		all[queueDir][offsetFamily][string(queueID{topic: checkpointTopic}.key("max\x01"))] = numbers(nil, 1<<20+100)
	})
	j.write("abort", "1")
	j.requireServed(j.FS)
}

func TestADryRunCountsLikeTheConversion(t *testing.T) {
	j := newJavaStore(t, options(vfs.OS, t.TempDir(), v1Keys), true, nil)
	var reports []Report
	for _, limit := range []int64{1 << 30, 40 << 10} {
		o := on(j.Options, overlay.New(overlay.Options{Clock: j.Clock, MaxBytes: 1 << 30}))
		o.DryRunBytes = limit
		report, err := Run(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, limit < 1<<30, report.Partial)
		require.NoError(t, start(t, o))
		reports = append(reports, report)
	}
	converted, err := Run(t.Context(), j.Options)
	require.NoError(t, err)
	require.Subset(t, converted.Counts, []string{"users: 1", "ACLs: 1", "topics: 4", "consumer groups: 1", "consumer offsets: 3", "light queues and lite topics: 3"})
	for _, report := range reports {
		require.Equal(t, converted.Counts, report.Counts)
		require.Equal(t, converted.Bytes, report.Bytes)
	}
}

func TestAStoreWithoutRocksDBDataIsOnlyRead(t *testing.T) {
	disk := vfs.NewMem()
	o := options(disk, "/store", v1Keys)
	require.NoError(t, start(t, o))
	disk.SetFault(vfs.ReadOnlyDisk)
	report, err := Run(t.Context(), o)
	require.NoError(t, err)
	require.Zero(t, report)
}

func TestAStartOfJavaThatTheGuardRejectedIsUndone(t *testing.T) {
	const delays = `{"offsetTable":{1:4}}`
	j := newJavaStore(t, options(vfs.NewMem(), "/store", v1Keys), false, nil)
	j.write("config/delayOffset.json", delays)
	j.write("config/timercheck", "progress")
	j.requireServed(j.FS)
	j.write("config/timercheck", string(make([]byte, 4096)))
	j.write("config/delayOffset.json", `{"offsetTable":{}}`)
	for _, dir := range []string{topicsDir, groupsDir, offsetsDir, usersDir} {
		require.NoError(t, rocksdb.Write(j.FS, j.path(dir), families{rocksdb.Default: {"new": []byte("{}")}}))
	}
	j.requireServed(j.FS)
	require.Equal(t, "progress", tree(t, j.FS, "/store")["/store/config/timercheck"])
	require.Equal(t, delays, tree(t, j.FS, "/store")["/store/config/delayOffset.json"])
}

func TestGuardsOutlastBack(t *testing.T) {
	j := newJavaStore(t, options(vfs.NewMem(), "/store", doubleKeys+" combineCQUseRocksdbForLmq=true"), false, nil)
	j.requireServed(j.FS)
	require.NoError(t, rocksdb.Write(j.FS, j.path(usersDir), families{rocksdb.Default: {"initial": []byte("{}")}})) // Java's failed start
	j.requireServed(j.FS)
	before := tree(t, j.FS, "/store")
	_, err := Back(t.Context(), options(j.FS, "/store", ""), 100)
	require.NoError(t, err)
	for _, guard := range []string{guardFile, v2Dir + "/CURRENT"} {
		require.Equal(t, layout.ConvertedGuardText, before[j.path(guard)])
		require.Equal(t, layout.ConvertedGuardText, tree(t, j.FS, "/store")[j.path(guard)])
	}
}

func TestBack(t *testing.T) {
	disk := vfs.NewMem()
	j := newJavaStore(t, options(disk, "/store", v1Keys+indexKeys), false, nil)
	back := func(o Options, mappings int) error {
		_, err := Back(t.Context(), o, mappings)
		return err
	}
	require.ErrorContains(t, back(j.Options, 100), "rocketd has not used the store")
	_, err := Run(t.Context(), j.Options)
	require.NoError(t, err)
	running, err := openStore(j.Options)
	require.NoError(t, err)
	require.ErrorContains(t, back(j.Options, 100), "is in use")
	disk = disk.Clone() // a kill
	require.NoError(t, running.Close())

	before := tree(t, disk, "/store")
	require.EqualError(t, back(on(j.Options, disk), 100), "storeType, indexRocksDBEnable, indexFileWriteEnable")
	j.Options = options(disk, "/store", "")
	withoutFile := j.Options
	withoutFile.Keys = nil
	require.ErrorContains(t, back(withoutFile, 100), "with -c")
	withoutLight := j.Options
	withoutLight.Store.EnableLmq = false
	require.ErrorContains(t, back(withoutLight, 100), "set enableLmq=true")
	require.True(t, maps.Equal(before, tree(t, disk, "/store")))
	require.ErrorContains(t, back(on(j.Options, disk.Clone()), 2), "vm.max_map_count")

	atEveryStep(disk, func() { require.NoError(t, back(j.Options, 100)) }, func(after *vfs.Mem, op vfs.Op) {
		require.NoError(t, back(on(j.Options, after), 100), op)
		for _, name := range []string{"abort", accountsFile, layout.StagingDir} {
			found, _ := vfs.Exists(after, j.path(name))
			require.False(t, found, "%s: %+v", name, op)
		}
		require.Equal(t, layout.GuardText, tree(t, after, j.path(layout.GuardDir))[j.path(guardFile)])
		for dir, want := range map[string][2]string{usersDir: {"app", appUser}, aclsDir: {"User:app", appACL}} {
			db, err := rocksdb.Open(after, j.path(dir))
			require.NoError(t, err, op)
			value, _, err := db.Get(rocksdb.Default, []byte(want[0]))
			require.NoError(t, err)
			require.Equal(t, want[1], string(value))
			db.Close()
		}
		for _, name := range []string{"rocketd.mark", "rocketd.queues", lightFile} { // what Java cannot read
			require.NoError(t, after.Remove(j.path(name)))
		}
		j.requireServed(after, op)
	})
}
