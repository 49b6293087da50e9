// SPDX-License-Identifier: Apache-2.0

// rejected.go: cleans up after a start of Java that a rollback guard (store/rollbackguard.go) has stopped. Before it
// exits, Java creates databases, which have nothing new, and resets the delay offsets and the timer checkpoint.

package convert

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/store/layout"
)

const guardFile = layout.GuardDir + "/CURRENT"

func (c *conversion) hasGuard(dir string) bool { return layout.IsGuard(c.read(dir + "/CURRENT")) }

func hasNoDelayOffsets(text []byte) bool {
	var delays struct {
		Offsets map[int32]int64 `json:"offsetTable"`
	}
	return fastjson.Unmarshal(text, &delays) == nil && len(delays.Offsets) == 0
}

func hasNoTimerProgress(b []byte) bool { return bytes.HasPrefix(b, make([]byte, timerNextAt+8)) }

// resetFiles returns the files that Java has reset, with the contents of the store's backups.
func (c *conversion) resetFiles() map[string][]byte {
	files := map[string][]byte{}
	for name, isReset := range map[string]func([]byte) bool{"delayOffset.json": hasNoDelayOffsets, "timercheck": hasNoTimerProgress} {
		if backup := c.read(layout.GuardDir + "/" + name); len(backup) > 0 && !isReset(backup) && isReset(c.read("config/"+name)) {
			files["config/"+name] = backup
		}
	}
	return files
}

func discardRejectedStart(c *conversion) error {
	if c.isDatabase(queueDir) { // Java 5.3 ignores the guard
		return nil
	}
	// Without their keys, Java ignores the guards, and may have used the users and the database of v2 since.
	served := c.log.JavaRanLast() && !c.exists(layout.RecoveryFile)
	if c.hasGuard(layout.GuardDir) {
		c.retire(slices.DeleteFunc(slices.Clone(metadataDirs), func(dir string) bool { return !c.isDatabase(dir) || served && dir == v2Dir })...)
	}
	if !served && c.exists(accountsFile) && c.hasData(usersDir) {
		c.retire(usersDir, aclsDir)
	}
	if len(c.retired) > 0 {
		c.warn("Apache RocketMQ was started without `rocketd migrate back`; the databases that it created are not used, and are kept in %s: %s",
			c.path(archiveDir), strings.Join(c.retired, ", "))
	}
	for name, backup := range c.resetFiles() {
		c.warn("a failed start of Apache RocketMQ has reset %s; restoring it as of rocketd's last start or clean shutdown", c.path(name))
		c.retireTable(name)
		if err := c.stage(name, backup); err != nil {
			return err
		}
	}
	return nil
}

// stageGuard stages the guard of the consume queues, with the backups that the store keeps up to date from then on.
func (c *conversion) stageGuard() error {
	text := layout.ConvertedGuardText
	if c.rocksDBStoreType() {
		text = layout.GuardText
	}
	err := c.stage(guardFile, []byte(text))
	for _, name := range []string{"delayOffset.json", "timercheck"} {
		if b := c.read("config/" + name); b != nil {
			err = errors.Join(err, c.stage(layout.GuardDir+"/"+name, b))
		}
	}
	return err
}

// checkOneCopy fails if no guard has kept Java from creating databases beside rocketd's files. Only the operator knows
// which copy is current.
func checkOneCopy(c *conversion) (err error) {
	conflict := func(what, file string, dirs ...string) {
		databases := strings.Replace(strings.Join(dirs, ", ")+" ", queueDir+" ", "the files (not the subdirectories) in "+queueDir+" ", 1)
		err = errors.Join(err, fmt.Errorf("%s and RocksDB both have %s, because Apache RocketMQ has created its databases after rocketd used the store. "+
			"To continue with the file, move %sout of the store; to continue with the databases, move the file out", c.path(file), what, databases))
	}
	if c.isDatabase(usersDir) && c.hasData(usersDir) && bytes.Contains(c.read(accountsFile), []byte(`"username"`)) {
		conflict("users", accountsFile, usersDir, aclsDir)
	}
	if slices.ContainsFunc(metadataDirs, c.isDatabase) && c.exists("rocketd.mark") && c.exists(topicsFile) {
		dirs := slices.Concat(metadataDirs, []string{layout.GuardDir, queueDir})
		conflict("topics, with their groups and offsets", topicsFile, slices.DeleteFunc(dirs, func(dir string) bool { return !c.isDatabase(dir) })...)
	}
	return err
}
