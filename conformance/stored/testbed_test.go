// SPDX-License-Identifier: Apache-2.0

package stored

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/conf"
	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// testbed runs the current build on the directories of an archive, with an in-memory network and a fake clock.
type testbed struct {
	t *testing.T
	setup
	dir     string
	clock   *clockwork.FakeClock
	network remotingtest.Network
	client  *remoting.Client
	checks  atomic.Int32
	nodes   map[int]*node   // by id
	names   *namesrv.Server // the NameServer that started last

	stopVote func() // stops the NameServer's voter; nil if it does not vote

	want  map[string]string // the view recorded when the archive was written
	acked []string          // the messages acknowledged before the Brokers were killed
}

// node is a Broker.
type node struct {
	serverLog
	stop func()
}

// serverLog captures a server's log output.
type serverLog struct{ testkit.LogBuffer }

// problems returns the warning and error lines.
func (j *serverLog) problems() (lines []string) {
	for line := range strings.Lines(j.String()) {
		if !strings.Contains(line, `"level":"info"`) && !strings.Contains(line, `"level":"debug"`) {
			lines = append(lines, line)
		}
	}
	return lines
}

// newTestbed starts the fake clock at now, lets it follow real time, and starts the NameServers of the setup.
func newTestbed(t *testing.T, s setup, dir string, now time.Time) *testbed {
	w := &testbed{t: t, setup: s, dir: dir, clock: clockwork.NewFakeClockAt(now), nodes: map[int]*node{}}
	mux := remoting.NewMux(zerolog.Nop())
	remoting.Handle(mux, protocol.CheckTransactionState, remoting.NewLane("checks", 100, false), w.commitOnCheck)
	w.client = remoting.NewClient(remoting.DefaultClientConfig(), mux, zerolog.Nop(), w.network.Dial)
	t.Cleanup(func() { require.NoError(t, w.client.Close()) })
	w.runClock()
	t.Cleanup(func() {
		w.stop()
		if w.stopVote != nil {
			w.stopVote()
		}
		for id, n := range w.nodes {
			if t.Failed() {
				t.Logf("the log of Broker %d:\n%s", id, n)
			}
		}
	})
	if s.brokers > 1 {
		w.startNames(0)
	}
	if s.regions {
		w.startNames(targetNameServer)
	}
	return w
}

func (w *testbed) runClock() {
	const tick = 5 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		ticker := time.NewTicker(tick)
		defer ticker.Stop()
		for last := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				w.clock.Advance(now.Sub(last))
				last = now
			}
		}
	})
	w.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

// run runs a server in a goroutine until stop is called.
func (w *testbed) run(server func(ctx context.Context) error, log *serverLog) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server(ctx) }()
	return sync.OnceFunc(func() {
		cancel()
		assert.NoError(w.t, <-ended, log)
	})
}

func (w *testbed) startNames(id int) {
	cfg := namesrv.DefaultConfig()
	_, err := conf.Load(w.configure(w.t, w.dir, id), &cfg)
	require.NoError(w.t, err)
	log := new(serverLog)
	s, err := namesrv.New(cfg, namesrv.Deps{FS: vfs.OS, Clock: w.clock, Log: zerolog.New(log), Listen: w.network.Listen, Dial: w.network.Dial})
	require.NoError(w.t, err)
	w.t.Cleanup(w.run(s.Run, log))
	w.awaitReady(s)
	w.names = s
	if cfg.ElectionVoters != "" {
		w.stopVote = w.run(w.vote(log).Run, log)
	}
}

// vote creates the NameServer's voter, as cmd/rocketd does.
func (w *testbed) vote(log *serverLog) *vote.Node {
	voters, err := election.ParseVoters(w.voters)
	require.NoError(w.t, err)
	return vote.New(election.Config{
		Voters: voters, Bind: host(0), Dir: filepath.Join(w.dir, "names", "election-"+electionPort),
		Clock: clockwork.NewRealClock(), Log: zerolog.New(log), Listen: w.network.Listen, Dial: w.network.Dial,
	})
}

// server is a NameServer, or a Broker with or without automatic failover.
type server interface {
	Run(ctx context.Context) error
	Ready() <-chan struct{}
}

func (w *testbed) broker(id int, log *serverLog) (b server) {
	w.t.Helper()
	cfg := broker.DefaultConfig()
	_, err := conf.Load(w.configure(w.t, w.dir, id), &cfg)
	require.NoError(w.t, err)
	deps := broker.Deps{
		Clock: w.clock, Log: zerolog.New(log), Listen: w.network.Listen, Dial: w.network.Dial,
		Host: broker.Host{Name: "host", PID: os.Getpid(), IP: host(id)},
	}
	if w.voters != "" || cfg.EnableControllerMode || cfg.EnableDLegerCommitLog {
		b, err = broker.NewMember(cfg, deps, func(c election.Config) broker.Vote {
			// Raft's fsyncs take real time, so its timeouts must not follow the fake clock
			c.Clock = clockwork.NewRealClock()
			return vote.New(c)
		})
	} else {
		b, err = broker.New(cfg, deps)
	}
	require.NoError(w.t, err)
	return b
}

// start starts a Broker and waits until it is ready.
func (w *testbed) start(id int) {
	w.t.Helper()
	w.awaitReady(w.launch(id))
}

