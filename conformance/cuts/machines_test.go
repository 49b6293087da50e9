// SPDX-License-Identifier: Apache-2.0

// Package cuts injects network partitions, process failures, disk faults and power losses into a cluster of Brokers and
// two NameServers. A seed determines the faults. Each server runs in its own network namespace (a "machine"); the tests
// run in another one, as clients.
package cuts

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

const (
	master = "master"
	slave  = "slave"
	first  = "names-1"
	second = "names-2"
)

func TestMain(m *testing.M) { os.Exit(target.Alone(m, build)) }

// build runs the launchers once so that they compile the servers now: inside the namespaces there is no outside
// network.
func build() error {
	in, err := target.Checkout(os.TempDir())
	if err != nil {
		return err
	}
	for _, command := range []string{"mqbroker -p", "mqadmin"} {
		script, args, _ := strings.Cut(command, " ")
		if out, err := in.Command(script, strings.Fields(args)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
	}
	if _, err := exec.LookPath("mvn"); err != nil {
		return nil //nolint:nilerr // the test that needs it says so
	}
	if kinds, err := target.Chosen(); err != nil || !slices.Contains(kinds, target.Java) {
		return err
	}
	_, err = target.JavaLib()
	return err
}

// testbed is a set of machines on a simulated LAN.
type testbed struct {
	*target.Lan
	t        *testing.T
	machines map[string]*machine
	mode     mode // zero without automatic failover

	properties  [senders]string // message properties, by sender
	sendTimeout time.Duration   // longer than the Brokers' slaveTimeout

	awaitRecovery func() // runs after each fault of testFaults; may be nil
}

// machine is a network namespace that runs one server.
type machine struct {
	w       *testbed
	name    string
	dir     string
	script  string
	keys    string          // contents of the configuration file, for a NameServer or a controller
	java    bool            // run the Java server instead of rocketd
	disk    *disk           // nil: the store is in the test's temporary directory
	process *target.Process // nil while the server is not running
}

// newMachines starts the NameServers. The Brokers' machines have no server yet.
func newMachines(t *testing.T, brokers ...string) *testbed {
	names := append([]string{first, second}, brokers...)
	w := &testbed{Lan: target.NewLan(t, names...), t: t, machines: map[string]*machine{}, sendTimeout: time.Second}
	for _, name := range names {
		m := &machine{w: w, name: name, dir: filepath.Join(t.TempDir(), name), script: "mqnamesrv"}
		w.machines[name] = m
		if slices.Contains(brokers, name) {
			m.script = "mqbroker"
		}
		t.Cleanup(m.kill)
	}
	t.Cleanup(w.keepLogs)
	w.machines[first].start()
	w.machines[second].start()
	return w
}

// newPair starts the NameServers, a master and its slave. Both Brokers get the configuration keys.
func newPair(t *testing.T, keys map[string]string) *testbed {
	w := newMachines(t, master, slave)
	w.configure(master, keys)
	w.machines[master].start()
	w.startSlave(slave, keys)
	w.awaitReplicated(master)
	return w
}

func (w *testbed) startSlave(name string, keys map[string]string) {
	w.t.Helper()
	keys = maps.Clone(keys)
	keys["brokerId"], keys["brokerRole"] = "1", "SLAVE"
	w.configure(name, keys)
	w.machines[name].start()
}

// configure writes a Broker's configuration.
func (w *testbed) configure(name string, keys map[string]string) {
	m := w.machines[name]
	all := map[string]string{
		"brokerName": "broker-a", "brokerId": "0", "brokerIP1": w.Addr(name), "brokerIP2": w.Addr(name), "diskMaxUsedSpaceRatio": "95",
		"namesrvAddr": w.Addr(first) + ":9876;" + w.Addr(second) + ":9876", "mappedFileSizeCommitLog": "1048576",
		"storePathRootDir": filepath.Join(m.dir, "store"), "storePathCommitLog": filepath.Join(m.dir, "store", "commitlog"),
		"haSendHeartbeatInterval": "300", "haHousekeepingInterval": "1500", "slaveReadEnable": "true",
		"cleanFileForciblyEnable": "false", // a full disk must not delete old segments, because the tests compare whole logs
	}
	if m.java {
		maps.Copy(all, target.QuietJavaBroker)
	}
	maps.Copy(all, keys)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(all)) {
		text.WriteString(key + "=" + all[key] + "\n")
	}
	require.NoError(w.t, os.MkdirAll(m.dir, 0o755))
	require.NoError(w.t, os.WriteFile(filepath.Join(m.dir, "broker.conf"), []byte(text.String()), 0o644))
}

func (m *machine) start() {
	m.w.t.Helper()
	require.NoError(m.w.t, os.MkdirAll(m.dir, 0o755))
	cmd := m.command()
	if m.disk != nil {
		cmd = m.disk.mounted(filepath.Join(m.dir, "store"), cmd)
	}
	process, err := target.Spawn(m.w.At(m.name, cmd), filepath.Join(m.dir, "out"))
	require.NoError(m.w.t, err)
	m.process = process
}

