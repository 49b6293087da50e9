// SPDX-License-Identifier: Apache-2.0

// Runs a DLedger group, whose members can be restarted as rocketd or as Apache RocketMQ with the same configuration.

package target

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// DLedgerGroup is a NameServer and the members n0, n1, ... on one host. Like Apache RocketMQ's sample files, their
// configurations set neither brokerId nor haListenPort.
type DLedgerGroup struct {
	Names   *Server
	Members []*Server

	t    testing.TB
	home string
}

// NewDLedgerGroup starts the NameServer and configures the members, whose stores are in home/n0/store and so on. All
// servers are killed when the test ends.
func NewDLedgerGroup(t testing.TB, home string, size int, keys map[string]string) *DLedgerGroup {
	t.Helper()
	port := func() int {
		p, err := FreePort()
		require.NoError(t, err)
		return p
	}
	namesPort, namesFile, peers := port(), filepath.Join(home, "namesrv.conf"), ""
	g := &DLedgerGroup{t: t, home: home, Names: &Server{Addr: fmt.Sprint("127.0.0.1:", namesPort)}}
	g.Names.launch = func() (running, error) { return binary(home, "mqnamesrv", "-c", namesFile) }
	t.Cleanup(func() {
		for _, s := range append(g.Members, g.Names) {
			_ = s.Kill() // it may have exited already
		}
		if t.Failed() {
			g.logTails()
		}
	})
	require.NoError(t, writeBelow(home, "namesrv.conf", fmt.Sprint("listenPort=", namesPort)))
	require.NoError(t, g.Names.Start())
	for i := range size {
		peers += fmt.Sprintf(";n%d-127.0.0.1:%d", i, port())
	}
	for i := range size {
		listenPort := port()
		all := map[string]string{
			"brokerClusterName": "RaftCluster", "brokerName": "RaftNode00", "listenPort": fmt.Sprint(listenPort), "namesrvAddr": g.Names.Addr,
			"storePathRootDir": g.Store(i), "storePathCommitLog": filepath.Join(g.Store(i), "commitlog"),
			"enableDLegerCommitLog": "true", "dLegerGroup": "RaftNode00", "dLegerPeers": peers[1:], "dLegerSelfId": fmt.Sprint("n", i),
			"metricsPromExporterPort": fmt.Sprint(listenPort + metricsPort),
			"brokerIP1":               "127.0.0.1", "diskMaxUsedSpaceRatio": "95", "brokerFastFailureEnable": "false", "registerNameServerPeriod": "10000",
			"mappedFileSizeCommitLog": "65536", "maxMessageSize": "32768", "mappedFileSizeConsumeQueue": "2000", "maxHashSlotNum": "100", "maxIndexNum": "2000",
		}
		maps.Copy(all, QuietJavaBroker)
		maps.Copy(all, keys)
		require.NoError(t, writeBelow(g.Home(i), "broker.conf", string(propertiesText(all))))
		g.Members = append(g.Members, &Server{Addr: fmt.Sprint("127.0.0.1:", listenPort)})
	}
	return g
}

func (g *DLedgerGroup) logTails() {
	const maxBytes = 6000
	for i := range g.Members {
		if text, err := os.ReadFile(filepath.Join(g.Home(i), "logs", "rocketmqlogs", "broker.log")); err == nil {
			g.t.Logf("the end of broker.log of n%d:\n%s", i, text[max(0, len(text)-maxBytes):])
		}
	}
}

// Home returns the directory with a member's broker.conf, server logs and store.
func (g *DLedgerGroup) Home(i int) string { return filepath.Join(g.home, fmt.Sprint("n", i)) }

// Store returns a member's storePathRootDir.
func (g *DLedgerGroup) Store(i int) string { return filepath.Join(g.Home(i), "store") }

