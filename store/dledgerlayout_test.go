// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestConfigurationMustMatchTheCommitLogFormat(t *testing.T) {
	plain, framed := smallConfig("/store"), dledgerConfig()
	other, moved, shared := framed, smallConfig("/other"), framed
	other.DLedgerSelfID = "n1"
	moved.StorePathCommitLog = "/store/dledger-n0/data"
	shared.StorePathDLedgerCommitLog = "/store/commitlog"
	for want, c := range map[string]struct{ wrote, opens Config }{
		"/store/dledger-n0 holds a DLedger commit log, but enableDLegerCommitLog is not set: set enableDLegerCommitLog=true": {framed, plain},
		"/store/dledger-n0 holds the commit log of the DLedger member n0, but dLegerSelfId=n1: set dLegerSelfId=n0":          {framed, other},
		"/store/dledger-n0/data/00000000000000000000 is a DLedger commit log file":                                           {framed, moved},
		"/store/commitlog/00000000000000000000 is a plain commit log file, but enableDLegerCommitLog=true":                   {plain, framed},
		"is a plain commit log file": {plain, shared},
	} {
		fsys := vfs.NewMem()
		s := newStore(t, fsys, c.wrote)
		mustPut(t, s, newMessage("T", 0, "a"))
		require.NoError(t, s.Close())
		fsys.SetFault(func(op vfs.Op) error {
			if op.Changes() && op.Name != "/store/lock" && c.opens.StorePathRootDir == "/store" {
				t.Errorf("%s: %s %s", want, op.Kind, op.Name)
			}
			return nil
		})
		_, err := Open(c.opens, newDeps(fsys))
		require.ErrorContains(t, err, want)
	}
}

func TestAStaticSlaveRejectsADLedgerMaster(t *testing.T) {
	m := Master{Addr: "a:1", Settings: map[string]string{"enableDLegerCommitLog": "true"}}
	require.ErrorContains(t, m.CheckSupported(), "the master a:1 has a DLedger commit log")
}
