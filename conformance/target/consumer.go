// SPDX-License-Identifier: Apache-2.0

// Runs the Consumer example of the RocketMQ quickstart and parses its output.

package target

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"
)

var received = regexp.MustCompile(`Receive New Messages: \[MessageExt \[.* msgId=([0-9A-Fa-f]+)`)

// Consume runs a Consumer until it has printed count message IDs that are not in seen, adds them to seen, and stops the
// Consumer with SIGINT.
func Consume(cmd *exec.Cmd, seen map[string]bool, count int) error {
	stderr := new(strings.Builder)
	if cmd.Stderr == nil {
		cmd.Stderr = stderr
	}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	timer := time.AfterFunc(WaitTimeout, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	want := len(seen) + count
	lines := bufio.NewReader(pipe)
	for len(seen) < want {
		line, err := lines.ReadString('\n')
		if m := received.FindStringSubmatch(line); m != nil {
			seen[m[1]] = true
		}
		if err != nil {
			break
		}
	}
	_ = cmd.Process.Signal(syscall.SIGINT)
	_, _ = io.Copy(io.Discard, lines)
	_ = cmd.Wait() // the exit status usually just reports the signal
	if len(seen) < want {
		return fmt.Errorf("the Consumer printed %d of %d messages and ended with: %v %.4000s", count-(want-len(seen)), count, cmd.ProcessState, stderr)
	}
	return nil
}
