// SPDX-License-Identifier: Apache-2.0

package jsontable

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

const (
	tablePath   = dir + "/t.json"
	journalPath = tablePath + JournalSuffix
	extraKey    = "(extra)"
)

type item struct {
	Name string `json:"-"`
	N    int    `json:"n"`
}

// journaled is a loaded table with a journal and an extra member.
type journaled struct {
	*Records[item]
	clock *clockwork.FakeClock
	log   bytes.Buffer
	extra struct {
		N int `json:"n"`
	}
}

func loadJournaled(t *testing.T, fsys vfs.FS) *journaled {
	t.Helper()
	j := &journaled{clock: newClock()}
	j.Records = NewRecords(&File{Path: tablePath, FS: fsys, Clock: j.clock, Log: zerolog.New(&j.log)}, "items", func(i *item) *string { return &i.Name })
	j.Also("extra", false, func(text fastjson.Raw) error { return fastjson.Unmarshal(text, &j.extra) })
	j.EnableJournal()
	require.NoError(t, j.Load())
	return j
}

func newLarge(t *testing.T, entries int) (*journaled, *vfs.Mem) {
	t.Helper()
	disk := vfs.NewMem()
	j := loadJournaled(t, disk)
	items := make([]*item, entries)
	for i := range items {
		items[i] = &item{fmt.Sprint("i", i), 1}
	}
	require.NoError(t, j.PutAll(items))
	return j, disk
}

// state returns the entries and the extra member as loaded. 0 stands for a missing value.
func (j *journaled) state() map[string]int {
	all, _ := j.All()
	state := map[string]int{extraKey: j.extra.N}
	for name, i := range all {
		state[name] = i.N
	}
	return state
}

func fileNames(t *testing.T, disk vfs.FS) (names []string) {
	t.Helper()
	infos, err := disk.List(dir)
	require.NoError(t, err)
	for _, info := range infos {
		names = append(names, info.Name)
	}
	return names
}

func TestAChangeWritesTheSameBytesAtEverySize(t *testing.T) {
	written := func(entries int) (n int) {
		j, disk := newLarge(t, entries)
		disk.SetFault(func(op vfs.Op) error { n += len(op.Data); return nil })
		require.NoError(t, j.Put(&item{"new", 1}))
		require.NoError(t, j.Save())
		return n
	}
	require.InDelta(t, written(largeEntries), written(10*largeEntries), 2)
	require.Greater(t, written(largeEntries-2), 20*written(largeEntries), "a small table rewrites its file")
}

func TestCheckpointsLeaveNoJournal(t *testing.T) {
	for name, trigger := range map[string]func(*journaled) error{
		"changes have stopped": func(j *journaled) error { j.clock.Advance(time.Second); return j.Save() },
		"clean stop":           (*journaled).CloseJournal,
		"the table is small":   func(j *journaled) error { return j.Delete("i0", "i1") },
		"the journal is large": func(j *journaled) error {
			for n := range 200 {
				require.NoError(t, j.Put(&item{"i0", n}))
			}
			return j.Save()
		},
	} {
		j, disk := newLarge(t, largeEntries)
		require.NoError(t, j.Put(&item{"a", 7}))
		require.NoError(t, j.Save())
		require.NotContains(t, mustRead(t, disk, "t.json"), `"a"`)
		require.NoError(t, trigger(j), name)
		require.Equal(t, []string{"t.json", "t.json.bak"}, fileNames(t, disk), name)
		require.Contains(t, mustRead(t, disk, "t.json"), "\"items\":{\n\t\t\"a\":{\n\t\t\t\"n\":7\n\t\t},", name)
		require.Equal(t, mustRead(t, disk, "t.json"), mustRead(t, disk, "t.json.bak"), name)
	}
}

