// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/rocksdb"
)

// TestMain lets the tests run this test binary as rocketd, so that they need not build it.
func TestMain(m *testing.M) {
	if os.Getenv("TEST_AS_ROCKETD") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// installation is a home directory with a broker.conf and a store that holds messages in several segments.
type installation struct {
	t          testing.TB
	home       string
	port, http int
	user       *syscall.Credential // nil: the test's own
}

func newInstallation(t testing.TB) *installation {
	in := &installation{t: t, home: t.TempDir(), port: freeBrokerPort(t), http: portOf(testkit.FreeAddr(t))}
	in.write("broker.conf", fmt.Sprintf("brokerName=a\nbrokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\nmetricsPromExporterPort=%d\n", in.port, in.http)+
		"mappedFileSizeCommitLog=131072\nmaxMessageSize=4096\nmappedFileSizeConsumeQueue=2000\nmaxHashSlotNum=100\nmaxIndexNum=1000\n"+
		"mappedFileSizeTimerLog=65536\ncommitLogAllocateStep=4096\ntimerPrecisionMs=1000\n")
	cfg, err := storeConfig(in.path("store"), in.path("broker.conf"))
	require.NoError(t, err)
	s, err := store.Open(cfg, store.Deps{})
	require.NoError(t, err)
	for range 300 {
		_, err := s.Put(&message.Message{Topic: "T", Body: make([]byte, 1000)})
		require.NoError(t, err)
	}
	require.NoError(t, s.Close())
	return in
}

// freeBrokerPort returns a listenPort whose VIP and HA ports are free, below the range that the system hands out.
func freeBrokerPort(t testing.TB) int { return portOf(testkit.FreeAddr(t)) }

func (in *installation) path(name string) string { return filepath.Join(in.home, name) }

// write appends text to a file, creating it and its directory.
func (in *installation) write(name, text string) {
	require.NoError(in.t, os.MkdirAll(filepath.Dir(in.path(name)), 0o755))
	old, _ := os.ReadFile(in.path(name))
	require.NoError(in.t, os.WriteFile(in.path(name), append(old, text...), 0o644))
}

func (in *installation) command(args ...string) *exec.Cmd {
	program := os.Args[0]
	if in.user != nil {
		program = in.path("rocketd")
	}
	cmd := exec.CommandContext(in.t.Context(), program, append(args, "-c", in.path("broker.conf"))...)
	cmd.Env = []string{"TEST_AS_ROCKETD=1", "HOME=" + in.home, "ROCKETMQ_HOME=" + in.home, "GOCOVERDIR=" + os.Getenv("GOCOVERDIR")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: in.user}
	return cmd
}

// snapshot describes every file and directory in the home directory.
func (in *installation) snapshot() map[string]string {
	all := map[string]string{}
	require.NoError(in.t, filepath.Walk(in.home, func(name string, info fs.FileInfo, err error) error {
		require.NoError(in.t, err)
		content, _ := os.ReadFile(name) // empty for a directory
		all[name] = fmt.Sprintf("%v %v %x", info.Mode(), info.ModTime(), sha256.Sum256(content))
		return nil
	}))
	return all
}

// check runs `migrate check` and returns its output and the problems in it.
func (in *installation) check(args ...string) (out string, problems []string) {
	text, err := in.command(append([]string{"migrate", "check"}, args...)...).CombinedOutput()
	out = string(text)
	if _, section, found := strings.Cut(out, "Problems that stop the start:\n  - "); found {
		section, _, _ = strings.Cut(section, "\n\n")
		problems = strings.Split(section, "\n  - ")
	}
	require.Equal(in.t, len(problems) == 0, err == nil, "the exit code is 0 exactly if there is no problem: %v\n%s", err, out)
	return out, problems
}

// start runs a server until it prints last. It returns the output, and a function that stops the server, or nil if the
// server has exited.
func (in *installation) start(last string, args ...string) (out string, stop func()) {
	cmd := in.command(args...)
	pipe, err := cmd.StdoutPipe()
	require.NoError(in.t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(in.t, cmd.Start())
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		if out += lines.Text() + "\n"; strings.Contains(lines.Text(), last) {
			return out, func() {
				require.NoError(in.t, cmd.Process.Signal(syscall.SIGTERM))
				require.NoError(in.t, cmd.Wait())
			}
		}
	}
	require.Error(in.t, cmd.Wait(), out)
	return out, nil
}

const segment = "store/commitlog/00000000000000131072"

const lastSegment = "store/commitlog/00000000000000262144"

func keys(lines string) func(*installation) {
	return func(in *installation) { in.write("broker.conf", lines+"\n") }
}

func files(nameAndText ...string) func(*installation) {
	return func(in *installation) {
		for pair := range slices.Chunk(nameAndText, 2) {
			in.write(pair[0], pair[1])
		}
	}
}

func remove(name string) func(*installation) {
	return func(in *installation) { require.NoError(in.t, os.RemoveAll(in.path(name))) }
}

func truncate(name string) func(*installation) {
	return func(in *installation) { require.NoError(in.t, os.Truncate(in.path(name), 4096)) }
}

// corruptLastSegment overwrites the header of a message that other messages follow.
func corruptLastSegment(in *installation) {
	require.NoError(in.t, vfs.OS.WriteFileAt(in.path(lastSegment), []byte("not a message"), 0))
}

func all(changes ...func(*installation)) func(*installation) {
	return func(in *installation) {
		for _, change := range changes {
			change(in)
		}
	}
}

func occupyListenPort(in *installation) {
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", in.port))
	require.NoError(in.t, err)
	in.t.Cleanup(func() { require.NoError(in.t, l.Close()) })
}

// readOnlyStore takes away the write permission. Root has it anyway, so as root the programs run as another user.
func readOnlyStore(in *installation) {
	if os.Geteuid() != 0 {
		require.NoError(in.t, os.Chmod(in.path("store/lock"), 0o444))
		return
	}
	in.runAsNobody()
}

func (in *installation) copyProgram(name string) {
	program, err := os.ReadFile(os.Args[0])
	require.NoError(in.t, err)
	require.NoError(in.t, os.WriteFile(in.path(name), program, 0o755))
}

func (in *installation) runAsNobody() {
	in.copyProgram("rocketd") // go test's own directory is private
	require.NoError(in.t, os.Chmod(filepath.Dir(in.home), 0o755))
	in.user = &syscall.Credential{Uid: 65534, Gid: 65534}
}

// readOnlyDirectory leaves everything writable except one new, empty directory.
func readOnlyDirectory(name string) func(*installation) {
	return func(in *installation) {
		require.NoError(in.t, os.Mkdir(in.path(name), 0o555))
		if os.Geteuid() == 0 {
			in.runAsNobody()
			require.NoError(in.t, filepath.WalkDir(in.home, func(name string, _ fs.DirEntry, _ error) error { return os.Chown(name, 65534, 65534) }))
		}
	}
}

// controllerMode adds the keys of Apache RocketMQ's sample. No controller runs at the address.
func controllerMode(in *installation) {
	keys("enableControllerMode=true\nbrokerId=-1\nbrokerRole=SLAVE\ncontrollerAddr=" + testkit.FreeAddr(in.t))(in)
}

// dledgerGroup makes the Broker the member n0 of a DLedger group.
func dledgerGroup(size int) func(*installation) {
	return func(in *installation) {
		peers := ""
		for i := range size {
			peers += fmt.Sprintf("n%d-%s;", i, testkit.FreeAddr(in.t))
		}
		keys("enableDLegerCommitLog=true\nbrokerId=-1\ndLegerGroup=g\ndLegerSelfId=n0\ndLegerPeers=" + peers)(in)
	}
}

// ownPort writes lines whose first address is the Broker's own listenPort.
func ownPort(lines string) func(*installation) {
	return func(in *installation) {
		keys(fmt.Sprintf(lines, fmt.Sprint("127.0.0.1:", in.port), testkit.FreeAddr(in.t), testkit.FreeAddr(in.t)))(in)
	}
}

const ownDLedgerPort = "enableDLegerCommitLog=true\ndLegerGroup=g\ndLegerSelfId=n0\ndLegerPeers=n0-%s;n1-%s;n2-%s"

func otherListenPort(in *installation) { keys(fmt.Sprint("listenPort=", freeBrokerPort(in.t)))(in) }

func proxyWithMetricCollector(in *installation) {
	grpc, remoting := portOf(testkit.FreeAddr(in.t)), portOf(testkit.FreeAddr(in.t))
	in.write("conf/rmq-proxy.json", fmt.Sprintf(`{"metricCollectorMode":"on","grpcServerPort":%d,"remotingListenPort":%d}`, grpc, remoting))
}

func danglingLink(name string) func(*installation) {
	return func(in *installation) { replaceByLink(in.t, os.Symlink, in.path("unmounted/dir"), in.path(name)) }
}

var (
	brokenTopics = files("store/config/topics.json", "{", "store/config/topics.json.bak", "{")
	brokenTimer  = files("store/timerlog/00000000000000000000", strings.Repeat("\x00", 65520), "store/timerlog/00000000000000131040", "a file is missing before this one")
	brokenACL    = all(keys("aclEnable=true"), files("conf/plain_acl.yml", "accounts:\n\t- x"))
)

var setups = []struct {
	name     string
	change   func(*installation)
	args     []string
	problems []string // one fragment for each problem, in order
	prints   string
}{
	{name: "valid", change: all(), prints: "OK: rocketd will start"},
	{name: "no store", change: remove("store"), prints: "(does not exist)"},
	{name: "crashed", change: all(files("store/abort", "1"), remove("store/rocketd.mark"), remove("store/rocketd.queues"))},
	{name: "queues to rebuild", change: all(remove("store/consumequeue"), remove("store/index"))},
	{name: "other segment size", change: keys("mappedFileSizeCommitLog=262144"), prints: "mappedFileSizeCommitLog=262144"},
	{name: "keys without effect", change: keys("sendMessageThreadPoolNums=8\ntotalReplicas=2"), prints: "sendMessageThreadPoolNums"},
	{name: "ledger", change: keys("transientStorePoolEnable=true"), prints: "transient-pool: "},
	{name: "slave", change: keys("brokerRole=SLAVE\nbrokerId=1")},
	{name: "failover", change: func(in *installation) {
		keys("brokerId=9\nelectionVoters=1@" + testkit.FreeAddr(in.t) + ";2@" + testkit.FreeAddr(in.t) + ";3@" + testkit.FreeAddr(in.t))(in)
	},
		problems: []string{"brokerId=9"}, prints: "Raft"},
	{name: "security typo", change: keys("authenticationEnable=true"), problems: []string{"authenticationEnable"}},
	{name: "no file", change: remove("broker.conf"), problems: []string{"no such file"}, prints: "kept some checks from running"},
	{name: "NameServer", change: all(), args: []string{"-n", "no-port"}, problems: []string{"no-port"}},
	{name: "TLS file", change: keys("tls.test.mode.enable=false\ntls.server.certPath=/none.pem\ntls.server.keyPath=/none.key"), problems: []string{"/none.key", "/none.pem"}},
	{name: "ACL file", change: brokenACL, problems: []string{"plain_acl.yml"}},
	{name: "DLedger", change: all(remove("store"), dledgerGroup(3)), prints: "DLedger: the other members"},
	{name: "DLedger alone", change: all(remove("store"), dledgerGroup(1), keys("slaveReadEnable=true")), prints: "slaveReadEnable has no effect"},
	{name: "DLedger pair", change: all(remove("store"), dledgerGroup(2)), problems: []string{"two members cannot tolerate a failure"}},
	{name: "DLedger and controller", change: all(dledgerGroup(3), keys("enableControllerMode=true")), problems: []string{"only one of these modes", "is a plain commit log file", "has no file of the commit log"}},
	{name: "DLedger with plain files", change: dledgerGroup(3), problems: []string{"is a plain commit log file", "has no file of the commit log"}},
	{name: "DLedger of another member", change: all(remove("store"), dledgerGroup(3), files("store/dledger-n1/currterm", "currTerm=1")), problems: []string{"set dLegerSelfId=n1"}},
	{name: "DLedger switched off", change: files("store/dledger-n0/data/0", "x"), problems: []string{"dledger-n0 holds a DLedger commit log"}},
	{name: "controller", change: all(controllerMode, keys("slaveReadEnable=true")), prints: "slaveReadEnable has no effect in controller mode"},
	{name: "controller without address", change: keys("enableControllerMode=true"), problems: []string{"enableControllerMode=true needs controllerAddr"}},
	{name: "controller with another identity", change: all(controllerMode, files("store/brokerIdentity", "Other#other#1")), problems: []string{"belongs to Broker other"}},
	{name: "damaged RocksDB", change: all(keys("storeType=defaultRocksDB"), files("store/consumequeue/CURRENT", "x", "store/config/topics/CURRENT", "x")),
		problems: []string{"config/topics/CURRENT", "consumequeue/CURRENT"}},
	{name: "LMQ", change: all(keys("enableLmq=true\nenableMultiDispatch=true"), remove("store/rocketd.mark"), files("store/config/lmqConsumerOffset.json", `{"offsetTable":{"a@b":{0:1}}}`))},
	{name: "tiered storage", change: keys("messageStorePlugIn=org.apache.rocketmq.tieredstore.TieredMessageStore"), problems: []string{"messageStorePlugIn"}},
	{name: "short segment", change: truncate(segment), problems: []string{segment}},
	{name: "corrupt segment", change: all(corruptLastSegment, remove("store/rocketd.mark")), prints: "its messages are unreadable"},
	{name: "corrupt segment after a crash", change: all(corruptLastSegment, files("store/abort", "1"), remove("store/consumequeue")),
		prints: "its messages are unreadable"},
	{name: "missing segment", change: remove(segment), problems: []string{"missing between them"}},
	{name: "missing commit log", change: remove("store/commitlog"), problems: []string{"store/commitlog"}},
	{name: "metadata", change: brokenTopics, problems: []string{"topics.json"}},
	{name: "timer", change: brokenTimer, problems: []string{"timerlog"}},
	{name: "permissions", change: readOnlyStore, problems: []string{"permission denied"}},
	{name: "read-only directory", change: readOnlyDirectory("store/consumequeue/T/1"), prints: "store/consumequeue/T/1: permission denied; make the whole store writable"},
	{name: "port in use", change: occupyListenPort, problems: []string{"already in use"}},
	{name: "port twice", change: func(in *installation) { keys(fmt.Sprint("haListenPort=", in.port))(in) }, problems: []string{"already in use"}},
	{name: "own DLedger port twice", change: all(remove("store"), ownPort(ownDLedgerPort)), problems: []string{"already in use"}},
	{name: "own DLedger port in use", change: all(remove("store"), ownPort(ownDLedgerPort), occupyListenPort, otherListenPort), problems: []string{"dLegerPeers"}},
	{name: "own Raft port in use", change: all(ownPort("brokerId=1\nelectionVoters=1@%s;2@%s;3@%s"), occupyListenPort, otherListenPort), problems: []string{"electionVoters"}},
	{name: "dangling commit log", change: all(remove("store"), files("store/lock", ""), danglingLink("store/commitlog")), problems: []string{"is its disk mounted?"}},
	{name: "dangling index", change: danglingLink("store/index"), problems: []string{"is its disk mounted?"}},
	{name: "dangling file", change: danglingLink("store/lock"), problems: []string{"is its disk mounted?"}},
	{name: "RocksDB metadata removed", change: all(remove("store/rocketd.mark"), remove("store/rocketd.queues"), files("store/config/timermetrics", "{}")), problems: []string{"topics.json is missing"}},
	{name: "RocksDB users", change: javaUser, prints: "RocksDB data that the first start converts:\n  - users: 1\n  - ACLs: 0\n  - disk space: 1 MiB\n"},
	{name: "route", change: keys("routes=none.conf"), problems: []string{"none.conf"}},
	{name: "Proxy", change: files("conf/rmq-proxy.json", `{"authenticationEnabled":true}`), args: []string{"--enable-proxy"}, problems: []string{"rmq-proxy.json"}},
	{name: "Proxy feature", change: proxyWithMetricCollector, args: []string{"--enable-proxy"}, prints: "metricCollectorMode has no effect"},
	{name: "everything", change: all(keys("authenticationEnable=true\nenableControllerMode=true\nfileReservedTime=-1\nbrokerPermission=9"), brokenACL, brokenTopics, brokenTimer,
		truncate(segment), files("store/config/users/1.sst", "x", "store/batchconsumequeue/B/0/0", "x", "store/compaction/compactionLog/C/0/0", "x",
			"store/config/topicQueueMapping.json", `{"topicQueueMappingInfoMap":{"S":{"bname":"a","hostedQueues":{0:[{"bname":"a","logicOffset":1000}]}}}}`)),
		problems: []string{"authenticationEnable", "brokerPermission=9", "enableControllerMode", "fileReservedTime=-1", "BatchCQ", "static topics", "COMPACTION",
			segment, "config/users", "topics.json", "plain_acl.yml", "timerlog"}},
}

// The check changes nothing, lists every problem, and agrees with the real start, whose error is the check's first.
func TestMigrateCheckAgreesWithTheStart(t *testing.T) {
	for _, setup := range setups {
		if testing.Short() && setup.name != "valid" && setup.name != "everything" {
			continue // each set-up starts two processes
		}
		t.Run(setup.name, func(t *testing.T) {
			in := newInstallation(t)
			setup.change(in)
			before := in.snapshot()
			out, problems := in.check(append([]string{"--new-store"}, setup.args...)...)
			require.Equal(t, before, in.snapshot())
			require.Contains(t, out, setup.prints)
			require.Len(t, problems, len(setup.problems), out)
			for i, fragment := range setup.problems {
				require.Contains(t, problems[i], fragment, out)
			}

			started, stop := in.start("boot success", append([]string{"broker"}, setup.args...)...)
			require.Equal(t, len(problems) == 0, stop != nil, started)
			if stop != nil {
				stop()
			} else {
				require.Contains(t, started, problems[0])
			}
		})
	}
}

func TestMigrateCheckFailsWithoutAStore(t *testing.T) {
	in := newInstallation(t)
	for _, change := range []func(*installation){remove("store"), files("store/lost+found/x", "")} {
		change(in)
		out, problems := in.check()
		require.Len(t, problems, 1, out)
		require.Contains(t, problems[0], "--new-store")
	}
}

// bin/mqbroker sets ROCKETMQ_HOME, but the check has no launcher.
func TestMigrateCheckReadsTheConfDirectoryOfItsInstallation(t *testing.T) {
	in := newInstallation(t)
	all(brokenACL, files("bin/mqbroker", ""))(in)
	in.copyProgram("bin/rocketd")
	link := filepath.Join(t.TempDir(), "rocketd")
	require.NoError(t, os.Symlink(in.path("bin/rocketd"), link))
	cmd := in.command("migrate", "check")
	cmd.Path, cmd.Env = link, append(cmd.Env, "ROCKETMQ_HOME=")
	out, err := cmd.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), filepath.Join(filepath.Base(in.home), "conf/plain_acl.yml"))
}