// startWithoutSlave starts a master, and skips the time for which crash recovery waits for a slave in slaves.json.
func (w *testbed) startWithoutSlave(id int) {
	w.t.Helper()
	b := w.launch(id)
	testkit.Eventually(w.t, func() bool {
		if log := w.nodes[id].String(); strings.Contains(log, "cannot check the slaves") && !strings.Contains(log, "failed to check the slaves") {
			w.clock.Advance(5 * time.Second)
		}
		return isReady(b)
	}, "the start")
}

// promote starts a fixed slave as the master.
func (w *testbed) promote(id int) {
	w.t.Helper()
	w.set(id, map[string]string{"brokerId": "0", "brokerRole": "ASYNC_MASTER"})
	w.start(id)
}

// launch starts a Broker without waiting for it.
func (w *testbed) launch(id int) server {
	w.t.Helper()
	n := w.nodes[id]
	if n == nil {
		n = new(node)
		w.nodes[id] = n
	}
	b := w.broker(id, &n.serverLog)
	n.stop = w.run(b.Run, &n.serverLog)
	return b
}

func (w *testbed) awaitReady(s server) {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool { return isReady(s) }, "the start")
}

func isReady(s server) bool {
	select {
	case <-s.Ready():
		return true
	default:
		return false
	}
}

// requireVotersKnown checks that each voter has kept its stored voter list: it must reject a different electionVoters.
func (w *testbed) requireVotersKnown() {
	if w.voters == "" {
		return
	}
	w.voters += ";4@" + host(4) + ":" + electionPort
	const wantErr = "electionVoters differs from the voters stored in"
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second) // a voter that lost its list would run forever
	defer cancel()
	for id := 1; id <= w.brokers; id++ {
		require.ErrorContains(w.t, w.broker(id, new(serverLog)).Run(ctx), wantErr)
	}
	if w.stopVote != nil {
		w.stopVote()
		require.ErrorContains(w.t, w.vote(new(serverLog)).Run(ctx), wantErr)
	}
}

// stop stops all Brokers concurrently.
func (w *testbed) stop() {
	var all sync.WaitGroup
	for _, n := range w.nodes {
		all.Go(n.stop)
	}
	all.Wait()
}

func (w *testbed) at(id int) peer { return peer{w.t, w.client, serverAddr(id)} }

// master waits until there is a master and returns its id.
func (w *testbed) master() (master int) {
	w.t.Helper()
	if w.voters == "" {
		return 1
	}
	testkit.Eventually(w.t, func() bool {
		w.clock.Advance(50 * time.Millisecond) // speeds up the timeout for the absent Broker
		for master = range w.nodes {
			if w.serves(master, "Plain") {
				return true
			}
		}
		return false
	}, "a master")
	return master
}

// serves reports whether a Broker itself serves the consumers of a topic.
func (w *testbed) serves(id int, topic string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	resp, err := w.client.Call(ctx, serverAddr(id), target.Unrelayed(pullRequest(topic, 0, 0)))
	return err == nil && resp.Code == protocol.Success
}

func (w *testbed) awaitInSync(master int) {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool { return inSync(w.nodes[master].String(), w.brokers) }, "all are in sync")
}

// becameMaster reports whether a server log shows that the Broker was elected master.
func becameMaster(log string) bool { return strings.Contains(log, "this Broker is the elected master") }

var inSyncNow = regexp.MustCompile(`\bnow"?[=:](\d+)`)

// inSync reports whether the master's server log shows all Brokers in the SyncStateSet.
func inSync(log string, all int) bool {
	now := ""
	for line := range strings.Lines(log) {
		switch {
		case becameMaster(line):
			now = ""
		case strings.Contains(line, "the SyncStateSet has changed"), strings.Contains(line, "other Brokers are in sync now"): // the second is the text of older releases
			now = inSyncNow.FindStringSubmatch(line)[1]
		}
	}
	return now == strconv.Itoa(all)
}

// requireReplicated waits until all Brokers have the same commit log.
func (w *testbed) requireReplicated() {
	w.t.Helper()
	testkit.Eventually(w.t, func() bool {
		first := w.commitLog(1)
		for id := 2; id <= w.brokers; id++ {
			if !bytes.Equal(first, w.commitLog(id)) {
				return false
			}
		}
		return true
	}, "all have the same messages")
}

// commitLog returns the contents of a Broker's commit log, without trailing zeros.
func (w *testbed) commitLog(id int) (log []byte) {
	dir := "commitlog"
	if self := w.extra[id]["dLegerSelfId"]; self != "" {
		dir = "dledger-" + self + "/data"
	}
	files, err := filepath.Glob(filepath.Join(w.store(w.dir, id), dir, "*"))
	require.NoError(w.t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(w.t, err)
		log = append(log, text...)
	}
	return bytes.TrimRight(log, "\x00")
}

// commitOnCheck responds to every transaction check with a commit.
func (w *testbed) commitOnCheck(_ context.Context, c *remoting.Call, h *protocol.CheckTransactionStateHeader) (*protocol.Empty, error) {
	w.checks.Add(1)
	return nil, c.Peer().Oneway(protocol.NewRequest(protocol.EndTransaction, &protocol.EndTransactionHeader{
		ProducerGroup: "deciders", TranStateTableOffset: h.TranStateTableOffset, CommitLogOffset: h.CommitLogOffset,
		CommitOrRollback: protocol.TransactionCommit, FromTransactionCheck: true, MsgID: h.MsgID, TransactionID: h.TransactionID,
	}))
}