func (m *machine) command() *exec.Cmd {
	file := filepath.Join(m.dir, "broker.conf")
	if m.keys != "" {
		require.NoError(m.w.t, os.WriteFile(file, []byte(m.keys), 0o644))
	}
	if m.java {
		lib, err := target.JavaLib()
		require.NoError(m.w.t, err)
		main := "org.apache.rocketmq.broker.BrokerStartup"
		if m.script == "mqcontroller" {
			main = "org.apache.rocketmq.controller.ControllerStartup"
		}
		return target.JavaCommand(m.dir, lib, target.FastJavaServer("512m"), main, "-c", file)
	}
	in, err := target.Checkout(m.dir)
	require.NoError(m.w.t, err)
	if m.script == "mqnamesrv" && m.keys == "" {
		return in.Command(m.script)
	}
	return in.Command(m.script, "-c", file)
}

// stop shuts the server down gracefully.
func (m *machine) stop() {
	m.w.t.Helper()
	require.NoError(m.w.t, m.process.Stop())
	m.process = nil
}

// kill sends SIGKILL to the server. Unlike after a power loss, the page cache survives.
func (m *machine) kill() {
	if m.process != nil {
		_ = m.process.Kill() // the process may have exited already
		m.process = nil
	}
}

func (m *machine) signal(s syscall.Signal) {
	require.NoError(m.w.t, syscall.Kill(m.process.PID(), s))
}

// cluster returns a handle for sending requests to the named Broker.
func (w *testbed) cluster(name string) *target.Cluster {
	return &target.Cluster{Names: &target.Server{Addr: w.Addr(first) + ":9876"}, Broker: &target.Server{Addr: w.Addr(name) + ":10911"}}
}

func (w *testbed) status(name string) (status protocol.HAStatus, err error) {
	resp, err := w.cluster(name).Request(protocol.NewRequest[protocol.Empty](protocol.GetBrokerHAStatus, nil))
	if err != nil {
		return status, err
	}
	return status, fastjson.Unmarshal(resp.Body, &status)
}

// awaitReplicated waits until the master's slave has caught up.
func (w *testbed) awaitReplicated(master string) {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool {
		s, err := w.status(master)
		return err == nil && slices.ContainsFunc(s.HAConnectionInfo, func(c protocol.HAConnection) bool { return c.Diff == 0 })
	}, "the slave has caught up")
}

// store returns the path under which the test process can access the machine's store directory.
func (m *machine) store() string {
	dir := filepath.Join(m.dir, "store")
	if m.disk != nil {
		return fmt.Sprintf("/proc/%d/root%s", m.process.PID(), dir)
	}
	return dir
}

// logFiles returns the files of the Broker's commit log, sorted by name, which is the start offset.
func (m *machine) logFiles() []string {
	m.w.t.Helper()
	files, err := filepath.Glob(filepath.Join(m.store(), "commitlog", "*"))
	require.NoError(m.w.t, err)
	if len(files) == 0 {
		files, err = filepath.Glob(filepath.Join(m.store(), "dledger-*", "data", "*"))
		require.NoError(m.w.t, err)
	}
	return files
}

// logEnd returns the offset after the last byte of the Broker's commit log that is not zero. It reads only the last files.
func (m *machine) logEnd() int64 {
	m.w.t.Helper()
	for _, file := range slices.Backward(m.logFiles()) {
		text, err := os.ReadFile(file)
		require.NoError(m.w.t, err)
		if written := len(bytes.TrimRight(text, "\x00")); written > 0 {
			start, err := strconv.ParseInt(filepath.Base(file), 10, 64)
			require.NoError(m.w.t, err)
			return start + int64(written)
		}
	}
	return 0
}

// log returns the contents of the Broker's commit log, including unflushed data, without trailing zeros.
func (m *machine) log() []byte {
	m.w.t.Helper()
	var all []byte
	for _, file := range m.logFiles() {
		text, err := os.ReadFile(file)
		require.NoError(m.w.t, err)
		all = append(all, text...)
	}
	return bytes.TrimRight(all, "\x00")
}

// logLines returns the lines of the Broker's server log that contain text.
func (m *machine) logLines(text string) (lines []string) {
	all, err := os.ReadFile(filepath.Join(m.dir, "logs", "rocketmqlogs", "broker.log"))
	require.NoError(m.w.t, err)
	for line := range strings.Lines(string(all)) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

// keepLogs prints the tail of each server log if the test failed. With -artifacts, the complete logs are saved too.
func (w *testbed) keepLogs() {
	if !w.t.Failed() {
		return
	}
	const shown = 40
	for name, m := range w.machines {
		logs, _ := filepath.Glob(filepath.Join(m.dir, "logs", "rocketmqlogs", "*.log")) // the pattern is well formed
		for _, log := range logs {
			text, err := os.ReadFile(log)
			if err == nil {
				err = os.WriteFile(filepath.Join(w.t.ArtifactDir(), name+"-"+filepath.Base(log)), text, 0o644)
			}
			lines := slices.Collect(strings.Lines(string(text)))
			w.t.Logf("the end of %s of %s (%v):\n%s", filepath.Base(log), name, err, strings.Join(lines[max(0, len(lines)-shown):], ""))
		}
	}
}
