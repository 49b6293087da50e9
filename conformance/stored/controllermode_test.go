// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conf"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv/controller"
	"rocketd/protocol"
	"rocketd/remoting"
)

var writeControlled = flag.Bool("write-controller-mode", false, "let Apache RocketMQ write new archives to "+controlledArchives+" before the test")

const controlledArchives = "testdata/java/controller"

// controllerID is the key of the controller in writer.running.
const controllerID = 3

var controllerAddr = host(0) + ":17878"

// controlled is a replica group of two Brokers in controller mode.
var controlled = setup{brokers: 2, extra: map[int]map[string]string{1: controlledKeys(1), 2: controlledKeys(2)}}

func controlledKeys(id int) map[string]string {
	return map[string]string{
		"enableControllerMode": "true", "controllerAddr": controllerAddr, "allAckInSyncStateSet": "true",
		"brokerId": "-1", "brokerRole": "SLAVE", "slaveReadEnable": "false", "maxMessageSize": "16384",
		"haListenPort": strconv.Itoa(17920 + id), // Java binds it on all addresses
	}
}

func controllerConfig(t *testing.T, dir string) (file string) {
	file = filepath.Join(t.TempDir(), "controller.conf")
	text := fmt.Sprintf("controllerDLegerGroup=group1\ncontrollerDLegerPeers=n0-%s\ncontrollerDLegerSelfId=n0\ncontrollerStorePath=%s\nmappedFileSize=65536\nbindAddress=%s\n",
		controllerAddr, filepath.Join(dir, "controller"), host(0))
	require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	return file
}

// hasRoles reports whether the controller names the given master and number of in-sync replicas.
func (p peer) hasRoles(master, inSync int) bool {
	resp, err := p.client.Call(p.t.Context(), controllerAddr, request(protocol.ControllerGetSyncStateData, []byte(`["broker-a"]`)))
	var all protocol.SyncStates
	if err != nil || fastjson.Unmarshal(resp.Body, &all) != nil {
		return false
	}
	state := all.ReplicasInfoTable["broker-a"]
	return state.MasterAddr == serverAddr(master) && len(state.InSyncReplicas) == inSync &&
		peer{p.t, p.client, state.MasterAddr}.trySend("Probe", []byte("probe")) == nil
}

// rocketd's controller and Brokers take over the directories of a Java group in controller mode. Broker 2 was its master.
// The slave's consume queues end at its confirm offset, before the last acknowledged message. The killed master has two
// more messages than the slave, one of them in its timer log.
func TestStoresOfJavaInControllerMode(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"stopped", "killed"} {
		archive := filepath.Join(controlledArchives, end+".tar.gz")
		if *writeControlled {
			writeControlledArchive(t, archive, end == "killed")
		}
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			dir, written := unpack(t, archive)
			w := newTestbed(t, controlled, dir, written.Add(time.Second))
			w.startController()
			requireData := func(id int) {
				p := w.at(id)
				require.Equal(t, numbered(0, 41), p.bodies("Plain"))
				p.requirePatient("Plain")
			}
			w.start(1)
			testkit.Eventually(t, func() bool { return w.at(1).hasRoles(1, 1) }, "the former slave is elected")
			requireData(1)
			due := w.clock.Now().Add(600 * time.Second)
			w.at(1).send("Late", 0, "from rocketd", "TIMER_DELAY_SEC", "600")
			w.start(2)
			testkit.Eventually(t, func() bool { return w.at(1).hasRoles(1, 2) }, "the former master is in sync")
			w.requireReplicated()
			w.nodes[1].stop()
			testkit.Eventually(t, func() bool { return w.at(2).hasRoles(2, 1) }, "the former master is elected")
			requireData(2)
			// A clock jump under a running Broker times out its requests to the controller, which then holds an election.
			w.nodes[2].stop()
			w.clock.Advance(w.clock.Until(due) - 4*time.Second)
			w.start(2)
			testkit.Eventually(t, func() bool { return w.at(2).hasRoles(2, 1) }, "the master is elected again")
			testkit.Eventually(t, func() bool { return w.at(2).end("Late", 0) >= 2 }, "the scheduled messages are delivered")
			require.Equal(t, []string{"from Java", "from rocketd"}, w.at(2).bodies("Late"))
			require.Greater(t, w.at(2).read("Late", 0)[1].StoreTimestampMs, due.Add(-2*time.Second).UnixMilli())
			w.requireIdentities()
		})
	}
}

func (w *testbed) requireIdentities() {
	for id := 1; id <= w.brokers; id++ {
		identity, err := os.ReadFile(filepath.Join(w.store(w.dir, id), "brokerIdentity"))
		require.NoError(w.t, err)
		require.Equal(w.t, fmt.Sprint("DefaultCluster#broker-a#", id), string(identity))
	}
}

