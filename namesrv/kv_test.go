// SPDX-License-Identifier: Apache-2.0

package namesrv

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

const kvPath = "/ns/kvConfig.json"

func kv(pairs ...string) map[string]string {
	fields := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		fields[pairs[i]] = pairs[i+1]
	}
	return fields
}

func TestKVTable(t *testing.T) {
	f := newServer(t)
	resp := f.call(protocol.GetKVConfig, kv("namespace", "n", "key", "k"), nil)
	require.Equal(t, protocol.QueryNotFound, resp.Code)
	require.Equal(t, "No config item, Namespace: n Key: k", resp.Remark)
	resp = f.call(protocol.GetKVListByNamespace, kv("namespace", "n"), nil)
	require.Equal(t, protocol.QueryNotFound, resp.Code)
	require.Equal(t, "No config item, Namespace: n", resp.Remark)
	resp = f.call(protocol.PutKVConfig, kv("key", "k"), nil)
	require.Equal(t, protocol.SystemError, resp.Code)
	require.Equal(t, "namespace or key is null", resp.Remark)

	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "v<é>"), nil)
	value, _ := f.must(protocol.GetKVConfig, kv("namespace", "n", "key", "k"), nil).Field("value")
	require.Equal(t, "v<é>", value)
	require.Equal(t, `{"table":{"k":"v<é>"}}`, string(f.must(protocol.GetKVListByNamespace, kv("namespace", "n"), nil).Body))
	f.must(protocol.DeleteKVConfig, kv("namespace", "n", "key", "k"), nil)
	require.Equal(t, `{"table":{}}`, string(f.must(protocol.GetKVListByNamespace, kv("namespace", "n"), nil).Body))
	f.must(protocol.DeleteKVConfig, kv("namespace", "none", "key", "k"), nil)
}

func TestKVFileSurvivesARestart(t *testing.T) {
	f := newServer(t)
	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "1"), nil)
	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "2"), nil)
	require.Equal(t, `{"configTable":{"n":{"k":"2"}}}`, f.text(kvPath))
	require.Equal(t, `{"configTable":{"n":{"k":"1"}}}`, f.text(kvPath+".bak"))
	again := openServer(t, f.files)
	value, _ := again.must(protocol.GetKVConfig, kv("namespace", "n", "key", "k"), nil).Field("value")
	require.Equal(t, "2", value)
}

func TestUnsavedChangeIsRejectedAndDiscarded(t *testing.T) {
	f := newServer(t)
	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "1"), nil)
	f.failWrites()
	require.Equal(t, protocol.SystemError, f.call(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "2"), nil).Code)
	require.Equal(t, protocol.SystemError, f.call(protocol.DeleteKVConfig, kv("namespace", "n", "key", "k"), nil).Code)
	value, _ := f.must(protocol.GetKVConfig, kv("namespace", "n", "key", "k"), nil).Field("value")
	require.Equal(t, "1", value)
}

func TestKVTableIsBounded(t *testing.T) {
	f := newServer(t, func(c *Config) { c.MaxKVConfigBytes = 20 })
	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "1"), nil)
	resp := f.call(protocol.PutKVConfig, kv("namespace", "n", "key", "l", "value", strings.Repeat("x", 20)), nil)
	require.Equal(t, protocol.SystemError, resp.Code)
	require.Contains(t, resp.Remark, "maxKvConfigBytes")
	f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "2"), nil)
}

