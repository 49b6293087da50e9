// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/store"
	"rocketd/store/metadata"
)

// rocketd store check covers every metadata file that the Broker loads at startup.
func TestTheCheckKnowsEveryTable(t *testing.T) {
	b := newBareBroker(t, nil)
	var read []string
	b.disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "open" && path.Ext(op.Name) == ".json" && !slices.Contains(read, op.Name) {
			read = append(read, op.Name)
		}
		return nil
	})
	require.NoError(t, b.loadTables(t.Context()))
	b.disk.SetFault(nil)
	require.Len(t, read, len(b.lifecycle.tables))

	disk := vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/store/config"))
	for _, name := range read {
		require.NoError(t, vfs.WriteFile(disk, name, []byte("[")))
	}
	var found []string
	_, err := store.Check(disk, b.cfg.Load().Config, func(f store.Finding) {
		if f.Damage {
			found = append(found, f.File)
		}
	}, metadata.CheckTables)
	require.NoError(t, err)
	require.ElementsMatch(t, read, found, "store/metadata/check.go lists the files")
}
