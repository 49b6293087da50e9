// SPDX-License-Identifier: Apache-2.0

// fsync_linux.go: times fsyncs in a file without a name, which changes no directory and does not outlive the process.

package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sys/unix"
)

const (
	probeBytes   = 1024 // about one message
	maxProbes    = 64
	maxProbeTime = 300 * time.Millisecond // for each directory
)

// MeasureFsync returns the median time to write and fsync one message on the slowest disk of the given directories.
func MeasureFsync(clock clockwork.Clock, dirs []string) (slowest time.Duration, err error) {
	if len(dirs) == 0 {
		return 0, errors.New("the commit log has no directory")
	}
	for _, dir := range dirs {
		median, err := measureIn(clock, nearestExisting(dir))
		if err != nil {
			return 0, err
		}
		slowest = max(slowest, median)
	}
	return slowest, nil
}

// nearestExisting returns dir, or the parent in which the Broker would create it.
func nearestExisting(dir string) string {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		return nearestExisting(filepath.Dir(dir))
	}
	return dir
}

func measureIn(clock clockwork.Clock, dir string) (time.Duration, error) {
	var disk unix.Statfs_t
	if unix.Statfs(dir, &disk) == nil && uint32(disk.Type) == unix.BTRFS_SUPER_MAGIC {
		return 0, errors.New("btrfs skips the fsync of a temporary file")
	}
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return 0, fmt.Errorf("no temporary file: %w", err)
	}
	defer func() { _ = f.Close() }() // closing discards the file
	write := func(size, offset int) error {
		if _, err := f.WriteAt(make([]byte, size), int64(offset)); err != nil {
			return err
		}
		return os.NewSyscallError("fdatasync", unix.Fdatasync(int(f.Fd())))
	}
	if err := write(maxProbes*probeBytes, 0); err != nil { // the commit log also writes into blocks that it has filled before
		return 0, err
	}
	var times []time.Duration
	for deadline := clock.Now().Add(maxProbeTime); len(times) == 0 || (len(times) < maxProbes && clock.Now().Before(deadline)); {
		began := clock.Now()
		if err := write(probeBytes, len(times)*probeBytes); err != nil {
			return 0, err
		}
		times = append(times, max(clock.Since(began), time.Microsecond))
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}
