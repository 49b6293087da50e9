// SPDX-License-Identifier: Apache-2.0

// rejected.go: cleans up after a start of Java that the rollback guard (store/rollbackguard.go) has stopped. Before it
// exits, Java creates databases, which have nothing new, and empties the delay offsets.

package convert

import (
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/internal/handover"
)

const guardFile = handover.GuardDir + "/CURRENT"

func (c *conversion) hasGuard() bool { return string(c.read(guardFile)) == handover.GuardText }

func discardRejectedStart(c *conversion) error {
	if !c.hasGuard() || c.isDatabase(queueDir) { // Java 5.3 ignores the guard
		return nil
	}
	// Without storeType, Java ignores the guard too, and may have used the users and the database of v2 since.
	served := c.log.JavaRanLast() && !c.exists(handover.RecoveryFile)
	left := slices.DeleteFunc(slices.Clone(metadataDirs), func(dir string) bool { return !c.isDatabase(dir) || served && dir == v2Dir })
	if len(left) == 0 {
		return nil
	}
	c.retire(left...)
	if !served && c.exists(accountsFile) {
		c.retire(usersDir, aclsDir)
	}
	c.warn("a failed start of Apache RocketMQ with storeType=defaultRocksDB has left databases in %s, which are not used; "+
		"run `rocketd migrate back` before a rollback", c.path("config"))
	const delaysFile = "config/delayOffset.json"
	var delays struct {
		Offsets map[int32]int64 `json:"offsetTable"`
	}
	backup := c.read(handover.GuardDir + "/delayOffset.json")
	if len(backup) > 0 && fastjson.Unmarshal(c.read(delaysFile), &delays) == nil && len(delays.Offsets) == 0 {
		c.retireTable(delaysFile)
		return c.stage(delaysFile, backup)
	}
	return nil
}
