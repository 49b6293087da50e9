// SPDX-License-Identifier: Apache-2.0

//go:build unix

package conf

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
)

type textKeys struct {
	Root    string `conf:"storePathRootDir"`
	Log     string `conf:"storePathCommitLog"`
	Archive string `conf:"archiveUrl"`
	Names   string `conf:"namesrvAddr"`
	Admin   string `conf:"initAuthenticationUser"`
	Hours   int    `conf:"fileReservedTime"`
}

// readBothWays requires that a file and a variable yield the same value and warning, and returns them.
func readBothWays(t *testing.T, line string) (value, warning string) {
	var fromFile, fromVariable textKeys
	key, written, _ := strings.Cut(line, "=")
	require.NoError(t, os.WriteFile("broker.conf", []byte(line), 0o600))
	report, err := Load("broker.conf", &fromFile)
	require.NoError(t, err)
	warning, err = SetVariable(&fromVariable, key, written+"\r\n")
	require.NoError(t, err)
	require.Equal(t, fromFile, fromVariable)
	require.Equal(t, []string{"broker.conf:1: " + warning}, report.Warnings)
	value, _ = settings.Get(&fromFile, key)
	return value, warning
}

func TestFilesAndVariablesGetTheSameCorrections(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/users/mq")
	for line, want := range map[string]string{
		`storePathRootDir="/data"`:            "/data",
		`storePathRootDir="/disk #2"`:         "/disk #2",
		`storePathRootDir='/data' # a, b`:     "/data",
		`storePathRootDir=~/data`:             "/users/mq/data",
		`storePathRootDir="~"`:                "/users/mq",
		`storePathRootDir=~other/data`:        "~other/data",
		`storePathRootDir=${HOME}/data`:       "${HOME}/data",
		`storePathRootDir=$HOME/data`:         "$HOME/data",
		`storePathCommitLog=/a,$(DATA)/b`:     "/a,$(DATA)/b",
		`storePathCommitLog="/a,/b"`:          "/a,/b",
		`storePathCommitLog=/a, ~/b`:          "/a,/users/mq/b",
		`archiveUrl="s3://bucket/mq"`:         "s3://bucket/mq",
		`namesrvAddr="a:1;b:1"`:               "a:1;b:1",
		`fileReservedTime="96"`:               "96",
		`initAuthenticationUser='{"a": "b"}'`: `{"a": "b"}`,
	} {
		value, _ := readBothWays(t, line)
		require.Equal(t, want, value, line)
	}
}

func TestStoreUnderALiteralPathStaysInUse(t *testing.T) {
	t.Chdir(t.TempDir())
	for written, existing := range map[string]string{`"/data"`: `"/data"`, "~/data": "~/data", `"/a,/b"`: `"/a`, "/a,~/b": "~/b"} {
		require.NoError(t, os.MkdirAll(existing, 0o700))
		value, warning := readBothWays(t, "storePathCommitLog="+written)
		require.Equal(t, written, value)
		require.Contains(t, warning, existing+" exists; stop the server")
	}
}

func TestSuspiciousVariablesKeepTheirValue(t *testing.T) {
	for key, written := range map[string]string{"archiveUrl": "s3://bucket/mq #2", "initAuthenticationUser": "{\"password\":\"s3cret\n\"}"} {
		var cfg textKeys
		warning, err := SetVariable(&cfg, key, written)
		require.NoError(t, err)
		require.NotEmpty(t, warning)
		require.NotContains(t, warning, "s3cret")
		require.Equal(t, written, cfg.Archive+cfg.Admin)
	}
}

func TestCorrectedPathsKeepTheirMeaning(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/users/mq")
	for written, want := range map[string]string{
		`"s3://bucket/mq" # was "old"`: "s3://bucket/mq",
		`"s3://bucket/mq\u200b"`:       "s3://bucket/mq",
		`~/archive # the large disk`:   "/users/mq/archive",
	} {
		var cfg textKeys
		require.NoError(t, os.WriteFile("broker.conf", []byte("archiveUrl="+written), 0o600))
		_, err := Load("broker.conf", &cfg)
		require.NoError(t, err)
		require.Equal(t, want, cfg.Archive, written)
	}
}

func TestPathThatHasLostItsBackslashesGetsAWarning(t *testing.T) {
	t.Chdir(t.TempDir())
	for written, want := range map[string]string{`C:\Data\store`: "C:Datastore", `D:\rocketmq\store`: "D:\rocketmqstore"} {
		var cfg textKeys
		require.NoError(t, os.WriteFile("broker.conf", []byte("storePathRootDir="+written), 0o600))
		report, err := Load("broker.conf", &cfg)
		require.NoError(t, err)
		require.Equal(t, want, cfg.Root)
		require.Len(t, report.Warnings, 1)
		require.Contains(t, report.Warnings[0], "write the path with /")
	}
}

func TestASampleStoresInTheHomeDirectoryUnlessItHasDataInTmp(t *testing.T) {
	home, usual := t.TempDir(), formerSampleRoot
	t.Setenv("HOME", home)
	formerSampleRoot = t.TempDir()
	defer func() { formerSampleRoot = usual }()
	load := func() (root string, warnings []string) {
		var keys textKeys
		report, err := Load("dledger/broker-n0.conf", &keys)
		require.NoError(t, err)
		require.Empty(t, keys.Log)
		return keys.Root, slices.DeleteFunc(report.Warnings, func(text string) bool { return !strings.Contains(text, "storePathRootDir") })
	}
	meant, former := home+"/rmqstore/dledger/node00", formerSampleRoot+"/node00"
	root, warnings := load()
	require.Equal(t, meant, root)
	require.Empty(t, warnings)

	require.NoError(t, os.Mkdir(former, 0o755))
	root, warnings = load()
	require.Equal(t, former, root)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "move it to "+meant)

	require.NoError(t, os.MkdirAll(meant, 0o755))
	root, warnings = load()
	require.Equal(t, meant, root)
	require.Empty(t, warnings)
}
