// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
)

// loadable is the interface that all tables share.
type loadable interface {
	Load() error
	Save() error
}

// FuzzTables loads each table from an arbitrary file and backup. Loading never panics, a failed load leaves the files
// unchanged, and a loaded table is stable across save and load.
func FuzzTables(f *testing.F) {
	tables := map[string]func(f *jsontable.File) loadable{
		"topics.json":            func(f *jsontable.File) loadable { return NewTopics(f) },
		"subscriptionGroup.json": func(f *jsontable.File) loadable { return NewGroups(f) },
		"consumerOffset.json":    func(f *jsontable.File) loadable { return NewOffsets(f) },
		"delayOffset.json":       func(f *jsontable.File) loadable { return NewDelays(f) },
		"consumerFilter.json": func(f *jsontable.File) loadable {
			return NewFilters(f, FilterKit{
				Compile:   func(_, expression string) (Matcher, error) { return textMatcher(expression), nil },
				Positions: func(string, string) []int32 { return nil },
			})
		},
	}
	for _, text := range []string{
		`{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":5},"topicConfigTable":{"T":{"attributes":{"+message.type":"FIFO"},"order":false,"perm":6,"readQueueNums":4,"topicFilterType":"SINGLE_TAG","topicName":"T","topicSysFlag":0,"writeQueueNums":4}}}`,
		`{"dataVersion":{},"forbiddenTable":{"g":{"T":4}},"subscriptionGroupTable":{"g":{"groupName":"g","retryQueueNums":1,"groupRetryPolicy":{"type":"CUSTOMIZED"}}}}`,
		`{"offsetTable":{"T@g":{0:100,1:7}},"pullOffsetTable":{}}`, `{"offsetTable":{3:100}}`, `{`, `null`, `[]`, `{"offsetTable":{"x":{"y":1}}}`,
		`{"forbiddenTable":5,"subscriptionGroupTable":{}}`, `{"filterDataByTopic":{"T":{"groupFilterData":{"g":{"expression":"a","dead":true},"h":null}},"U":{}}}`,
	} {
		f.Add([]byte(text), []byte(text))
		f.Add([]byte(text), []byte{})
		f.Add([]byte("{"), []byte(text))
	}
	f.Fuzz(func(t *testing.T, text, backup []byte) {
		for name, make := range tables {
			fsys := vfs.NewMem()
			require.NoError(t, fsys.MkdirAll(dir))
			require.NoError(t, vfs.WriteFile(fsys, dir+"/"+name, text))
			require.NoError(t, vfs.WriteFile(fsys, dir+"/"+name+jsontable.BackupSuffix, backup))
			if err := make(file(fsys, name)).Load(); err != nil {
				require.Equal(t, string(text), mustRead(t, fsys, name))
				require.Equal(t, string(backup), mustRead(t, fsys, name+jsontable.BackupSuffix))
				continue
			}
			taken := make(file(fsys, name))
			require.NoError(t, taken.Load())
			require.NoError(t, taken.Save())
			if there, err := vfs.Exists(fsys, dir+"/"+name); err != nil || !there {
				require.NoError(t, err) // the file was moved aside in favour of its backup, and nothing needed saving
				require.Equal(t, string(backup), mustRead(t, fsys, name+jsontable.BackupSuffix))
				continue
			}
			was := mustRead(t, fsys, name)
			again := make(file(fsys, name))
			require.NoError(t, again.Load(), "what was saved can be loaded")
			require.NoError(t, again.Save())
			require.Equal(t, was, mustRead(t, fsys, name))
		}
	})
}
