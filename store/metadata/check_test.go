// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/store"
)

// storeWithTables returns a closed store with four messages in T/0, two at delay level 1, and matching metadata.
func storeWithTables(t *testing.T) (*vfs.Mem, store.Config) {
	fsys, cfg := vfs.NewMem(), store.DefaultConfig()
	cfg.StorePathRootDir, cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MaxHashSlotNum, cfg.MaxIndexNum = "/store", 8<<10, 400, 50, 200
	s, err := store.Open(cfg, storeDeps(fsys))
	require.NoError(t, err)
	for _, topic := range []string{"T", "T", "T", "T", message.ScheduleTopic, message.ScheduleTopic} {
		_, err := s.Put(&message.Message{Topic: topic, Body: []byte("body")})
		require.NoError(t, err)
	}
	require.NoError(t, s.Close())
	require.NoError(t, fsys.MkdirAll(dir))
	for name, text := range map[string]string{
		"topics.json": `{"dataVersion":{},"topicConfigTable":{"T":{"topicName":"T","readQueueNums":4,"writeQueueNums":0,"perm":6},` +
			`"SCHEDULE_TOPIC_XXXX":{"readQueueNums":18,"writeQueueNums":18,"perm":7}}}`,
		"consumerOffset.json": `{"offsetTable":{"T@g":{0:4,1:0},"T@h":{"0":0},"%RETRY%g@g":{0:-1}}}`,
		"delayOffset.json":    `{"offsetTable":{1:2,2:0}}`,
	} {
		require.NoError(t, vfs.WriteFile(fsys, dir+"/"+name, []byte(text)))
	}
	return fsys, cfg
}

func storeDeps(fsys vfs.FS) store.Deps {
	return store.Deps{FS: fsys, Clock: newClock(), Log: zerolog.Nop(), Host: store.Host{PID: 7, BootID: "the test's"}}
}

// findings runs a check and verifies that it does not write to the disk.
func findings(t *testing.T, fsys *vfs.Mem, cfg store.Config) (lines []string, damaged int) {
	t.Helper()
	fsys.SetFault(func(op vfs.Op) error {
		if op.Changes() {
			t.Errorf("a check changes the disk: %v", op)
		}
		return nil
	})
	defer fsys.SetFault(nil)
	damaged, err := store.Check(fsys, cfg, func(f store.Finding) { lines = append(lines, f.String()) }, CheckTables)
	require.NoError(t, err)
	return lines, damaged
}

func repair(t *testing.T, fsys *vfs.Mem, cfg store.Config) (lines []string) {
	t.Helper()
	require.NoError(t, store.Repair(cfg, storeDeps(fsys), false, func(f store.Finding) { lines = append(lines, f.String()) }, RepairTables))
	return lines
}

// Check reports each kind of damage, and repair fixes it, reports its actions and keeps the files that it replaces.
func TestCheckFindsAndRepairFixesDamage(t *testing.T) {
	const topics, offsets, aside = dir + "/topics.json", dir + "/consumerOffset.json", "/store/damaged-1700000000000/config/"
	for name, c := range map[string]struct {
		harm func(fsys *vfs.Mem) error
		want string
		did  []string
	}{
		"table": {func(fsys *vfs.Mem) error {
			return errors.Join(fsys.Rename(topics, topics+".bak"), vfs.WriteFile(fsys, topics, []byte("{")))
		}, topics + ": damaged: no JSON object", []string{topics + ": note: set aside as " + aside + "topics.json", topics + ": note: taken from its backup"}},
		"table's backup": {func(fsys *vfs.Mem) error {
			return vfs.WriteFile(fsys, topics+".bak", []byte("[]"))
		}, topics + ".bak: note: the backup cannot be read: no JSON object", []string{topics + ".bak: note: set aside as " + aside + "topics.json.bak"}},
		"table gone": {func(fsys *vfs.Mem) error {
			return fsys.Rename(offsets, offsets+".bak")
		}, offsets + ": note: missing; the next start uses its backup", []string{offsets + ": note: taken from its backup"}},
		"table empty, without a backup": {func(fsys *vfs.Mem) error {
			return vfs.WriteFile(fsys, offsets, nil)
		}, offsets + ": note: empty, as a crash leaves a table", []string{offsets + ": note: set aside as " + aside + "consumerOffset.json"}},
	} {
		t.Run(name, func(t *testing.T) {
			fsys, cfg := storeWithTables(t)
			require.NoError(t, c.harm(fsys))
			lines, damaged := findings(t, fsys, cfg)
			require.Contains(t, strings.Join(lines, "\n"), c.want)
			require.Equal(t, !strings.Contains(c.want, ": note: "), damaged > 0)
			require.Equal(t, c.did, repair(t, fsys, cfg))
			lines, damaged = findings(t, fsys, cfg)
			require.Zero(t, damaged, lines)
			require.NotContains(t, strings.Join(lines, "\n"), "/store/config")
		})
	}
}

