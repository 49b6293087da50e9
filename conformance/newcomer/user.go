// SPDX-License-Identifier: Apache-2.0

// Package newcomer runs the steps of the Apache RocketMQ quickstart as a new user does: with an empty home directory,
// the default ports, and the launcher scripts of a git clone or an unpacked release package.
package newcomer

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

const (
	Producer    = "org.apache.rocketmq.example.quickstart.Producer"
	Consumer    = "org.apache.rocketmq.example.quickstart.Consumer"
	Names       = "localhost:9876"
	WaitTimeout = target.WaitTimeout
)

// User runs the commands of an installation in a fresh home directory.
type User struct {
	target.Installation
	t *testing.T
}

// New returns a user of the installation in the directory root. env is added to the environment of the user's commands.
func New(t *testing.T, root string, env ...string) *User {
	t.Helper()
	target.RequireAlone(t)
	home := filepath.Join(t.TempDir(), "a home")
	require.NoError(t, os.MkdirAll(home, 0o755))
	return &User{target.Installation{Root: root, Home: home, Env: append(env, "NAMESRV_ADDR="+Names)}, t}
}

// Write writes a file in the user's home and returns its path.
func (u *User) Write(name, text string) string {
	path := filepath.Join(u.Home, name)
	require.NoError(u.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(u.t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// Start runs a server script under nohup and waits for its "boot success" line.
func (u *User) Start(script string, args ...string) *target.Process {
	u.t.Helper()
	p, err := u.spawn(script, args...)
	require.NoError(u.t, err)
	return p
}

// spawn is Start for use in goroutines: it returns an error instead of failing the test.
func (u *User) spawn(script string, args ...string) (*target.Process, error) {
	launcher := u.Command(script, args...)
	cmd := exec.Command("nohup", launcher.Args...)
	cmd.Dir, cmd.Env = launcher.Dir, append(launcher.Env, "NAMESRV_ADDR=") // the quickstart sets it only for the tools
	p, err := target.Spawn(cmd, filepath.Join(u.Home, script+".out"))
	if err == nil {
		u.t.Cleanup(func() {
			if p.Running() {
				_ = p.Kill()
			}
		})
	}
	return p, err
}

// StartBoth starts the NameServer and the Broker at the same time, from outside the installation directory.
func (u *User) StartBoth() (namesrv, broker *target.Process) {
	u.t.Helper()
	var namesErr, brokerErr error
	var both sync.WaitGroup
	both.Go(func() { namesrv, namesErr = u.spawn("mqnamesrv") })
	both.Go(func() { broker, brokerErr = u.spawn("mqbroker", "-n", Names) })
	both.Wait()
	require.NoError(u.t, namesErr)
	require.NoError(u.t, brokerErr)
	return namesrv, broker
}

// Run runs a script to completion and returns its exit code and combined output.
func (u *User) Run(env []string, script string, args ...string) (int, string) {
	u.t.Helper()
	cmd := u.Command(script, args...)
	cmd.Env = append(cmd.Env, env...)
	timer := time.AfterFunc(WaitTimeout, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	out, err := cmd.CombinedOutput()
	if err != nil {
		require.IsType(u.t, &exec.ExitError{}, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// MustRun is Run for scripts that must succeed.
func (u *User) MustRun(env []string, script string, args ...string) string {
	u.t.Helper()
	status, out := u.Run(env, script, args...)
	require.Zero(u.t, status, "%s %v: %s", script, args, out)
	return out
}

// Shutdown stops a server with mqshutdown. The output must be Apache RocketMQ's two lines, followed by the lines in
// extra.
func (u *User) Shutdown(which string, p *target.Process, extra ...string) {
	u.t.Helper()
	out := u.MustRun(nil, "mqshutdown", which)
	want := fmt.Sprintf("The mq%s(%d) is running...\nSend shutdown request to mq%[1]s(%[2]d) OK\n", which, p.PID())
	for _, line := range extra {
		want += line + "\n"
	}
	require.Equal(u.t, want, out)
	require.NoError(u.t, p.Wait())
}

// Produce waits until the Broker has registered, then runs the quickstart Producer, which sends 1,000 messages.
func (u *User) Produce(env ...string) {
	u.t.Helper()
	require.Eventually(u.t, func() bool {
		status, out := u.Run(nil, "mqadmin", "clusterList")
		return status == 0 && strings.Contains(out, "DefaultCluster")
	}, WaitTimeout, 50*time.Millisecond)
	out := u.MustRun(env, "tools.sh", Producer)
	require.Equal(u.t, 1000, len(sendOK.FindAllString(out, -1)), "the other output: %s", sendOK.ReplaceAllString(out, ""))
}

var sendOK = regexp.MustCompile(`SendResult \[sendStatus=SEND_OK, msgId=.*\n`)

// Consume runs the quickstart Consumer until it has printed 1,000 distinct messages, then stops it with SIGINT.
func (u *User) Consume(env ...string) {
	u.t.Helper()
	cmd := u.Command("tools.sh", Consumer)
	cmd.Env = append(cmd.Env, env...)
	require.NoError(u.t, target.Consume(cmd, map[string]bool{}, 1000))
}

var queueEnd = regexp.MustCompile(`(?m)^\S+ +\d+ +0 +(\d+) +20`)

// Stored returns the sum of the max offsets that `mqadmin topicStatus` prints for TopicTest.
func (u *User) Stored() (sum int) {
	u.t.Helper()
	for _, m := range queueEnd.FindAllStringSubmatch(u.MustRun(nil, "mqadmin", "topicStatus", "-t", "TopicTest"), -1) {
		var end int
		_, err := fmt.Sscan(m[1], &end)
		require.NoError(u.t, err)
		sum += end
	}
	return sum
}

// MustLog requires that a file in ~/logs/rocketmqlogs contains line.
func (u *User) MustLog(file, line string) {
	u.t.Helper()
	text, err := os.ReadFile(filepath.Join(u.Home, "logs", "rocketmqlogs", file))
	require.NoError(u.t, err)
	require.Contains(u.t, string(text), line)
}
