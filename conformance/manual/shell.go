// SPDX-License-Identifier: Apache-2.0

// shell.go: runs the commands of a page as a reader would type them.

package manual

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// Shell is a working directory and additions to the environment.
type Shell struct {
	T   *testing.T
	Dir string
	Env []string
	// Prioritized runs the scripts of Run and RunUntil as target.Prioritized does.
	Prioritized bool
}

// command returns a script that runs in its own process group, which is killed when ctx ends.
func (sh Shell) command(ctx context.Context, script string) *exec.Cmd {
	line := []string{"sh", "-ec", script}
	if sh.Prioritized {
		line = target.Prioritized(line...)
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Dir, cmd.Env = sh.Dir, append(os.Environ(), sh.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// Run runs a script that must succeed, and returns its output.
func (sh Shell) Run(script string) string {
	sh.T.Helper()
	ctx, cancel := context.WithTimeout(sh.T.Context(), target.WaitTimeout)
	defer cancel()
	out, err := sh.command(ctx, script).CombinedOutput()
	require.NoError(sh.T, err, "%s\n%s", script, out)
	return string(out)
}

// RunUntil runs a script that a reader ends with Ctrl-C, until it has printed all lines of expected.
func (sh Shell) RunUntil(script, expected string) {
	sh.T.Helper()
	file, err := os.Create(filepath.Join(sh.T.TempDir(), "output"))
	require.NoError(sh.T, err)
	ctx, cancel := context.WithTimeout(sh.T.Context(), target.WaitTimeout)
	cmd := sh.command(ctx, script)
	cmd.Stdout, cmd.Stderr = file, file
	exited := make(chan struct{})
	var exitErr error
	go func() {
		defer close(exited)
		exitErr = cmd.Run()
	}()
	defer func() {
		cancel()
		<-exited
		require.NoError(sh.T, file.Close())
	}()
	for {
		out, err := os.ReadFile(file.Name())
		require.NoError(sh.T, err)
		lines := missing(expected, string(out))
		if len(lines) == 0 {
			return
		}
		select {
		case <-exited:
			require.Failf(sh.T, "the script ended before it printed "+lines[0], "%s: %v\n%s", script, exitErr, out)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Start runs a one-line command that starts a server, with or without a final "&", and waits for its boot line.
func (sh Shell) Start(line string) *target.Process {
	sh.T.Helper()
	cmd := exec.Command("sh", "-c", "exec "+strings.TrimSuffix(strings.TrimSpace(line), "&"))
	cmd.Dir, cmd.Env = sh.Dir, append(os.Environ(), sh.Env...)
	p, err := target.Spawn(cmd, filepath.Join(sh.T.TempDir(), "server"))
	require.NoError(sh.T, err)
	sh.T.Cleanup(func() {
		if p.Running() {
			_ = p.Kill() // the error is the exit status
		}
	})
	return p
}
