// SPDX-License-Identifier: Apache-2.0

package jsontable

import (
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"path"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const dir = "/store/config"

func newClock() *clockwork.FakeClock {
	return clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))
}

func file(fsys vfs.FS, name string) *File {
	return &File{Path: dir + "/" + name, FS: fsys, Clock: newClock(), Log: zerolog.Nop()}
}

// openTopics returns a topic table that is not loaded yet.
func openTopics(fsys vfs.FS) *Records[protocol.TopicConfig] {
	return NewRecords(file(fsys, "topics.json"), "topicConfigTable", func(t *protocol.TopicConfig) *string { return &t.TopicName })
}

func newTopics(t *testing.T, fsys vfs.FS) *Records[protocol.TopicConfig] {
	t.Helper()
	topics := openTopics(fsys)
	require.NoError(t, topics.Load())
	return topics
}

func topic(name string, queues int32) *protocol.TopicConfig {
	return protocol.NewTopicConfig(name, queues, queues, protocol.PermRead|protocol.PermWrite)
}

func mustRead(t *testing.T, fsys vfs.FS, name string) string {
	t.Helper()
	text, err := vfs.ReadFile(fsys, dir+"/"+name)
	require.NoError(t, err)
	return string(text)
}

func TestADamagedFileIsSetAsideAndItsBackupUsed(t *testing.T) {
	for name, damage := range map[string]string{"empty": "", "truncated": `{"topicConfigTable":{"T":{"perm`, "not JSON": "\x00\x00\x00"} {
		t.Run(name, func(t *testing.T) {
			fsys := vfs.NewMem()
			topics := newTopics(t, fsys)
			require.NoError(t, topics.Put(topic("A", 1)))
			require.NoError(t, topics.Put(topic("B", 1)))
			require.NoError(t, vfs.WriteFile(fsys, dir+"/topics.json", []byte(damage)))

			again := newTopics(t, fsys)
			_, ok := again.Get("A")
			require.True(t, ok)
			require.Equal(t, damage, mustRead(t, fsys, "topics.json.damaged-1700000000000"))
			require.NoError(t, again.Put(topic("C", 1)))
			_, ok = newTopics(t, fsys).Get("C")
			require.True(t, ok)
			_, ok = newTopics(t, fsys).Get("A")
			require.True(t, ok)
		})
	}
}

func TestLoadFailsWithoutAReadableCopy(t *testing.T) {
	fsys := vfs.NewMem()
	require.NoError(t, fsys.MkdirAll(dir))
	for _, broken := range [][2]string{{"{", "{"}, {"{", ""}, {"[", "-"}, {"-", "x"}} {
		for i, suffix := range []string{"", ".bak"} {
			name := dir + "/topics.json" + suffix
			if broken[i] == "-" {
				_ = fsys.Remove(name)
			} else {
				require.NoError(t, vfs.WriteFileAtomic(fsys, name, []byte(broken[i])))
			}
		}
		for range 2 { // the second start fails too, because the damaged files are left in place
			topics := openTopics(fsys)
			require.ErrorContains(t, topics.Load(), dir+"/topics.json")
		}
	}
}

func TestNoFileIsANewTable(t *testing.T) {
	topics := newTopics(t, vfs.NewMem())
	all, version := topics.All()
	require.Empty(t, all)
	require.Equal(t, protocol.DataVersion{TimestampMs: 1_700_000_000_000}, version)
	require.False(t, topics.Dirty())
}

// stepFS calls before ahead of every modifying operation.
type stepFS struct {
	vfs.FS
	before func(op string) error
}

func (s *stepFS) Open(name string, flag vfs.Flag) (vfs.File, error) {
	if flag != vfs.ReadOnly {
		if err := s.before("open " + path.Base(name)); err != nil {
			return nil, err
		}
	}
	f, err := s.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return &stepFile{File: f, fs: s}, nil
}

func (s *stepFS) Rename(from, to string) error {
	if err := s.before("rename " + path.Base(from)); err != nil {
		return err
	}
	return s.FS.Rename(from, to)
}

func (s *stepFS) SyncDir(dir string) error {
	if err := s.before("sync dir"); err != nil {
		return err
	}
	return s.FS.SyncDir(dir)
}

type stepFile struct {
	vfs.File
	fs *stepFS
}

