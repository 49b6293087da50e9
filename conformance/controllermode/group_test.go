// SPDX-License-Identifier: Apache-2.0

// Package controllermode tests replica groups in controller mode that mix rocketd and Apache RocketMQ 5.5.1. The tests
// that restart Java servers take minutes and run only with -controllermode.full (make ha).
package controllermode

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

var (
	full           = flag.Bool("controllermode.full", false, "also run the tests that restart Java servers")
	controllerKind = flag.String("controllermode.controller", string(target.Binary), "the controller of the mixed groups: binary or java")
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	brokerName = "broker-a"
	topic      = "Orders"
	fileSize   = 65536
)

// groupKeys make the files small, and make a Java master wait for its slaves as rocketd does.
var groupKeys = map[string]string{
	"allAckInSyncStateSet": "true", "mappedFileSizeCommitLog": strconv.Itoa(fileSize), "maxMessageSize": "16384",
	"maxHashSlotNum": "100", "maxIndexNum": "2000", "mappedFileSizeTimerLog": "52016", "flushConsumerOffsetInterval": "500",
}

// group is a replica group with its controller and NameServer.
type group struct {
	t           *testing.T
	cluster     *target.Cluster
	controllers *target.Controllers
	client      *remoting.Client
	started     time.Time
	loadPause   sync.RWMutex // locked while the load must not send
}

// replica is a store and an address, which either kind of Broker can use.
type replica struct {
	*target.Server
	folder string
	kind   target.Kind
	keys   map[string]string
}

func (r *replica) String() string { return fmt.Sprintf("%s (%s)", r.folder, r.kind) }

func requireJava(t *testing.T) {
	t.Helper()
	kinds, err := target.Chosen()
	require.NoError(t, err)
	if !slices.Contains(kinds, target.Java) {
		t.Skip("skipped: TARGET does not include java")
	}
	target.Require(t, target.Java)
}

func requireFull(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("skipped: needs -controllermode.full")
	}
	requireJava(t)
	t.Parallel() // these tests mostly wait for Java's timers
}

func newGroup(t *testing.T, controller target.Kind) *group {
	return newGroupWith(t, controller, nil)
}

func newGroupWith(t *testing.T, controller target.Kind, controllerKeys map[string]string) *group {
	g := &group{t: t, started: time.Now(), cluster: target.New(t, target.Binary, target.Options{Broker: map[string]string{"brokerName": "unused"}})}
	require.NoError(t, g.cluster.Broker.Stop())
	var err error
	g.controllers, err = target.StartControllers(controller, g.cluster.Home, 1, controllerKeys)
	require.NoError(t, err)
	g.client = remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), new(net.Dialer).DialContext)
	t.Cleanup(func() { assert.NoError(t, errors.Join(g.client.Close(), g.controllers.Close())) })
	return g
}

// add starts a Broker with an empty store.
func (g *group) add(folder string, kind target.Kind, more map[string]string) *replica {
	g.t.Helper()
	port, err := target.FreePort()
	require.NoError(g.t, err)
	r := &replica{folder: folder, keys: map[string]string{"listenPort": strconv.Itoa(port)}}
	for _, keys := range []map[string]string{groupKeys, target.QuietJavaBroker, more} {
		maps.Copy(r.keys, keys)
	}
	g.start(r, kind)
	g.t.Cleanup(func() { assert.NoError(g.t, r.Kill()) })
	return r
}

// start runs a Broker of the given kind on a stopped replica's store, with the same configuration.
func (g *group) start(r *replica, kind target.Kind) {
	g.t.Helper()
	server, err := g.cluster.AddControlled(kind, r.folder, brokerName, g.controllers.Addr(), r.keys)
	require.NoError(g.t, err)
	server.Addr = "127.0.0.1:" + r.keys["listenPort"]
	r.Server, r.kind = server, kind
}

func (g *group) storeFile(r *replica, name ...string) string {
	return filepath.Join(append([]string{g.cluster.Home, r.folder, "store"}, name...)...)
}

// await waits until check returns nil. Java Brokers need longer than testkit.Eventually allows.
func (g *group) await(what string, check func() error) {
	g.t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for err := check(); err != nil; err = check() {
		require.True(g.t, time.Now().Before(deadline), "timed out waiting until %s: %v", what, err)
		time.Sleep(100 * time.Millisecond)
	}
	g.t.Logf("%4.0f s: %s", time.Since(g.started).Seconds(), what)
}

func (g *group) call(addr string, req *protocol.Command, body string) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if body != "" {
		req.Body = []byte(body)
	}
	resp, err := g.client.Call(ctx, addr, req)
	if err == nil && resp.Code != protocol.Success {
		err = fmt.Errorf("%s: code %d: %s", protocol.RequestName(req.Code), resp.Code, resp.Remark)
	}
	return resp, err
}

func request(code int32, fields ...string) *protocol.Command {
	req := protocol.NewRequest[protocol.Empty](code, nil)
	for i := 0; i < len(fields); i += 2 {
		req.SetField(fields[i], fields[i+1])
	}
	return req
}

// state returns the controller's view of the group.
func (g *group) state() (protocol.SyncState, error) {
	var all protocol.SyncStates
	resp, err := g.call(g.controllers.Addr(), request(protocol.ControllerGetSyncStateData), `["`+brokerName+`"]`)
	if err == nil {
		err = fastjson.Unmarshal(resp.Body, &all)
	}
	return all.ReplicasInfoTable[brokerName], err
}

