// SPDX-License-Identifier: Apache-2.0

// paths.go: reads quotes and ~ in a path as a shell does. Java takes both literally, which puts the files below the
// working directory. Deviation: LEDGER path-syntax.

package conf

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"rocketd/compat"
	"rocketd/internal/base/settings"
)

// pathKey matches the keys whose value is a path, or several with commas between them.
var pathKey = regexp.MustCompile(`Path|File$|^(rocketmqHome|archiveUrl|tls\.config\.file)$`)

var (
	// startsWithVariable matches paths such as $HOME/store, $(DATA)/store and %USERPROFILE%/store.
	startsWithVariable = regexp.MustCompile(`(^|,\s*)(\$\(?\w|%\w+%)`)
	// driveWithoutSeparator matches what a properties file makes of D:\store.
	driveWithoutSeparator = regexp.MustCompile(`^[A-Za-z]:[^/\\]`)
)

func isQuoted(value string) bool {
	value = strings.TrimSpace(value)
	return strings.TrimLeft(value, quotes) != value
}

// hasShellSyntax reports whether a path in value starts with a quote or ~.
func hasShellSyntax(value string) bool {
	for path := range strings.SplitSeq(value, ",") {
		if isQuoted(path) || strings.HasPrefix(strings.TrimSpace(path), "~") {
			return true
		}
	}
	return false
}

// readPaths returns the value to use for paths with shell syntax. If one exists under its literal name, an earlier start
// has stored data there, and the value stays as it is.
func readPaths(key, value string) (string, warning) {
	shown := settings.Show(key, value)
	for path := range strings.SplitSeq(value, ",") {
		if path = compat.Trim(path); hasShellSyntax(path) && (mayExist(path) || mayExist(path+".bak")) {
			dir, _ := os.Getwd() // only for the warning
			return value, warning{problem: shown + ": quotes and ~ are part of the path, because " + settings.Hide(key, filepath.Join(dir, path)) +
				" exists; stop the server, move it to the intended place, and write that path without them"}
		}
	}
	if isQuoted(value) && strings.TrimRight(value, quotes) == value {
		value = textTrailer.ReplaceAllString(value, "")
	}
	paths := strings.Split(value, ",")
	for i, path := range paths {
		paths[i] = expandHome(strings.TrimSpace(strings.Trim(strings.TrimSpace(path), quotes)))
	}
	meant := strings.Join(paths, ",")
	if hasShellSyntax(meant) {
		return meant, warning{problem: shown + ": this ~ cannot be expanded, so the path starts at the working directory; write an absolute path"}
	}
	return meant, warning{shown, ": taken as " + settings.Hide(key, meant)}
}

// samplePath matches the directories of the samples that run several servers on one machine.
var samplePath = regexp.MustCompile(`^~/rmqstore/(?:dledger|quick-start)/\w+$`)

// formerSampleRoot is where these samples have stored their data in Apache RocketMQ, and in rocketd before 0.4.0.
var formerSampleRoot = "/tmp/rmqstore"

// readSamplePath returns the directory for a value that matches samplePath. Existing data stays in use.
func readSamplePath(key, value string) (string, warning) {
	meant, former := expandHome(value), filepath.Join(formerSampleRoot, filepath.Base(value))
	if _, err := os.Stat(former); err == nil && !mayExist(meant) {
		return former, warning{problem: settings.Show(key, value) + ": the existing " + former + " is used instead, which a reboot may delete; " +
			"stop the server and move it to " + meant}
	}
	if meant == value { // there is no home directory
		return readPaths(key, value)
	}
	return meant, warning{}
}

// mayExist reports whether a file exists, or is in an existing directory that cannot be searched.
func mayExist(path string) bool {
	_, err := os.Lstat(path)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrPermission) && parent != "." && parent != path {
		return mayExist(parent)
	}
	return err == nil
}

func expandHome(path string) string {
	home, err := os.UserHomeDir()
	rest, found := strings.CutPrefix(path, "~")
	if err != nil || !found || (rest != "" && !os.IsPathSeparator(rest[0])) {
		return path
	}
	return filepath.Join(home, rest)
}
