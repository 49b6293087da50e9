// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

const (
	archivedTopic      = "Archived"
	archivedAttributes = "+reserve.time=720,+expire.after.seconds=86400"
)

// archiveOldFiles fills three commit log files in home, and lets rocketd move the first two into its archive. It returns the
// records of archivedTopic, and those of them that the commit log still has.
func archiveOldFiles(t *testing.T, home string) (all, local []string) {
	keys, clock := maps.Clone(smallFiles), target.NewMovableClock()
	keys["fileReservedTime"], keys["cleanResourceInterval"] = "0", "20"
	n := startWithOptions(t, target.InProc, target.Options{Home: home, Broker: keys, Clock: clock})
	n.topic(archivedTopic, 1, archivedAttributes)
	const perFile = 6
	for range 2*perFile + 3 {
		n.send(archivedTopic, 0, 0, "", strings.Repeat("a", 10_000))
	}
	all = n.records(archivedTopic)
	clock.Advance(time.Minute) // retention deletes nothing earlier
	n.eventually("the deletion of two commit log files", func() bool {
		n.raw(protocol.DeleteExpiredCommitLog)
		files, err := filepath.Glob(filepath.Join(n.StoreDir(), "commitlog", "0*"))
		return err == nil && len(files) > 0 && filepath.Base(files[0]) == "00000000000000131072"
	})
	n.stop()
	require.DirExists(t, filepath.Join(n.StoreDir(), "archive"))
	require.FileExists(t, filepath.Join(n.StoreDir(), "archive.catalog"))
	return all, all[2*perFile:]
}