func (w *testbed) startController() {
	cfg := controller.DefaultConfig()
	_, err := conf.Load(controllerConfig(w.t, w.dir), &cfg)
	require.NoError(w.t, err)
	log := new(serverLog)
	s, err := controller.New(cfg, controller.Deps{Clock: clockwork.NewRealClock(), Log: zerolog.New(log), Listen: w.network.Listen, Dial: w.network.Dial})
	require.NoError(w.t, err)
	stop := w.run(s.Run, log)
	w.t.Cleanup(func() {
		w.stop()
		if stop(); w.t.Failed() {
			w.t.Logf("the log of the controller:\n%s", log)
		}
	})
}

// startJava runs a server of Apache RocketMQ under an id of the writer.
func (w *writer) startJava(id int, class, config string) {
	lib, err := target.JavaLib()
	require.NoError(w.t, err)
	home := filepath.Join(w.homes, strconv.Itoa(id))
	require.NoError(w.t, os.MkdirAll(home, 0o755))
	cmd := target.JavaCommand(home, lib, target.FastJavaServer("512m"), "org.apache.rocketmq."+class, "-c", config)
	w.running[id], err = target.Spawn(cmd, filepath.Join(home, "out"))
	require.NoError(w.t, err)
}

func (w *writer) await(what string, done func() bool) {
	w.t.Helper()
	require.Eventually(w.t, done, target.WaitTimeout, 200*time.Millisecond, what)
}

func (w *writer) fileOf(id int, name string) []byte {
	content, _ := os.ReadFile(filepath.Join(w.store(w.dir, id), name)) // a missing file is awaited
	return content
}

// writeControlledArchive runs a Java controller and two Java Brokers through one failover, and stops or kills them.
func writeControlledArchive(t *testing.T, archive string, kill bool) {
	in, err := target.Checkout("")
	require.NoError(t, err)
	w := &writer{t: t, brokers: 2, extra: map[int]map[string]string{}, Installation: in, dir: t.TempDir(), homes: t.TempDir(), running: map[int]*target.Process{}}
	defer w.end((*target.Process).Kill)
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	defer client.Close()
	first, master := peer{t, client, serverAddr(1)}, peer{t, client, serverAddr(2)}
	w.start(0)
	w.startJava(controllerID, "controller.ControllerStartup", controllerConfig(t, w.dir))
	for id := 1; id <= 2; id++ {
		w.extra[id] = controlledKeys(id)
		maps.Copy(w.extra[id], target.QuietJavaBroker)
		w.startJava(id, "broker.BrokerStartup", w.configure(t, w.dir, id))
		w.await("the Broker is in sync", func() bool { return first.hasRoles(1, id) })
	}
	first.sendAll("Plain", numbered(0, 20))
	first.send("Large", 0, strings.Repeat("x", 16000))
	peer{t, client, controllerAddr}.call(protocol.ControllerElectMaster, nil, "clusterName", "DefaultCluster", "brokerName", "broker-a", "brokerId", "2", "designateElect", "true")
	w.await("the failover", func() bool { return master.hasRoles(2, 2) })
	master.sendAll("Plain", numbered(20, 40))
	master.sendAll("Large", slices.Repeat([]string{strings.Repeat("x", 16000)}, 4))
	master.send("Late", 0, "from Java", "TIMER_DELAY_SEC", "300")
	master.commitPatient("Plain")
	w.await("the slave has the metadata", func() bool {
		return strings.Contains(string(w.fileOf(1, "config/consumerOffset.json")), "Plain@patient") && strings.Contains(string(w.fileOf(1, "config/subscriptionGroup.json")), "patient")
	})
	// Without heartbeats the slave never learns that the last message is confirmed.
	master.call(protocol.UpdateBrokerConfig, []byte("haSendHeartbeatInterval=600000\n"))
	master.sendAll("Plain", numbered(40, 41))
	end := (*target.Process).Stop
	if kill {
		end = (*target.Process).Kill
	}
	require.NoError(t, errors.Join(end(w.running[controllerID]), end(w.running[1]))) // the controller first, so that both Brokers stay in sync
	require.Empty(t, strings.Trim(string(w.fileOf(1, "consumequeue/Plain/0/00000000000000000800")), "\x00"), "the slave has no entry for the last message")
	if kill {
		before := w.fileOf(2, "config/timercheck")
		master.send("Late", 0, "only on the master", "TIMER_DELAY_SEC", "200")
		master.send("Plain", 0, "only on the master")
		w.await("the timer checkpoint covers the message", func() bool { return !slices.Equal(before[8:16], w.fileOf(2, "config/timercheck")[8:16]) })
	}
	require.NoError(t, errors.Join(end(w.running[2]), w.running[0].Stop(), os.MkdirAll(controlledArchives, 0o755)))
	clear(w.running)
	// The controller's index is a file of 160 MiB that rocketd does not read.
	text, err := exec.Command("tar", "--sparse", "--owner=0", "--group=0", "--exclude=./controller/*/index", "-czf", archive, "-C", w.dir, ".").CombinedOutput()
	require.NoError(t, err, string(text))
}