func TestMigrateCheckBesideARunningBroker(t *testing.T) {
	in := newInstallation(t)
	names, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer names.Close()
	_, stop := in.start("boot success", "broker")
	require.NotNil(t, stop)
	defer stop()

	out, problems := in.check("-n", names.Addr().String())
	require.Empty(t, problems)
	require.Contains(t, out, "(in use by a running Broker)")
	require.Regexp(t, fmt.Sprint("ports that are in use now.*", in.port), out)
	require.NoError(t, names.SetDeadline(time.Now().Add(10*time.Millisecond))) // a connection would already be in the backlog
	_, err = names.Accept()
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the check must not register with a NameServer")

	keys("storePathCommitLog=" + in.path("wrong"))(in)
	_, problems = in.check()
	require.Len(t, problems, 1)
	require.Contains(t, problems[0], in.path("wrong"))
}

func TestMigrateCheckWarnsOfAPossibleLossOnlyAfterACrash(t *testing.T) {
	in := newInstallation(t)
	all(files("store/abort", "1"), remove("store/rocketd.mark"), remove("store/rocketd.queues"))(in) // as Java leaves its store
	out, _ := in.check()
	require.Contains(t, out, "possible-loss")

	lock, err := vfs.OS.Lock(in.path("store/lock"))
	require.NoError(t, err)
	defer lock.Close()
	out, _ = in.check()
	require.Contains(t, out, "(in use by a running Broker)")
	require.NotContains(t, out, "possible-loss")
}