// each calls fn concurrently for the given members, or for all if none is given.
func (g *DLedgerGroup) each(members []int, fn func(i int) error) {
	g.t.Helper()
	errs := make([]error, len(g.Members))
	var calls sync.WaitGroup
	for i := range g.Members {
		if len(members) == 0 || slices.Contains(members, i) {
			calls.Go(func() { errs[i] = fn(i) })
		}
	}
	calls.Wait()
	require.NoError(g.t, errors.Join(errs...))
}

// Start starts the given members, or all, as Binary, Java or Java4.
func (g *DLedgerGroup) Start(kind Kind, members ...int) {
	g.t.Helper()
	Require(g.t, kind)
	g.each(members, func(i int) error {
		home, file := g.Home(i), filepath.Join(g.Home(i), "broker.conf")
		g.Members[i].launch = map[Kind]func() (running, error){
			Binary: func() (running, error) { return binary(home, "mqbroker", "-c", file) },
			Java:   func() (running, error) { return javaBroker(PeerRelease, home, file, FastJavaServer("512m")) },
			Java4:  func() (running, error) { return java4(home, "broker", "BrokerStartup", file) },
		}[kind]
		return g.Members[i].Start()
	})
}

// Stop shuts the given members, or all, down at the same time.
func (g *DLedgerGroup) Stop(members ...int) {
	g.t.Helper()
	g.each(members, func(i int) error { return g.Members[i].Stop() })
}

// Kill kills the given members, or all.
func (g *DLedgerGroup) Kill(members ...int) {
	g.t.Helper()
	g.each(members, func(i int) error { return g.Members[i].Kill() })
}

// At returns a handle for requests to a member.
func (g *DLedgerGroup) At(i int) *Cluster { return &Cluster{Names: g.Names, Broker: g.Members[i]} }

// Role returns the brokerId and brokerRole that a member reports, as in "0 SYNC_MASTER", or "" if it does not respond.
func (g *DLedgerGroup) Role(i int) string {
	_, body, err := call[protocol.Empty](g.Members[i].Addr, protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil))
	if err != nil {
		return ""
	}
	properties, _ := compat.ParseProperties(body)
	keys := map[string]string{}
	for _, p := range properties {
		keys[p.Key] = p.Value
	}
	return keys["brokerId"] + " " + keys["brokerRole"]
}

// Master waits until a member acknowledges a message to the topic Probe, and returns it.
func (g *DLedgerGroup) Master() (master int) {
	g.t.Helper()
	require.NoError(g.t, poll("a master of the DLedger group", func() (_ bool, err error) {
		for i, m := range g.Members {
			if m.running != nil && g.Role(i) == "0 SYNC_MASTER" {
				if _, err = g.Send(i, "Probe", "probe"); err == nil {
					master = i
					return true, nil
				}
			}
		}
		return false, err
	}))
	return master
}

// Send sends one message or a batch to queue 0 of a topic, which is created if necessary, and returns the message ids.
func (g *DLedgerGroup) Send(i int, topic string, bodies ...string) (ids string, err error) {
	h := &protocol.SendHeader{ProducerGroup: "senders", Topic: topic, DefaultTopic: message.DefaultTopic, DefaultTopicQueueNums: 1, BornTimestampMs: 1, Batch: len(bodies) > 1}
	cmd := &protocol.Command{Code: protocol.SendMessage, Body: []byte(bodies[0]), Language: protocol.LangJava, Version: 401}
	names := "rmq"
	if h.Batch {
		cmd.Code, cmd.Body, names = protocol.SendBatchMessage, nil, "v2"
		for _, body := range bodies {
			cmd.Body = message.AppendBatchItem(cmd.Body, 0, []byte(body), "")
		}
	} else {
		h.Properties = string(message.AppendProperty(nil, message.PropKeys, fmt.Sprintf("%.8s", bodies[0])))
	}
	cmd.Fields = protocol.CodecOf[protocol.SendHeader](names).Append([]protocol.Field{}, h)
	resp, err := roundTrip(g.Members[i].Addr, cmd)
	if err != nil {
		return "", err
	}
	if resp.Code != protocol.Success {
		return "", responseError(cmd, resp)
	}
	ids, _ = resp.Field("msgId")
	return ids, nil
}

