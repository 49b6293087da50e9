// SPDX-License-Identifier: Apache-2.0

// rejected.go: cleans up after a start of Java that a rollback guard (store/rollbackguard.go) has stopped. Before it
// exits, Java creates databases, which have nothing new, and empties the delay offsets.

package convert

import (
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/handover"
)

const (
	guardFile  = handover.GuardDir + "/CURRENT"
	delaysFile = "config/delayOffset.json"
)

func (c *conversion) hasGuard(dir string) bool { return handover.IsGuard(c.read(dir + "/CURRENT")) }

// emptiedDelays returns the store's backup of the delay offsets if their file has been emptied, and otherwise nil.
func (c *conversion) emptiedDelays() []byte {
	var saved, current struct {
		Offsets map[int32]int64 `json:"offsetTable"`
	}
	backup := c.read(handover.GuardDir + "/delayOffset.json")
	if fastjson.Unmarshal(backup, &saved) != nil || len(saved.Offsets) == 0 || fastjson.Unmarshal(c.read(delaysFile), &current) != nil || len(current.Offsets) > 0 {
		return nil
	}
	return backup
}

func discardRejectedStart(c *conversion) error {
	if c.isDatabase(queueDir) { // Java 5.3 ignores the guard
		return nil
	}
	// Without their keys, Java ignores the guards, and may have used the users and the database of v2 since.
	served := c.log.JavaRanLast() && !c.exists(handover.RecoveryFile)
	if c.hasGuard(handover.GuardDir) {
		c.retire(slices.DeleteFunc(slices.Clone(metadataDirs), func(dir string) bool { return !c.isDatabase(dir) || served && dir == v2Dir })...)
	}
	if !served && c.exists(accountsFile) && c.hasData(usersDir) {
		c.retire(usersDir, aclsDir)
	}
	if len(c.retired) > 0 {
		c.warn("Apache RocketMQ was started without `rocketd migrate back`; the databases that it created are not used, and are kept in %s: %s",
			c.path(archiveDir), strings.Join(c.retired, ", "))
	}
	backup := c.emptiedDelays()
	if backup == nil {
		return nil
	}
	c.warn("a failed start of Apache RocketMQ has emptied %s; the offsets of rocketd's last clean shutdown are restored", c.path(delaysFile))
	c.retireTable(delaysFile)
	return c.stage(delaysFile, backup)
}
