// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var javaEvents = []string{
	"\x00\x02" + `{"brokerAddress":"10.1.0.1:10911","brokerName":"broker-a","clusterName":"c","newBrokerId":1}`,
	"\x00\x02" + `{"brokerAddress":"old:1","brokerName":"broker-a","clusterName":"c","newBrokerId":2}`,
	"\x00\x06" + `{"brokerAddress":"10.1.0.2:10911","brokerId":2,"brokerName":"broker-a","clusterName":"c"}`,
	"\x00\x03" + `{"brokerName":"broker-a","newMasterBrokerId":1,"newMasterElected":true}`,
	"",
	"\x00\x01" + `{"brokerName":"broker-a","newSyncStateSet":[1,2]}`,
	"\x00\x03" + `{"brokerName":"broker-a","newMasterBrokerId":2,"newMasterElected":true}`,
}

// writeDLedger writes the first n of javaEvents as a member's DLedger log, and returns the file.
func (c *cluster) writeDLedger(member, n int) string {
	var data []byte
	for i, body := range javaEvents[:n] {
		header := make([]byte, entryHeaderBytes)
		binary.BigEndian.PutUint32(header, 1)
		binary.BigEndian.PutUint32(header[4:], uint32(entryHeaderBytes+len(body)))
		binary.BigEndian.PutUint64(header[8:], uint64(i))
		binary.BigEndian.PutUint64(header[16:], 1)
		binary.BigEndian.PutUint32(header[44:], uint32(len(body)))
		data = append(append(data, header...), body...)
	}
	cfg := c.configs[member]
	file := filepath.Join(cfg.ControllerStorePath, "dledger-"+cfg.DLedgerSelfID, "data", "00000000000000000000")
	require.NoError(c.t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(c.t, os.WriteFile(file, append(data, make([]byte, 100)...), 0o644))
	return file
}

func TestTheLongestDLedgerLogIsTakenOverOnce(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.writeDLedger(0, 6)
		file := c.writeDLedger(1, 7)
		c.broker(1, 2, 10)
		c.broker(2, 2, 10)
		c.startAll()
		s, inSync := c.state()
		require.Equal(t, []int64{2}, inSync)
		require.Equal(t, brokerAddr(2), s.MasterAddr)
		require.Equal(t, []int64{2, 3}, []int64{s.MasterEpoch, s.SyncStateSetEpoch})
		c.eventually(func() bool { _, err := os.Stat(file); return os.IsNotExist(err) }, "the log is renamed")

		c.stops[2]()
		c.writeDLedger(2, 7) // Java has run again
		_, err := c.build(2)
		require.ErrorContains(t, err, "remove the outdated one")
		require.NoError(t, os.RemoveAll(c.configs[2].ControllerStorePath))

		c.loseState()
		c.startAll()
		require.Zero(t, c.master())
	})
}

func TestADamagedDLedgerLogStopsTheStart(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		file := c.writeDLedger(0, 7)
		whole, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, damaged := range [][]byte{whole[:60], whole[entryHeaderBytes+len(javaEvents[0]):], append([]byte{0, 0, 0, 1, 9}, whole[5:]...)} {
			require.NoError(t, os.WriteFile(file, damaged, 0o644))
			_, err := c.build(0)
			require.ErrorContains(t, err, file+": entry 0")
		}
		require.NoDirExists(t, filepath.Join(c.configs[0].ControllerStorePath, "raft-n0"))
	})
}

func TestExportedSyncStateSetsAreImported(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		require.NoError(t, os.MkdirAll(c.configs[2].ControllerStorePath, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(c.configs[2].ControllerStorePath, importFile), []byte(`{"replicasInfoTable":{"broker-a":{"masterBrokerId":2,"masterEpoch":4,
			"syncStateSetEpoch":9,"inSyncReplicas":[{"brokerId":1,"brokerAddress":"10.1.0.1:10911"},{"brokerId":2,"brokerAddress":"10.1.0.2:10911"}]}}}`), 0o644))
		one, two := c.broker(1, 4, 10), c.broker(2, 4, 10)
		c.startAll()
		s, inSync := c.state()
		require.Equal(t, []int64{2}, inSync, "the set may have shrunk since the export")
		require.Equal(t, int64(4), s.MasterEpoch)
		c.ok(c.alter(1, 2))
		two.kill()
		c.eventually(func() bool { return one.notified.Load() == 1 }, "failover works")
	})
}
