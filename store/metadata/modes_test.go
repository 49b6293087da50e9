// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"errors"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

const modesFile = dir + "/messageRequestMode.json"

func newModes(t *testing.T, disk vfs.FS) *RequestModes {
	t.Helper()
	modes := NewRequestModes(&jsontable.File{Path: modesFile, FS: disk, Clock: clockwork.NewFakeClock(), Log: zerolog.Nop()})
	require.NoError(t, modes.Load())
	return modes
}

// Put returns only after the mode is on disk, in Java's format.
func TestModesArePersisted(t *testing.T) {
	disk := vfs.NewMem()
	modes := newModes(t, disk)
	pop := &protocol.RequestMode{ConsumerGroup: "g", Mode: protocol.PopMode, PopShareQueueNum: 8, Topic: "T"}
	require.NoError(t, modes.Put(pop))
	text, err := vfs.ReadFile(disk, modesFile)
	require.NoError(t, err)
	require.Equal(t, "{\n\t\"messageRequestModeMap\":{\n\t\t\"T\":{\n\t\t\t\"g\":{\n\t\t\t\t\"consumerGroup\":\"g\",\n\t\t\t\t\"mode\":\"POP\",\n"+
		"\t\t\t\t\"popShareQueueNum\":8,\n\t\t\t\t\"topic\":\"T\"\n\t\t\t}\n\t\t}\n\t}\n}", string(text))
	kept, ok := newModes(t, disk).Get("T", "g")
	require.True(t, ok)
	require.Equal(t, pop, kept)

	disk.SetFault(func(vfs.Op) error { return errors.New("disk full") })
	require.Error(t, modes.Put(&protocol.RequestMode{ConsumerGroup: "h", Mode: protocol.PopMode, Topic: "T"}))
	disk.SetFault(nil)
	require.NoError(t, modes.Save(), "a save that failed is repeated")
	_, ok = newModes(t, disk).Get("T", "h")
	require.True(t, ok)
}
