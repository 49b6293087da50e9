// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
)

const epochCheckpointName = "/store/epochFileCheckpoint"

func TestEpochCheckpointHasJavasFormat(t *testing.T) {
	disk, epochs := vfs.NewMem(), election.Epochs{{Epoch: 1}, {Epoch: 3, PhyOffset: 5_000_000_000}}
	require.NoError(t, writeEpochCheckpoint(disk, epochCheckpointName, epochs))
	for _, name := range []string{epochCheckpointName, epochCheckpointName + ".bak"} {
		text, err := vfs.ReadFile(disk, name)
		require.NoError(t, err)
		require.Equal(t, "2\n933930636\n1-0\n3-5000000000\n", string(text))
	}
	read, _, err := readEpochCheckpoint(disk, epochCheckpointName)
	require.NoError(t, err)
	require.Equal(t, epochs, read)

	require.NoError(t, writeEpochCheckpoint(disk, epochCheckpointName, nil))
	read, _, err = readEpochCheckpoint(disk, epochCheckpointName)
	require.NoError(t, err)
	require.Empty(t, read)
}

func TestADamagedEpochCheckpointNeedsItsBackup(t *testing.T) {
	for text, cause := range map[string]string{
		"":                         "lacks the count",
		"x\n0\n1-0\n":              "not numbers",
		"2\n0\n1-0\n":              "1 epochs instead of 2",
		"1\n7\n1-0\n":              "instead of 7",
		"1\n0\n1:0\n":              "line 3",
		"2\n0\n2-0\n1-5\n":         "out of order",
		strings.Repeat("1", 2<<20): "2097152 bytes",
	} {
		disk := vfs.NewMem()
		require.NoError(t, disk.MkdirAll("/store"))
		require.NoError(t, vfs.WriteFile(disk, epochCheckpointName, []byte(text)))
		_, _, err := readEpochCheckpoint(disk, epochCheckpointName)
		require.ErrorContains(t, err, epochCheckpointName+" is damaged")
		require.ErrorContains(t, err, cause)
		require.ErrorContains(t, err, "Copy the file from another Broker")

		require.NoError(t, vfs.WriteFile(disk, epochCheckpointName+".bak", []byte("1\n0\n4-9\n")))
		epochs, damage, err := readEpochCheckpoint(disk, epochCheckpointName)
		require.NoError(t, err)
		require.ErrorContains(t, damage, cause)
		require.Equal(t, election.Epochs{{Epoch: 4, PhyOffset: 9}}, epochs)
	}
}