func TestCheckReportsLostTables(t *testing.T) {
	for _, lost := range []string{"topics.json", "consumerOffset.json"} {
		fsys, cfg := storeWithTables(t)
		require.NoError(t, vfs.WriteFile(fsys, dir+"/tableManifest.json", []byte(`{"written":["consumerOffset.json","delayOffset.json"]}`)))
		require.NoError(t, vfs.WriteFile(fsys, dir+"/"+lost, nil))
		for range 2 { // the repair removes the empty file, and must not hide the loss
			lines, damaged := findings(t, fsys, cfg)
			require.Equal(t, 1, damaged, lines)
			require.Contains(t, lines[0], lost+": damaged: missing")
			repair(t, fsys, cfg)
		}
		if lost == "consumerOffset.json" {
			require.NoError(t, vfs.WriteFile(fsys, dir+"/"+LightOffsetsFile, []byte("{}")))
			lines, _ := findings(t, fsys, cfg)
			require.Empty(t, lines, "with enableLmq the offsets are in this file")
		}
	}
}

func TestCheckAcceptsAJavaSlaveWithoutTopics(t *testing.T) {
	fsys, cfg := storeWithTables(t)
	require.NoError(t, errors.Join(fsys.Remove("/store/rocketd.mark"), fsys.Remove("/store/rocketd.queues"), fsys.Remove(dir+"/topics.json")))
	lines, damaged := findings(t, fsys, cfg)
	require.Zero(t, damaged, lines)
	require.NoError(t, fsys.Remove(dir+"/consumerOffset.json"))
	lines, damaged = findings(t, fsys, cfg)
	require.Equal(t, 1, damaged, lines)
	require.NoError(t, vfs.WriteFile(fsys, "/store/abort", nil))
	lines, damaged = findings(t, fsys, cfg)
	require.Zero(t, damaged, lines)
}

// If neither a table nor its backup is readable, only an operator can fix the damage.
func TestCheckNamesTablesWithoutAReadableCopy(t *testing.T) {
	for main, want := range map[string]string{"{": "no JSON object", "": "the file is empty", "-": "file does not exist", "null": "no JSON object"} {
		fsys, cfg := storeWithTables(t)
		name := "/store/config/delayOffset.json"
		require.NoError(t, fsys.Remove(name))
		if main != "-" {
			require.NoError(t, vfs.WriteFile(fsys, name, []byte(main)))
		}
		require.NoError(t, vfs.WriteFile(fsys, name+".bak", []byte(`{"offsetTable":5}`)))
		require.Empty(t, repair(t, fsys, cfg))
		lines, damaged := findings(t, fsys, cfg)
		require.Equal(t, 1, damaged, lines)
		require.Contains(t, lines[0], name+": damaged: ")
		require.Contains(t, lines[0], want)
		require.Contains(t, lines[0], "its backup cannot be read either: offsetTable: ")
		require.Equal(t, `{"offsetTable":5}`, mustRead(t, fsys, "delayOffset.json.bak"))
	}
}