func TestMigrateCheckDoesNotWaitForPeersAfterACrash(t *testing.T) {
	for name, change := range map[string]func(*installation){
		"a saved slave": func(in *installation) {
			in.write("store/config/slaves.json", fmt.Sprintf(`{"masterAddr":"127.0.0.1:%d","slaveAddrs":{1:%q}}`, in.port, testkit.FreeAddr(t)))
		},
		"NameServer discovery": keys("fetchNameSrvAddrByDnsLookup=true\nnamesrvAddr=" + testkit.FreeAddr(t)),
	} {
		t.Run(name, func(t *testing.T) {
			in := newInstallation(t)
			all(change, keys("brokerRole=SYNC_MASTER\ntotalReplicas=2\ninSyncReplicas=2"))(in)
			all(files("store/abort", "1"), remove("store/rocketd.mark"), remove("store/rocketd.queues"))(in)
			began := time.Now()
			out, problems := in.check()
			require.Less(t, time.Since(began), 30*time.Second, "a start retries for at least this long")
			require.Empty(t, problems)
			require.NotContains(t, out, "check the slaves")
		})
	}
}

func TestStartPrintsPortsBeforeTheBootLine(t *testing.T) {
	in := newInstallation(t)
	names, grpc := testkit.FreeAddr(t), testkit.FreeAddr(t)
	in.write("conf/rmq-proxy.json", fmt.Sprintf(`{"grpcServerPort":%d}`, portOf(grpc)))
	out, stop := in.start("The broker[a, ", "standalone", "-n", names)
	require.NotNil(t, stop, out)
	defer stop()
	for _, line := range []string{
		fmt.Sprintf("127.0.0.1:%d for NameServer requests", portOf(names)),
		fmt.Sprintf("127.0.0.1:%d for remoting clients", in.port),
		fmt.Sprintf("127.0.0.1:%d for remoting clients (VIP channel)", in.port-2),
		fmt.Sprintf("127.0.0.1:%d for replication to slaves", in.port+1),
		grpc + " for gRPC clients",
		fmt.Sprintf("127.0.0.1:%d for health checks and metrics, and the console at http://127.0.0.1:%[1]d/console/", in.http),
	} {
		require.Equal(t, 1, strings.Count(out, "Listening on "+line+"\n"), "%s\n%s", line, out)
	}
}

func TestMigrateCheckRejectsTheConfigurationOfAController(t *testing.T) {
	in := &installation{t: t, home: t.TempDir()}
	in.write("broker.conf", "controllerDLegerGroup=group1\ncontrollerDLegerPeers=n0-127.0.0.1:9878\ncontrollerDLegerSelfId=n0\n")
	_, problems := in.check()
	require.Len(t, problems, 1)
	require.Contains(t, problems[0], "this file configures a controller")
}

func javaUser(in *installation) {
	users := map[string][]byte{"app": []byte(`{"password":"secret","subjectType":1,"userStatus":1,"userType":2,"username":"app"}`)}
	require.NoError(in.t, rocksdb.Write(vfs.OS, in.path("store/config/users"), map[string]map[string][]byte{rocksdb.Default: users}))
}
