// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

func TestCheckAndRepairOfAJournal(t *testing.T) {
	const name = dir + "/topics.json"
	for _, c := range []struct {
		file, old, text, want string
		repaired              bool // the topic T, which only the journal has, is in the file after a repair
	}{
		{name, "", "", "journal: note: has changes of 2 entries", true},
		{name, "{", "\x00", "journal: note: has changes of 2 entries", true},
		{name + jsontable.JournalSuffix, `"U"`, `"V"`, "journal: damaged: has 1 corrupt records", true},
		{name, `"perm":6`, `"perm":4`, "journal: note: is not applied", false},
	} {
		fsys, cfg := storeWithTables(t)
		topics := NewTopics(&jsontable.File{Path: name, FS: fsys, Clock: newClock()})
		topics.EnableJournal()
		require.NoError(t, topics.Load())
		require.NoError(t, topics.Delete("T"))
		var many []*protocol.TopicConfig
		for i := range 600 {
			many = append(many, protocol.NewTopicConfig(fmt.Sprint("many", i), 1, 1, 6))
		}
		require.NoError(t, topics.PutAll(many))
		require.NoError(t, topics.Put(protocol.NewTopicConfig("U", 1, 1, 6)))
		require.NoError(t, topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))
		text, err := vfs.ReadFile(fsys, c.file)
		require.NoError(t, err)
		require.NoError(t, vfs.WriteFile(fsys, c.file, bytes.Replace(text, []byte(c.old), []byte(c.text), 1)))

		lines, _ := findings(t, fsys, cfg)
		require.Contains(t, strings.Join(lines, "\n"), c.want)
		require.Equal(t, !c.repaired, strings.Contains(strings.Join(lines, "\n"), "does not have the topic T"))
		require.Contains(t, strings.Join(repair(t, fsys, cfg), "\n"), "topics.json.journal")
		lines, damaged := findings(t, fsys, cfg)
		require.Zero(t, damaged, lines)
		require.NotContains(t, strings.Join(lines, "\n"), "topics.json.journal:")
		text, err = vfs.ReadFile(fsys, name)
		require.NoError(t, err)
		require.Equal(t, c.repaired, bytes.Contains(text, []byte(`"T":`)))
	}
}