func TestRecoveryOfAJournal(t *testing.T) {
	replace := func(path, old, text string) func(*testing.T, *vfs.Mem) {
		return func(t *testing.T, disk *vfs.Mem) {
			before, err := vfs.ReadFile(disk, path)
			require.NoError(t, err)
			require.Contains(t, string(before), old)
			require.NoError(t, vfs.WriteFile(disk, path, []byte(strings.Replace(string(before), old, text, 1))))
		}
	}
	const now = "1700000000000"
	for name, c := range map[string]struct {
		harm          func(*testing.T, *vfs.Mem)
		a, b, c, i0   int
		logged, files string
	}{
		"intact":         {func(*testing.T, *vfs.Mem) {}, 1, 2, 3, 0, "", "t.json t.json.bak"},
		"torn tail":      {replace(journalPath, "{\"n\":3}}}\n", ""), 1, 2, 0, 0, "incomplete last record", "t.json t.json.bak"},
		"damaged middle": {replace(journalPath, `{"n":2}`, `{"n":9}`), 1, 0, 3, 0, "corrupt records", "t.json t.json.bak t.json.journal.damaged-" + now},
		"corrupt file":   {replace(tablePath, "{", "\x00"), 1, 2, 3, 0, "loading the backup", "t.json t.json.bak t.json.damaged-" + now},
		"edited file":    {replace(tablePath, `"n":1`, `"n":5`), 0, 0, 0, 5, `"names":["a","b","c","i0"]`, "t.json t.json.bak t.json.journal.unapplied-" + now},
		"files removed": {func(t *testing.T, disk *vfs.Mem) {
			require.NoError(t, disk.Remove(tablePath))
			require.NoError(t, disk.Remove(tablePath+BackupSuffix))
		}, 0, 0, 0, 0, "was not applied", "t.json.journal.unapplied-" + now},
		"files removed, no intact record": {func(t *testing.T, disk *vfs.Mem) { // writing a file would hide the loss
			require.NoError(t, disk.Remove(tablePath))
			require.NoError(t, disk.Remove(tablePath+BackupSuffix))
			require.NoError(t, vfs.WriteFile(disk, journalPath, []byte("torn")))
		}, 0, 0, 0, 0, "was not applied", "t.json.journal.unapplied-" + now},
		"full disk": {func(_ *testing.T, disk *vfs.Mem) { disk.SetFault(vfs.FullDisk) }, 1, 2, 3, 0, "retrying", "t.json t.json.bak t.json.journal"},
	} {
		t.Run(name, func(t *testing.T) {
			j, disk := newLarge(t, largeEntries+1)
			require.NoError(t, j.Delete("i0"))
			for n, name := range []string{"a", "b", "c"} {
				require.NoError(t, j.Put(&item{name, n + 1}))
			}
			c.harm(t, disk)
			j = loadJournaled(t, disk)
			state := j.state()
			require.Equal(t, []int{c.a, c.b, c.c, c.i0}, []int{state["a"], state["b"], state["c"], state["i0"]})
			require.Contains(t, j.log.String(), c.logged)
			require.Equal(t, c.logged == "", j.log.Len() == 0)
			require.Equal(t, c.files, strings.Join(fileNames(t, disk), " "))
			require.Equal(t, state, loadJournaled(t, disk).state())
		})
	}
}

func TestADeletedJournalIsReplacedByACheckpoint(t *testing.T) {
	j, disk := newLarge(t, largeEntries)
	require.NoError(t, j.Put(&item{"a", 1}))
	require.NoError(t, disk.Remove(journalPath))
	require.NoError(t, j.Put(&item{"b", 1}))
	require.Equal(t, j.state(), loadJournaled(t, disk).state())
}

func TestABindMountedFileHasNoJournal(t *testing.T) {
	_, disk := newLarge(t, largeEntries)
	require.NoError(t, disk.Remove(tablePath+BackupSuffix))
	disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "rename" && (op.Name == tablePath || op.To == tablePath) {
			return syscall.EBUSY
		}
		return nil
	})
	j := loadJournaled(t, disk)
	for _, name := range []string{"first", "second"} {
		require.NoError(t, j.Put(&item{name, 1}))
		require.Contains(t, mustRead(t, disk, "t.json"), name)
	}
}