// Tables are compared with the queues. Values that a client could have set are notes; unparsable values and invalid
// Broker-written values are damage. Repair changes only offsets beyond the end of their queue.
func TestCheckValidatesTableContents(t *testing.T) {
	fsys, cfg := storeWithTables(t)
	lines, _ := findings(t, fsys, cfg)
	require.Empty(t, lines)
	for _, c := range []struct{ file, from, to, want string }{
		{"consumerOffset", "0:4", "0:5", "note: the group g has the offset 5 of T/0, which ends at 4: it may skip messages up to there"},
		{"consumerOffset", "1:0", "1:1", "note: the group g has the offset 1 of T/1, which has no queue"},
		{"consumerOffset", "1:0", "1:-7", "note: the group g has the offset -7 of T/1, which is invalid"},
		{"consumerOffset", "1:0", "-1:0", "note: the group g has an offset of T/-1, which is not a valid queue id"},
		{"consumerOffset", "1:0", "65536:0", "note: the group g has an offset of T/65536, which is not a valid queue id"},
		{"consumerOffset", "T@h", "Th", `note: "Th" is not of the form topic@group`},
		{"consumerOffset", "0:4", `"zero":4`, "damaged: offsetTable: "},
		{"consumerOffset", "0:4", `0:"four"`, "damaged: offsetTable: "},
		{"delayOffset", "1:2", "1:3", "damaged: delay level 1 is at 3, its queue in SCHEDULE_TOPIC_XXXX ends at 2; the next start goes back to there"},
		{"delayOffset", "1:2", "1:-2", "damaged: delay level 1 cannot be at -2"},
		{"delayOffset", "2:0", "0:0", "damaged: there is no delay level 0"},
		{"delayOffset", "2:0", "2:9", "note: delay level 2 is at 9, and has no queue in SCHEDULE_TOPIC_XXXX"},
		{"delayOffset", "1:2", "1:[2]", "damaged: offsetTable: "},
		{"topics", `"readQueueNums":4`, `"readQueueNums":-4`, "note: the topic T cannot have -4 queues"},
		{"topics", `"writeQueueNums":0`, `"writeQueueNums":70000`, "note: the topic T cannot have 70000 queues"},
		{"topics", `"writeQueueNums":0`, `"writeQueueNums":7000000000`, "damaged: topicConfigTable: "},
		{"topics", `"perm":6`, `"perm":99`, "note: the topic T cannot have the permissions 99"},
		{"topics", `"topicName":"T"`, `"topicName":"U"`, `note: the topic T has the topicName "U"; the table key takes precedence`},
		{"topics", `"T":`, `"../T":`, `note: "../T" cannot be a topic's name`},
		{"topics", `"T":`, `"U":`, "note: does not have the topic T, which has queues: they are unreadable until the topic is created again"},
	} {
		t.Run(c.want+c.to, func(t *testing.T) {
			fsys, cfg := storeWithTables(t)
			name := "/store/config/" + c.file + ".json"
			was := mustRead(t, fsys, c.file+".json")
			require.Contains(t, was, c.from)
			text := strings.Replace(was, c.from, c.to, 1)
			require.NoError(t, vfs.WriteFile(fsys, name, []byte(text)))
			lines, damaged := findings(t, fsys, cfg)
			require.Contains(t, strings.Join(lines, "\n"), name+": "+c.want)
			require.Equal(t, strings.HasPrefix(c.want, "damaged: "), damaged == 1, lines)

			beyondEnd := strings.Contains(c.want, "ends at") || strings.Contains(c.want, "has no queue")
			require.Equal(t, beyondEnd, strings.Contains(strings.Join(repair(t, fsys, cfg), "\n"), name))
			require.Equal(t, beyondEnd, text != mustRead(t, fsys, c.file+".json"))
		})
	}
}

// After a crash, the commit log may have lost delayed messages that were already delivered.
func TestADelayOffsetBeyondTheEndAfterACrash(t *testing.T) {
	fsys, cfg := storeWithTables(t)
	require.NoError(t, vfs.WriteFile(fsys, "/store/config/delayOffset.json", []byte(`{"offsetTable":{1:3}}`)))
	require.NoError(t, vfs.WriteFile(fsys, "/store/abort", nil))
	lines, damaged := findings(t, fsys, cfg)
	require.Zero(t, damaged)
	require.Contains(t, strings.Join(lines, "\n"), "delayOffset.json: note: delay level 1 is at 3")
}

// Like a startup, the check uses the backup only if the main file is unreadable.
func TestCheckReadsTheBackupThatAStartUses(t *testing.T) {
	fsys, cfg := storeWithTables(t)
	name := "/store/config/consumerOffset.json"
	require.NoError(t, vfs.WriteFile(fsys, name+".bak", []byte(`{"offsetTable":{"T@g":{0:9}}}`)))
	lines, _ := findings(t, fsys, cfg)
	require.Empty(t, lines)
	require.NoError(t, fsys.Remove(name))
	lines, _ = findings(t, fsys, cfg)
	require.Contains(t, strings.Join(lines, "\n"), name+".bak: note: the group g has the offset 9 of T/0, which ends at 4")
}

// Tables written by a Java Broker produce no findings.
func TestJavaTablesPassTheCheck(t *testing.T) {
	for _, name := range []string{"stopped", "killed"} {
		fsys, cfg := vfs.NewMem(), store.DefaultConfig()
		cfg.StorePathRootDir, cfg.MaxHashSlotNum, cfg.MaxIndexNum = "/store", 100, 200
		for file, text := range testkit.Unpacked(t, "../testdata/java-5.5.0/"+name+".tar.gz") {
			require.NoError(t, fsys.MkdirAll(path.Dir("/"+file)))
			require.NoError(t, vfs.WriteFile(fsys, "/"+file, text))
		}
		lines, _ := findings(t, fsys, cfg)
		for _, line := range lines {
			require.NotContains(t, line, "/config/", name)
		}
	}
}