// awaitRoles waits until the SyncStateSet consists of the given replicas and the master acknowledges a send.
func (g *group) awaitRoles(master *replica, slaves ...*replica) {
	g.t.Helper()
	want := []string{master.Addr}
	for _, r := range slaves {
		want = append(want, r.Addr)
	}
	slices.Sort(want)
	g.await(fmt.Sprintf("%v is master with the in-sync slaves %v", master, slaves), func() error {
		state, err := g.state()
		var inSync []string
		for _, r := range state.InSyncReplicas {
			inSync = append(inSync, r.BrokerAddr)
		}
		if slices.Sort(inSync); err != nil || state.MasterAddr != master.Addr || !slices.Equal(inSync, want) {
			return errors.Join(err, fmt.Errorf("the controller has %+v", state))
		}
		return g.send(master.Addr, "Probe", "probe", "")
	})
}

// elect moves the master role to an in-sync slave, as mqadmin electMaster does.
func (g *group) elect(r *replica) {
	g.t.Helper()
	g.await(fmt.Sprint(r, " is elected"), func() error {
		state, err := g.state()
		at := slices.IndexFunc(state.InSyncReplicas, func(i protocol.ReplicaIdentity) bool { return i.BrokerAddr == r.Addr })
		if err != nil || at < 0 {
			return errors.Join(err, fmt.Errorf("the controller has %+v", state))
		}
		if state.MasterAddr != r.Addr {
			_, err = g.call(g.controllers.Addr(), protocol.NewRequest(protocol.ControllerElectMaster, &protocol.ElectMasterHeader{
				ClusterName: "DefaultCluster", BrokerName: brokerName, BrokerID: state.InSyncReplicas[at].BrokerID, DesignateElect: true,
			}), "")
		}
		return err
	})
}

func (g *group) send(addr, topic, body, properties string) error {
	_, err := g.call(addr, protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: "producers", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
		BornTimestampMs: time.Now().UnixMilli(), Properties: properties,
	}), body)
	return err
}

func (g *group) createTopic(master *replica, name string, queues int) {
	g.t.Helper()
	n := strconv.Itoa(queues)
	g.await("the topic "+name+" is created", func() error {
		_, err := g.call(master.Addr, request(protocol.UpdateAndCreateTopic, "topic", name, "defaultTopic", "TBW102", "readQueueNums", n,
			"writeQueueNums", n, "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0", "order", "false"), "")
		return err
	})
}

// startLoad sends to whichever master the NameServer names, about 100 messages a second.
func (g *group) startLoad() *target.Load {
	var master atomic.Pointer[string]
	load := target.StartLoad(2, func(body []byte) error {
		time.Sleep(20 * time.Millisecond) // limits the rate
		g.loadPause.RLock()
		defer g.loadPause.RUnlock()
		addr := master.Load()
		if addr == nil {
			route, err := g.cluster.Route(topic)
			if err != nil || len(route.BrokerDatas) == 0 {
				return errors.Join(err, errors.New("no route"))
			}
			addr = new(route.BrokerDatas[0].BrokerAddrs[0])
		}
		err := g.send(*addr, topic, string(body), "")
		if err != nil {
			addr = nil
		}
		master.Store(addr)
		return err
	})
	g.t.Cleanup(func() { load.End() })
	return load
}

// withoutLoad runs step while no send of the load is in progress.
func (g *group) withoutLoad(step func()) {
	g.loadPause.Lock()
	defer g.loadPause.Unlock()
	step()
}

// awaitLoad waits until clients have found the master and it has acknowledged more messages.
func (g *group) awaitLoad(load *target.Load) {
	g.t.Helper()
	want := load.Count() + 50
	g.await("the load goes on", func() error { return errorUnless(load.Count() >= want, "too few sends are acknowledged") })
}

func errorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// stored returns how often each body is stored in a topic's first queue.
func (g *group) stored(master *replica, topic string) (map[string]int, error) {
	records, err := (&target.Cluster{Names: g.cluster.Names, Broker: master.Server}).ReadQueues(topic, 1)
	times := map[string]int{}
	for _, r := range records {
		times[string(r.Body)]++
	}
	return times, err
}

// requireAcknowledged requires that the master delivers each acknowledged message once.
func (g *group) requireAcknowledged(master *replica, acked map[string]bool) {
	g.t.Helper()
	var stored map[string]int
	g.await(fmt.Sprintf("%v delivers the %d acknowledged messages", master, len(acked)), func() (err error) {
		stored, err = g.stored(master, topic)
		for body := range acked { // Java builds its consume queues in the background
			if err == nil && stored[body] == 0 {
				err = fmt.Errorf("%q is missing", body)
			}
		}
		return err
	})
	target.RequireOnce(g.t, acked, stored)
}

// commitLog returns a replica's commit log files by name. Files that are only preallocated are left out.
func (g *group) commitLog(r *replica) map[string][]byte {
	files, err := filepath.Glob(g.storeFile(r, "commitlog", "*"))
	require.NoError(g.t, err)
	log := map[string][]byte{}
	for _, file := range files {
		if b, err := os.ReadFile(file); err == nil && len(bytes.Trim(b, "\x00")) > 0 {
			log[filepath.Base(file)] = b
		}
	}
	return log
}

// awaitSameLog waits until each commit log file of a slave equals the master's, and it has the master's last one.
func (g *group) awaitSameLog(master, slave *replica) {
	g.t.Helper()
	g.await(fmt.Sprintf("%v has the commit log of %v", slave, master), func() error {
		want, got := g.commitLog(master), g.commitLog(slave)
		for name, content := range got {
			if !bytes.Equal(content, want[name]) {
				return fmt.Errorf("the file %s differs", name)
			}
		}
		last := slices.Max(slices.Collect(maps.Keys(want)))
		return errorUnless(got[last] != nil, "the file %s is missing", last)
	})
}