// crashModel knows which values each name may have on disk: the acknowledged one, and those of unacknowledged changes.
type crashModel struct {
	t       *testing.T
	rng     *rand.Rand
	acked   map[string]int
	pending map[string]map[int]bool
}

func (m *crashModel) check(state map[string]int) {
	m.t.Helper()
	for _, names := range []map[string]int{state, m.acked} {
		for name := range names {
			if got := state[name]; got != m.acked[name] && !m.pending[name][got] {
				m.t.Fatalf("%s is %d, acknowledged %d, unacknowledged %v", name, got, m.acked[name], m.pending[name])
			}
		}
	}
}

// step makes one random change, or runs a checkpoint.
func (m *crashModel) step(j *journaled, n int) {
	name := fmt.Sprint("i", m.rng.Intn(8))
	change := func() error { return j.Put(&item{name, n}) }
	switch m.rng.Intn(8) {
	case 0:
		j.clock.Advance(time.Second)
		_ = j.Save() // may fail by an injected fault
		return
	case 1:
		name, change = extraKey, func() error { return j.PutAlso(fmt.Appendf(nil, `{"n":%d}`, n)) }
	case 2, 3:
		n, change = 0, func() error {
			if err := j.Delete(name); err != nil {
				return err
			}
			return j.Save() // Delete does not wait for an earlier, failed deletion of the same name
		}
	}
	if m.allow(name, n); change() == nil {
		m.acked[name] = n
		delete(m.pending, name)
	}
}

// The table crosses the size threshold in both directions. Odd seeds also inject I/O errors.
func TestAcknowledgedChangesSurviveCrashesAndIOErrors(t *testing.T) {
	seeds := int64(16)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			j, disk := newLarge(t, largeEntries+3)
			m := &crashModel{t: t, rng: rand.New(rand.NewSource(seed)), acked: j.state(), pending: map[string]map[int]bool{}}
			faulty := seed%2 == 1
			var crashed []*vfs.Mem
			hook := func(op vfs.Op) error {
				if op.Changes() && m.rng.Intn(12) == 0 {
					crashed = append(crashed, disk.CrashClone(m.rng))
				}
				if faulty && op.Changes() && m.rng.Intn(20) == 0 {
					return []error{syscall.EIO, syscall.ENOSPC}[m.rng.Intn(2)]
				}
				return nil
			}
			disk.SetFault(hook)
			for n := 2; n < 60; n++ {
				before := *m
				before.acked, before.pending = maps.Clone(m.acked), map[string]map[int]bool{}
				for name, values := range m.pending {
					before.pending[name] = maps.Clone(values)
				}
				m.step(j, n)
				for name, value := range m.acked { // a crash during the step may also leave its result
					if value != before.acked[name] || before.pending[name] != nil {
						before.allow(name, value)
					}
				}
				for name, values := range m.pending {
					for value := range values {
						before.allow(name, value)
					}
				}
				for _, clone := range crashed {
					recovered := loadJournaled(t, clone)
					before.check(recovered.state())
					require.NotContains(t, recovered.log.String(), "corrupt")
					require.True(t, faulty || !strings.Contains(recovered.log.String(), "not applied"), recovered.log.String())
				}
				crashed = nil
				if m.rng.Intn(8) == 0 { // a power loss, or a kill that keeps the page cache
					if m.rng.Intn(2) == 0 {
						disk = disk.CrashClone(m.rng)
					}
					disk.SetFault(nil)
					j = loadJournaled(t, disk)
					m.check(j.state())
					disk.SetFault(hook)
				}
			}
			disk.SetFault(nil)
			require.NoError(t, j.CloseJournal())
			disk = disk.CrashClone(m.rng)
			require.NotContains(t, fileNames(t, disk), "t.json.journal")
			m.check(loadJournaled(t, disk).state())
		})
	}
}

func (m *crashModel) allow(name string, value int) {
	if m.pending[name] == nil {
		m.pending[name] = map[int]bool{}
	}
	m.pending[name][value] = true
}
