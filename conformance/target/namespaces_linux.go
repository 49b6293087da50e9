// SPDX-License-Identifier: Apache-2.0

// Network and mount namespaces for tests that need RocketMQ's default ports or their own mounts.

package target

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const aloneVariable = "ROCKETD_TEST_ALONE"

// Alone runs the tests of m in new network and mount namespaces, where RocketMQ's default ports are free and a test may
// mount file systems. The only network device is loopback, so prepare must download what the tests need beforehand. If
// namespaces are not available, the tests run without them, and RequireAlone skips the tests that need them.
func Alone(m *testing.M, prepare func() error) int {
	if os.Getenv(aloneVariable) != "" {
		if err := setUpNamespaces(); err != nil {
			fmt.Fprintln(os.Stderr, "failed to set up the namespaces:", err)
			return 1
		}
		return m.Run()
	}
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), aloneVariable+"=yes")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(os.Stderr, "cannot create namespaces, running the tests without them:", err)
		return m.Run()
	}
	err := cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(1, exit.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// setUpNamespaces makes mounts private to the mount namespace and brings the loopback device up.
func setUpNamespaces() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("private mounts: %w", err)
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket) //nolint:errcheck // an error has no effect here
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}

func isAlone() bool { return os.Getenv(aloneVariable) != "" }

// RequireAlone skips the test unless it runs in the namespaces that Alone creates.
func RequireAlone(t testing.TB) {
	t.Helper()
	if !isAlone() {
		t.Skip("skipped: this system does not allow tests to create namespaces")
	}
}

// Mount mounts a tmpfs of size bytes on dir until the test ends.
func Mount(t testing.TB, dir string, size int) {
	t.Helper()
	RequireAlone(t)
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// MountReadOnly mounts an empty file system on dir that is read-only, even for root.
func MountReadOnly(t testing.TB, dir string) {
	t.Helper()
	Mount(t, dir, 1<<16)
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
}

// MountFile bind-mounts the file from at the path to, as a container runtime does for a single-file volume.
func MountFile(t testing.TB, from, to string) {
	t.Helper()
	RequireAlone(t)
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(to, unix.MNT_DETACH) })
}