// DLedgerTopic is the topic of Fill.
const DLedgerTopic = "Orders"

// Acknowledged maps the names of acknowledged messages to their commit log offsets, as their message ids state them.
type Acknowledged map[string]int64

// Fill sends single messages and batches that fill more than a commit log file, and adds them to acked.
func (g *DLedgerGroup) Fill(master int, acked Acknowledged) {
	g.t.Helper()
	for round := range 12 {
		bodies := make([]string, 1+round%2*15)
		for i := range bodies {
			bodies[i] = fmt.Sprintf("%-*s", 500+round*20, fmt.Sprintf("m%07d", len(acked)+i))
		}
		ids, err := g.Send(master, DLedgerTopic, bodies...)
		require.NoError(g.t, err)
		for i, id := range strings.Split(ids, ",") {
			_, acked[strings.TrimSpace(bodies[i])], err = message.ParseOffsetMsgID(id)
			require.NoError(g.t, err)
		}
	}
}

// RequireServed requires that a member serves exactly the acknowledged messages, in order and at their offsets.
func (g *DLedgerGroup) RequireServed(master int, acked Acknowledged) {
	g.t.Helper()
	require.NoError(g.t, poll("the acknowledged messages", func() (bool, error) { // Java builds its consume queues later
		_, end, err := g.At(master).Range(DLedgerTopic, 0)
		return end >= int64(len(acked)), err
	}))
	records, err := g.At(master).ReadQueues(DLedgerTopic, 1)
	require.NoError(g.t, err)
	served := Acknowledged{}
	for i, r := range records {
		name := strings.TrimSpace(string(r.Body))
		require.Equal(g.t, fmt.Sprintf("m%07d", i), name)
		served[name] = r.PhyOffset
	}
	require.Equal(g.t, acked, served)
}

// AwaitReplicated waits until all members have the commit log of the master.
func (g *DLedgerGroup) AwaitReplicated(master int) {
	g.t.Helper()
	log := func(i int) (all []byte) {
		files, _ := filepath.Glob(filepath.Join(g.Store(i), fmt.Sprint("dledger-n", i), "data", "*")) // the pattern is well formed
		for _, file := range files {
			text, _ := os.ReadFile(file) // a file that was just truncated away counts as a difference
			all = append(all, text...)
		}
		return bytes.TrimRight(all, "\x00")
	}
	require.NoError(g.t, poll("all members to have the master's commit log", func() (bool, error) {
		for i := range g.Members {
			if want := log(master); len(want) == 0 || !bytes.HasPrefix(log(i), want) { // Java does not erase what it truncates
				return false, nil
			}
		}
		return true, nil
	}))
}

// AwaitTopics waits until all members have the topics. A Java follower fetches them only every few seconds.
func (g *DLedgerGroup) AwaitTopics(topics ...string) {
	g.t.Helper()
	require.NoError(g.t, poll("all members to have the topics", func() (bool, error) {
		for _, m := range g.Members {
			_, table, err := call[protocol.Empty](m.Addr, protocol.NewRequest[protocol.Empty](protocol.GetAllTopicConfig, nil))
			if err != nil || slices.ContainsFunc(topics, func(topic string) bool { return !bytes.Contains(table, []byte(`"`+topic+`"`)) }) {
				return false, err
			}
		}
		return true, nil
	}))
}

// Tool runs a launcher script with a member's home directory, and returns its output.
func (g *DLedgerGroup) Tool(i int, script string, args ...string) string {
	g.t.Helper()
	in, err := Checkout(g.Home(i))
	require.NoError(g.t, err)
	out, err := in.Command(script, args...).CombinedOutput()
	require.NoError(g.t, err, "%s", out)
	return string(out)
}