func (f *stepFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.fs.before("write"); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

func (f *stepFile) Sync() error {
	if err := f.fs.before("sync"); err != nil {
		return err
	}
	return f.File.Sync()
}

func TestACrashAtAnyStepLeavesTheOldTableOrTheNew(t *testing.T) {
	rng := rand.New(rand.NewSource(1))
	disk := vfs.NewMem()
	var crashed []*vfs.Mem
	step := &stepFS{FS: disk, before: func(string) error {
		for range 8 {
			crashed = append(crashed, disk.CrashClone(rng))
		}
		return nil
	}}
	topics := newTopics(t, step)
	for i := range 6 {
		crashed = nil
		require.NoError(t, topics.Put(topic(fmt.Sprint("T", i), 100)))
		require.NotEmpty(t, crashed)
		for _, disk := range crashed {
			requireTopics(t, disk, i, i+1)
		}
		requireTopics(t, disk.CrashClone(rng), i+1, i+1)
	}
}

// requireTopics checks that the table holds T0, T1, ..., between low and high topics.
func requireTopics(t *testing.T, fsys vfs.FS, low, high int) {
	t.Helper()
	all, _ := newTopics(t, fsys).All()
	require.GreaterOrEqual(t, len(all), low)
	require.LessOrEqual(t, len(all), high)
	for i := range len(all) {
		require.Contains(t, all, fmt.Sprint("T", i))
	}
}

func TestFailedSaveIsReportedAndRetried(t *testing.T) {
	failed := errors.New("injected disk error")
	for fail := 0; ; fail++ {
		disk := vfs.NewMem()
		n, armed := 0, false
		step := &stepFS{FS: disk, before: func(string) error {
			if n++; armed && n == fail+1 {
				return failed
			}
			return nil
		}}
		topics := newTopics(t, step)
		require.NoError(t, topics.Put(topic("T0", 1)))
		armed, n = true, 0
		err := topics.Put(topic("T1", 1))
		if err == nil {
			require.Greater(t, fail, 4, "all steps were tried")
			return
		}
		require.ErrorIs(t, err, failed)
		require.ErrorContains(t, err, "topics.json")
		_, visible := topics.Get("T1")
		require.False(t, visible, "an unsaved entry must not be visible")
		requireTopics(t, disk.Clone(), 1, 2)

		require.True(t, topics.Dirty())
		armed = false
		require.NoError(t, topics.Save())
		_, visible = topics.Get("T1")
		require.True(t, visible)
		requireTopics(t, disk.Clone(), 2, 2)
	}
}

func TestARetriedDeletionSucceedsOnlyOnceItIsOnDisk(t *testing.T) {
	var failure error
	disk := vfs.NewMem()
	topics := newTopics(t, &stepFS{FS: disk, before: func(string) error { return failure }})
	require.NoError(t, topics.Put(topic("T0", 1)))
	failure = errors.New("injected disk error")
	require.ErrorIs(t, topics.Delete("T0"), failure)
	require.ErrorIs(t, topics.Delete("T0"), failure)
	require.NoError(t, topics.Delete("unknown"))

	failure = nil
	require.NoError(t, topics.Delete("T0"))
	requireTopics(t, disk.Clone(), 0, 0)
}

func TestConcurrentCreationsShareAWrite(t *testing.T) {
	const creations = 200
	disk := vfs.NewMem()
	var mu sync.Mutex
	saves, gate := 0, make(chan struct{})
	step := &stepFS{FS: disk, before: func(op string) error {
		if op == "open topics.json.tmp" {
			mu.Lock()
			saves++
			first := saves == 1
			mu.Unlock()
			if first {
				<-gate
			}
		}
		return nil
	}}
	topics := newTopics(t, step)
	var created sync.WaitGroup
	for i := range creations {
		created.Go(func() {
			isNew, err := topics.Ensure(topic(fmt.Sprint("T", i/2), 1))
			_ = isNew
			if err != nil {
				t.Error(err)
			}
			if _, ok := topics.Get(fmt.Sprint("T", i/2)); !ok {
				t.Error("an acknowledged topic is missing")
			}
		})
	}
	testkit.Eventually(t, func() bool { return topics.commits.newest() == creations/2 }, "all creations are pending")
	close(gate)
	created.Wait()
	require.LessOrEqual(t, saves, 3)
	requireTopics(t, disk.CrashClone(rand.New(rand.NewSource(1))), creations/2, creations/2)
}

func TestEnsureKeepsExistingEntries(t *testing.T) {
	topics := newTopics(t, vfs.NewMem())
	created, err := topics.Ensure(topic("T", 4))
	require.NoError(t, err)
	require.True(t, created)
	created, err = topics.Ensure(topic("T", 8))
	require.NoError(t, err)
	require.False(t, created)
	cfg, _ := topics.Get("T")
	require.EqualValues(t, 4, cfg.ReadQueueNums)
	n, err := topics.EnsureAll([]*protocol.TopicConfig{topic("T", 1), topic("U", 1), topic("V", 1)})
	require.NoError(t, err)
	require.Equal(t, 2, n)
	_, version := topics.All()
	require.EqualValues(t, 2, version.Counter)
	require.NoError(t, topics.Delete("unknown"))
	require.NoError(t, topics.Delete("T", "U"))
	all, version := topics.All()
	require.Equal(t, []any{1, int64(3)}, []any{len(all), version.Counter})
}

func TestTheFileHasItsEntriesInOrder(t *testing.T) {
	disk, random := vfs.NewMem(), rand.New(rand.NewSource(1))
	topics := newTopics(t, disk)
	for step := range 60 {
		var some []*protocol.TopicConfig
		for range []int{1, 3, 200}[random.Intn(3)] {
			some = append(some, topic(fmt.Sprint("T", random.Intn(400)), 1))
		}
		require.NoError(t, topics.PutAll(some))
		require.NoError(t, topics.Delete(some[0].TopicName, fmt.Sprint("T", random.Intn(400))))
		var written []string
		for _, name := range regexp.MustCompile(`"(T\d+)":`).FindAllStringSubmatch(mustRead(t, disk, "topics.json"), -1) {
			written = append(written, name[1])
		}
		all, _ := topics.All()
		require.Equal(t, slices.Sorted(maps.Keys(all)), written)
		if step%10 == 0 {
			topics = newTopics(t, disk)
		}
	}
}

func TestARejectedExtraMemberDoesNotAppearAfterARestart(t *testing.T) {
	for _, entries := range []int{1, largeEntries + 1} {
		j, disk := newLarge(t, entries)
		require.NoError(t, j.PutAlso(fastjson.Raw(`{"n":1}`)))
		disk.SetFault(vfs.FullDisk)
		require.Error(t, j.PutAlso(fastjson.Raw(`{"n":2}`)))
		disk.SetFault(nil)
		require.NoError(t, j.Save())
		require.Equal(t, 1, loadJournaled(t, disk.Clone()).extra.N, "%d entries", entries)
	}
}