// The Java NameServer and early rocketd releases do not read the backup, so a start that finds only the backup restores
// the file.
func TestADamagedKVFileIsRestoredFromItsBackup(t *testing.T) {
	const damaged, good = `{"configTable":{"n"`, `{"configTable":{"n":{"k":"v"}}}`
	files := vfs.NewMem()
	write(t, files, kvPath, damaged)
	write(t, files, kvPath+".bak", good)
	start := func() *fixture {
		f := openServer(t, files)
		value, _ := f.must(protocol.GetKVConfig, kv("namespace", "n", "key", "k"), nil).Field("value")
		require.Equal(t, "v", value)
		return f
	}
	files.SetFault(func(op vfs.Op) error {
		if op.Kind == "write" {
			return syscall.ENOSPC
		}
		return nil
	})
	f := start() // the disk is full
	require.NotContains(t, f.names(), kvPath)
	files.SetFault(nil)
	for range 2 {
		f = start()
		require.Equal(t, good, f.text(kvPath))
		require.Equal(t, good, f.text(kvPath+".bak"))
	}
	aside := slices.IndexFunc(f.names(), func(name string) bool { return strings.HasPrefix(name, kvPath+".damaged-") })
	require.Equal(t, damaged, f.text(f.names()[aside]))
}

// A file that is bind-mounted into a container cannot be renamed.
func TestAMountedKVFileMayBeEmptyOrDamaged(t *testing.T) {
	const good = `{"configTable":{"n":{"k":"v"}}}`
	for _, text := range []string{"", `{"configTable":{"n"`} {
		files := vfs.NewMem()
		write(t, files, kvPath, text)
		write(t, files, kvPath+".bak", good)
		files.SetFault(func(op vfs.Op) error {
			if op.Kind == "rename" && (op.Name == kvPath || op.To == kvPath) {
				return syscall.EBUSY
			}
			return nil
		})
		require.Equal(t, good, openServer(t, files).text(kvPath))
	}
}

// If neither the file nor its backup is readable, the server still starts: serving routes matters more than the
// key-value configuration.
func TestWithoutAReadableKVFileTheTableBeginsEmpty(t *testing.T) {
	for _, text := range []string{"\x00\x00", `{"configTable":{"n"`, `{"configTable":5}`} {
		for _, damaged := range [][]string{{kvPath}, {kvPath + ".bak"}, {kvPath, kvPath + ".bak"}} {
			files := vfs.NewMem()
			for _, name := range damaged {
				write(t, files, name, text)
			}
			for range 2 {
				f := openServer(t, files)
				require.Equal(t, protocol.QueryNotFound, f.call(protocol.GetKVListByNamespace, kv("namespace", "n"), nil).Code)
				for _, name := range damaged {
					aside := slices.IndexFunc(f.names(), func(n string) bool { return strings.HasPrefix(n, name+".damaged-") })
					require.Equal(t, text, f.text(f.names()[aside]))
				}
			}
		}
	}
}

// The Java NameServer starts in this state, which an earlier rocketd release left after setting aside a corrupt file.
func TestADamagedBackupWithoutItsKVFileIsSetAside(t *testing.T) {
	for _, damaged := range []string{"", `{"configTable":{"n"`} {
		files := vfs.NewMem()
		write(t, files, kvPath+".bak", damaged)
		f := openServer(t, files)
		f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "1"), nil)
		aside := slices.IndexFunc(f.names(), func(name string) bool { return strings.HasPrefix(name, kvPath+".bak.damaged-") })
		require.Equal(t, damaged, f.text(f.names()[aside]))
	}
}

func TestAKVFileReadErrorFailsTheStart(t *testing.T) {
	cfg := DefaultConfig()
	cfg.KVConfigPath = t.TempDir() // a directory cannot be read as a file
	_, err := New(cfg, Deps{FS: vfs.OS, Clock: clockwork.NewFakeClock(), Log: zerolog.Nop()})
	require.ErrorContains(t, err, cfg.KVConfigPath)
}

func TestAKVFileWithoutATableIsANewOne(t *testing.T) {
	for _, text := range []string{"", "{}", `{"configTable":null}`} {
		files := vfs.NewMem()
		write(t, files, kvPath, text)
		f := openServer(t, files)
		require.Equal(t, protocol.QueryNotFound, f.call(protocol.GetKVListByNamespace, kv("namespace", "n"), nil).Code)
		f.must(protocol.PutKVConfig, kv("namespace", "n", "key", "k", "value", "1"), nil)
	}
}
