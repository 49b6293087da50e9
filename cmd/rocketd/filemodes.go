// SPDX-License-Identifier: Apache-2.0

// filemodes.go: keeps data and passwords from the other users of the host. Deviation: LEDGER file-modes.

package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"rocketd/broker"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/textfile"
	"rocketd/tools/resources"
)

// The permission bits of users who are neither a file's owner nor in its group.
const (
	othersRead   = 0o004
	othersSearch = 0o001
)

// protectNewData denies other users access to the files that this process creates from now on, unless its existing data is
// world-readable: a backup job may rely on that. The first of the markers that exists tells.
func protectNewData(markers ...string) {
	for _, name := range markers {
		if info, err := os.Stat(name); err == nil {
			if info.Mode()&othersRead != 0 {
				return
			}
			break
		}
	}
	denyOthers()
}

// protectNewStore is protectNewData for a Broker's store. It leaves the root's mode alone, which may be that of a mounted
// volume. Only servers create the markers, whereas operators often create directories and metadata files in advance.
func protectNewStore(root string) {
	protectNewData(filepath.Join(root, "lock"), filepath.Join(root, "checkpoint"))
}

// protectNewNameServer is protectNewData for the files beside a NameServer's kvConfigPath.
func protectNewNameServer(kvConfigPath string) {
	protectNewData(kvConfigPath, strings.TrimSuffix(kvConfigPath, ".json")+".members.json")
}

// isWorldReadable reports whether name is a regular file that every user can reach and read.
func isWorldReadable(name string) bool {
	name = resolve(name)
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || info.Mode()&othersRead == 0 || runtime.GOOS == "windows" {
		return false
	}
	for ; name != filepath.Dir(name); name = filepath.Dir(name) {
		if info, err := os.Stat(filepath.Dir(name)); err != nil || info.Mode()&othersSearch == 0 {
			return false
		}
	}
	return true
}

var (
	commentLine = regexp.MustCompile(`(?m)^\s*(#|!|//).*`)
	// keyWithValue matches a key that has a value in a properties, JSON or YAML file.
	keyWithValue = regexp.MustCompile(`([\w.]+)"?[ \t]*[=:][ \t]*["']?[^\s"',]`)
)

// brokerFiles returns the files that a Broker reads besides file, its own, and that may contain secrets.
func brokerFiles(cfg *broker.Config, file string) []string {
	files := []string{cfg.TLSConfigFile}
	if cfg.ResourcesFile != "" {
		files = append(files, resources.Resolve(cfg.ResourcesFile, file))
	}
	if cfg.ACLEnable || cfg.MigrateAuthFromV1Enabled {
		more, _ := filepath.Glob(filepath.Join(cfg.RocketmqHome, "conf", "acl", "*.y*ml")) // fails only for a malformed pattern
		files = append(append(files, filepath.Join(cfg.RocketmqHome, cmp.Or(cfg.ACLPlainFile, "conf/plain_acl.yml"))), more...)
	}
	return files
}

// exposedSecrets returns a warning for each of the configuration files that is world-readable and contains a secret.
func exposedSecrets(files ...string) (warnings []string) {
	for _, file := range files {
		if !isWorldReadable(file) {
			continue
		}
		text, _ := textfile.Read(file) // the file's loader reports the error
		for _, match := range keyWithValue.FindAllSubmatch(commentLine.ReplaceAll(text, nil), -1) {
			if key := string(match[1]); settings.Secret(key) && !strings.HasSuffix(key, "File") {
				warnings = append(warnings, file+" contains a password, and every user of this host can read it: run chmod o= on it")
				break
			}
		}
	}
	return warnings
}
