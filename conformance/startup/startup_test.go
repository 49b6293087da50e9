// SPDX-License-Identifier: Apache-2.0

// Package startup tests startup failures, configuration handling and full disks. A server that cannot start must exit
// with status 1 and print one sentence that names the cause.
package startup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

const timeout = time.Minute

func TestMain(m *testing.M) { os.Exit(target.Alone(m, fetch)) }

// fetch downloads the Go modules that the launchers need, before the tests lose network access.
func fetch() error {
	if out, err := exec.Command("go", "list", "-deps", "rocketd/cmd/rocketd").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// operator runs the launcher scripts with a temporary home directory.
type operator struct {
	target.Installation
	t *testing.T
}

func newOperator(t *testing.T) *operator {
	target.RequireAlone(t)
	in, err := target.Checkout(t.TempDir())
	require.NoError(t, err)
	return &operator{in, t}
}

// path returns the path of a file in the home directory.
func (o *operator) path(name string) string { return filepath.Join(o.Home, name) }

func (o *operator) write(name string, lines ...string) string {
	require.NoError(o.t, os.WriteFile(o.path(name), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	return o.path(name)
}

func (o *operator) folder(name string) string {
	require.NoError(o.t, os.MkdirAll(o.path(name), 0o755))
	return o.path(name)
}

// start runs a server that is expected to start.
func (o *operator) start(script string, args ...string) *target.Process {
	o.t.Helper()
	p, err := target.Spawn(o.Command(script, args...), o.path(script+".out"))
	require.NoError(o.t, err)
	o.t.Cleanup(func() {
		if p.Running() {
			require.NoError(o.t, p.Stop())
		}
	})
	return p
}

// requireStartFails runs a server that must fail to start. It must print only want, and write it to its server log.
func (o *operator) requireStartFails(want, script string, args ...string) {
	o.t.Helper()
	cmd := o.Command(script, args...)
	timer := time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	out, err := cmd.CombinedOutput()
	require.IsType(o.t, &exec.ExitError{}, err, "%s started: %s", script, out)
	var lines []string
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, "load config properties file OK, ") {
			lines = append(lines, line)
		}
	}
	require.Equal(o.t, want+"\n", strings.Join(lines, ""))
	require.Equal(o.t, 1, cmd.ProcessState.ExitCode())
	name := "broker.log"
	if script == "mqnamesrv" {
		name = "namesrv.log"
	}
	log, err := os.ReadFile(o.path("logs/rocketmqlogs/" + name))
	require.NoError(o.t, err)
	require.Contains(o.t, string(log), "ERROR main - ended by a failure error="+strconv.Quote(want)+"\n")
}

func TestPortInUse(t *testing.T) {
	o := newOperator(t)
	o.start("mqnamesrv")
	o.requireStartFails("namesrv: the address 0.0.0.0:9876 is already in use: is another name server running?", "mqnamesrv")
	o.requireStartFails("namesrv: the address 0.0.0.0:9876 is already in use: is another name server running?", "standalone")

	o.start("mqbroker", "-n", "localhost:9876")
	second := o.write("second.conf", "storePathRootDir="+o.path("second"))
	o.requireStartFails("broker: listenPort: the address 0.0.0.0:10911 is already in use: is another broker running?", "mqbroker", "-c", second)
	third := o.write("third.conf", "listenPort=10913", "storePathRootDir="+o.path("third"))
	o.requireStartFails("broker: listenPort-2 (the VIP channel): the address 0.0.0.0:10911 is already in use: is another broker running?", "mqbroker", "-c", third)
	fourth := o.write("fourth.conf", "listenPort=12911", "brokerIP1=127.0.0.1", "metricsExporterType=PROM", "storePathRootDir="+o.path("fourth"))
	o.requireStartFails("metricsPromExporterPort=5557: the address 127.0.0.1:5557 is already in use", "mqbroker", "-c", fourth)
}

func TestStoreOfAnotherProcess(t *testing.T) {
	o := newOperator(t)
	o.start("mqbroker")
	second := o.write("second.conf", "listenPort=12911")
	store := o.path("store")
	o.requireStartFails(fmt.Sprintf("broker: the store directory %s is in use: %[1]s/lock: locked by another process", store), "mqbroker", "-c", second)
}

func TestUnwritableStore(t *testing.T) {
	o := newOperator(t)
	readOnly := o.folder("readonly")
	target.MountReadOnly(t, readOnly)
	file := o.write("file")
	for store, want := range map[string]string{
		readOnly:                       "broker: open " + readOnly + "/lock: read-only file system: the server must write there, so mount it writeable",
		filepath.Join(readOnly, "new"): "broker: mkdir " + readOnly + "/new: read-only file system: the server must write there, so mount it writeable",
		file:                           "broker: mkdir " + file + ": not a directory",
		filepath.Join(file, "store"):   "broker: stat " + file + "/store: not a directory",
		"/proc/a-store-that-cannot-be": "broker: mkdir /proc/a-store-that-cannot-be: no such file or directory",
	} {
		o.requireStartFails(want, "mqbroker", "-c", o.write("broker.conf", "storePathRootDir="+store))
	}
}

// Data or configuration that only Java supports stops the start with one sentence that names the directory or key and
// the remedy.
func TestJavaOnlyFeaturesStopTheStart(t *testing.T) {
	o := newOperator(t)
	batches := o.folder("store/batchconsumequeue")
	require.NoError(t, os.WriteFile(filepath.Join(batches, "00000000000000000000"), []byte("entries"), 0o644))
	o.requireStartFails("broker: "+batches+" holds queues of topics with queue.type=BatchCQ, which rocketd cannot read: "+
		"let consumers finish with those topics and delete them with Java", "mqbroker")
	require.NoError(t, os.RemoveAll(batches))
	for key, want := range map[string]string{
		"storeType=other": "storeType=other is not supported: set storeType=default or storeType=defaultRocksDB, whichever the store was written with",
		"enableDLegerCommitLog=true": "enableDLegerCommitLog=true: dLegerPeers must list the members of the group, " +
			"as in n0-host0:40911;n1-host1:40911;n2-host2:40911",
		"brokerRole=SLAVE":          "brokerId=0, brokerRole=SLAVE: Slave's brokerId must be > 0",
		"enableControllerMode=true": "enableControllerMode=true needs controllerAddr: the controllers, as host:port;host:port",
		"aclEnable=true\nenableSlaveActingMaster=true": "aclEnable=true: failover needs the same " +
			"innerClientAuthenticationCredentials on all replicas",
		"authorizationEnabled=true":                               "authorizationEnabled=true needs authenticationEnabled=true: otherwise any client could claim to be the administrator",
		"authenticationEnabled=true\ninitAuthenticationUser=root": `initAuthenticationUser: {"username":"NAME","password":"PASSWORD"} is needed`,
	} {
		o.requireStartFails(want, "mqbroker", "-c", o.write("broker.conf", key))
	}
}

func TestUnreadableConfiguration(t *testing.T) {
	o := newOperator(t)
	at := o.path("broker.conf")
	for _, c := range []struct {
		lines []string
		want  string
	}{
		{[]string{"# a comment", "listenPort = eighty"}, at + ":2: listenPort=eighty: not a whole number"},
		{[]string{"flushIntervalCommitLog=99999999999999999999"}, at + ":1: flushIntervalCommitLog=99999999999999999999: too large for 64 bits"},
		{[]string{"flushDiskType=SOMETIMES"}, at + `:1: flushDiskType=SOMETIMES: "SOMETIMES" is neither ASYNC_FLUSH nor SYNC_FLUSH`},
		{[]string{"listenPort=99999"}, "listenPort=99999: a port from 3 to 65535 is needed (listenPort-2 is served too)"},
	} {
		o.requireStartFails(c.want, "mqbroker", "-c", o.write("broker.conf", c.lines...))
		o.requireStartFails(c.want, "standalone", "-c", at)
	}
	o.requireStartFails(o.write("namesrv.conf", "listenPort=eighty")+":1: listenPort=eighty: not a whole number", "mqnamesrv", "-c", o.path("namesrv.conf"))
	o.requireStartFails("open "+o.path("none.conf")+": no such file or directory", "mqbroker", "-c", o.path("none.conf"))
	o.requireStartFails("read "+o.Home+": is a directory: container engines create one where the file to be mounted does not exist; "+
		"remove it, create the file, and recreate the container", "mqbroker", "-c", o.Home)
}

func TestBadNameServerAddress(t *testing.T) {
	o := newOperator(t)
	for _, list := range []string{"localhost", "localhost:", ":9876", "localhost:none", "localhost:9876;other", "localhost:70000", "localhost:9876;;localhost:9877"} {
		want := fmt.Sprintf("The Name Server Address[%s] illegal, please set it as follows, \"127.0.0.1:9876;192.168.0.1:9876\"", list)
		for _, script := range []string{"mqbroker", "standalone"} {
			o.requireStartFails(want, script, "-n", list)
		}
	}
}

// An unknown key is only a warning, because real configuration files contain keys of other versions.
func TestUnknownKey(t *testing.T) {
	o := newOperator(t)
	file := o.write("broker.conf", "brokerName=a", "flushDiskTyp=SYNC_FLUSH", "useEpollNativeSelector=true")
	p := o.start("mqbroker", "-c", file)
	out, err := p.Output()
	require.NoError(t, err)
	warning := "warning: " + file + ":2: unknown key flushDiskTyp, did you mean flushDiskType?"
	require.Equal(t, 1, strings.Count(out, "warning"), out)
	require.Contains(t, strings.Split(out, "\n"), warning)
	log, err := os.ReadFile(o.path("logs/rocketmqlogs/broker.log"))
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(log), strings.TrimPrefix(warning, "warning: ")))
}

// A NameServer whose embedded controller cannot start prints no boot line.
func TestEmbeddedControllerFails(t *testing.T) {
	o := newOperator(t)
	o.start("mqnamesrv")
	file := o.write("embedded.conf", "listenPort=9886", "kvConfigPath="+o.path("kv.json"), "enableControllerInNamesrv=true", "controllerDLegerGroup=g",
		"controllerDLegerPeers=n0-127.0.0.1:9876", "controllerDLegerSelfId=n0", "controllerStorePath="+o.path("controller"))
	out, err := o.Command("mqnamesrv", "-c", file).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "the controller cannot listen on port 9876")
	require.NotContains(t, string(out), "boot success")
}
