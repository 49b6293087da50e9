// SPDX-License-Identifier: Apache-2.0

// index.go: makes recovery rebuild the key index if Java wrote keys only to RocksDB. Java: IndexRocksDBStore.

package convert

import (
	"rocketd/protocol/message"
	"rocketd/store/layout"
	"rocketd/store/rocksdb"
)

func dropIndex(c *conversion) error {
	_, set := c.Keys["indexFileWriteEnable"]
	inRocksDB, inFiles := c.on("indexRocksDBEnable"), !set || c.on("indexFileWriteEnable")
	if !c.Store.MessageIndexEnable || (inRocksDB && inFiles) || c.exists(layout.RecoveryFile) {
		return nil
	}
	keys := 0
	if c.hasData(messagesDir) {
		if err := c.scan(messagesDir, rocksdb.Default, func(_, _ []byte) error {
			keys++
			return c.progress("index keys", keys)
		}); err != nil {
			return err
		}
	}
	if keys == 0 && (!inRocksDB || !c.log.JavaRanLast()) { // after a kill, the database may be empty
		return nil
	}
	c.RebuildsIndex = true
	c.count(keys, "index keys (the index is rebuilt from the whole commit log)")
	c.reserve(int64(keys)*entryBytes + int64(keys/c.Store.MaxIndexNum+1)*int64(c.Store.MaxHashSlotNum)*4)
	c.retire("index/")
	if c.recovery == nil {
		c.recovery = &layout.Recovery{}
	}
	// Keep the scan for keys from bringing back the queues of deleted topics.
	var err error
	switch {
	case c.recovery.Queues || c.Store.DLedger: // DLedger's queue files can point to truncated records
	case c.crashed:
		c.recovery.QueuedTo, err = c.log.Checkpointed()
	default:
		c.recovery.Clean = true
		c.recovery.QueuedTo, err = c.log.Walk(c.log.LastFile(), func(*message.View) error { return nil })
	}
	return err
}
