// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// An updated store key takes effect for the next request and for background work.
func TestHotStoreKeysReachTheStore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		disk, clock := vfs.NewMem(), newSteppedClock(time.UnixMilli(1_700_000_000_000))
		b := newBroker(t, disk, clock, func(c *Config) { c.CommitLogFileSize = 64 << 10; c.DeleteWhen = "99" })
		w := dial(t, b, "10911")
		change := func(text string) {
			t.Helper()
			resp := w.call(protocol.UpdateBrokerConfig, "", text)
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		send := func(bytes int) int32 {
			return w.call(protocol.SendMessage, sendFields("T", ""), strings.Repeat("x", bytes)).Code
		}

		change("maxMessageSize=1000\n")
		require.Equal(t, protocol.MessageIllegal, send(1001))
		change("maxMessageSize=8000\n")
		require.Equal(t, protocol.Success, send(1001))
		_, err := b.store.Put(&message.Message{Topic: "T", Body: make([]byte, 8001)})
		require.Error(t, err, "the store itself, not only the broker's check before it")

		change("maxTransferCountOnMessageInMemory=1\n")
		require.Equal(t, protocol.Success, send(10))
		require.Len(t, bodiesOf(t, w.call(protocol.PullMessage, pullFields("T", 0, "maxMsgNums=32"), "").Body), 1)

		for range 60 {
			require.Equal(t, protocol.Success, send(8000))
		}
		disk.SetCapacity(disk.Used() * 2) // half full
		change("diskSpaceWarningLevelRatio=35\ndiskSpaceCleanForciblyRatio=30\ncleanFileForciblyEnable=false\ndiskMaxUsedSpaceRatio=95\n")
		testkit.Eventually(t, func() bool { clock.Advance(5 * time.Second); return send(1) == protocol.ServiceNotAvailable }, "the disk usage exceeds the lowered limit")
		change("diskSpaceWarningLevelRatio=90\ndiskSpaceCleanForciblyRatio=85\n")
		testkit.Eventually(t, func() bool { clock.Advance(5 * time.Second); return send(1) == protocol.Success }, "sends succeed again with the raised limit")

		low := func() int64 { first, _, _ := b.store.QueueRange("T", 0); return first }
		require.Zero(t, low())
		change("diskMaxUsedSpaceRatio=10\nfileReservedTime=1\n")
		testkit.Eventually(t, func() bool { clock.Advance(10 * time.Minute); return low() > 0 }, "old files to be deleted")
	})
}

// For any number, a hot key either rejects it with an error that names the key, or the Broker keeps working.
func TestHotKeysTakeAnyNumber(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		disk, clock := vfs.NewMem(), newSteppedClock(time.UnixMilli(1_700_000_000_000))
		b := newBroker(t, disk, clock, func(c *Config) { c.CommitLogFileSize = 64 << 10 })
		w := dial(t, b, "10911")
		numbers := []int64{math.MinInt64, math.MaxInt32, 0, math.MinInt32, -1, 1, math.MaxInt64}
		step, next := testkit.Sparse(5), 0
		for _, key := range settings.Keys(b.Config()) {
			if !key.Hot || key.Type != "int" && key.Type != "long" {
				continue
			}
			for ; next < len(numbers); next += step {
				n := numbers[next]
				resp := w.call(protocol.UpdateBrokerConfig, "", fmt.Sprintf("%s=%d\n", key.Name, n))
				if resp.Code != protocol.Success {
					require.Equal(t, protocol.InvalidParameter, resp.Code, "%s=%d: %s", key.Name, n, resp.Remark)
					require.Contains(t, resp.Remark, key.Name)
				}
				clock.Advance(time.Minute)
				w.call(protocol.SendMessage, sendFields("T", ""), "m")
				w.call(protocol.PullMessage, pullFields("T", 0, ""), "")
				w.call(protocol.QueryMessage, "topic=T key=k maxNum=32 beginTimestamp=0 endTimestamp=1800000000000", "")
			}
			next -= len(numbers) // the next key continues with the remaining numbers
			back := w.call(protocol.UpdateBrokerConfig, "", key.Name+"="+key.Default+"\n")
			require.Equal(t, protocol.Success, back.Code, back.Remark)
		}
		require.Zero(t, b.mux.Panics())
		require.Equal(t, protocol.Success, w.call(protocol.SendMessage, sendFields("T", ""), "m").Code)
	})
}

// A rewritten configuration file keeps its comments, its other lines and its permissions.
func TestConfigUpdatePreservesTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "broker.conf")
	require.NoError(t, os.WriteFile(file, []byte(confText), 0o600))
	b := newBareBroker(t, nil)
	b.deps.FS, b.deps.ConfigFile = vfs.OS, file
	b.mustCall(protocol.UpdateBrokerConfig, "", "traceOn=false\nmaxMessageSize=65536\n")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "# the broker\nbrokerName = broker-a\ntraceOn=false\nmaxMessageSize=65536\n", string(text))
	for name, want := range map[string]os.FileMode{file: 0o600, file + ".bak": 0o600} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), name)
	}
}

const confText = "# the broker\nbrokerName = broker-a\ntraceOn=true\n"

func newConfiguredBroker(t *testing.T) *bareBroker {
	b := newBareBroker(t, nil)
	require.NoError(t, b.disk.MkdirAll("/conf"))
	require.NoError(t, vfs.WriteFileAtomic(b.disk, "/conf/broker.conf", []byte(confText)))
	return b
}

func (b *bareBroker) confFile() string {
	text, err := vfs.ReadFile(b.disk, "/conf/broker.conf")
	require.NoError(b.t, err)
	return string(text)
}

func TestHotKeysChange(t *testing.T) {
	b := newConfiguredBroker(t)
	b.clock.Advance(time.Second)
	b.mustCall(protocol.UpdateBrokerConfig, "", "traceOn=false\nmaxMessageSize=65536\n")
	require.False(t, b.cfg.Load().TraceOn)
	require.Equal(t, 65536, b.cfg.Load().MaxMessageSize)
	require.Contains(t, b.confFile(), "# the broker\nbrokerName = broker-a\n")
	require.Contains(t, b.confFile(), "traceOn=false\n")
	require.Contains(t, b.confFile(), "maxMessageSize=65536\n")
	resp := b.mustCall(protocol.GetBrokerConfig, "", "")
	require.Equal(t, []protocol.Field{{Key: "version", Value: `{"counter":1,"stateVersion":0,"timestamp":1700000001000}`}}, resp.Fields)
	require.Contains(t, string(resp.Body), "\ntraceOn=false\n")
	require.Contains(t, string(resp.Body), "\nbrokerName=broker-a\n")
	before := b.confFile()
	b.mustCall(protocol.UpdateBrokerConfig, "", "")
	b.mustCall(protocol.UpdateBrokerConfig, "", "# nothing\n")
	require.Equal(t, before, b.confFile())
}

// A forbidden update is rejected with Java's response code and changes nothing, and no value can inject a line into the
// file.
func TestOtherKeysAreRejectedAndNothingChanges(t *testing.T) {
	b := newConfiguredBroker(t)
	const denied = "Can not update config in black list."
	before := *b.cfg.Load()
	for body, want := range map[string]struct {
		code int32
		text string
	}{
		"brokerConfigPath=/x":                               {16, denied},
		"configBlackList=x":                                 {16, denied},
		"rocketmqHome=-c $@|sh . echo x;":                   {16, denied},
		" rocketmqHome = x":                                 {16, denied},
		"traceOn=false\nrocketmqHome=x":                     {16, denied},
		"storePathRootDir=/x":                               {16, "storePathRootDir"},
		"listenPort=1":                                      {16, "listenPort"},
		"namesrvAddr=evil:9876":                             {16, "namesrvAddr"},
		"filterServerNums=1":                                {16, "filterServerNums"},
		"ROCKETMQHOME=x":                                    {16, denied},
		"traceOn=false\nfooBar=1":                           {16, "fooBar"},
		"traceOn=a\\nrocketmqHome=/evil":                    {29, "line break"},
		"traceOn=a\\u000arocketmqHome=/evil":                {29, "line break"},
		"traceOn=a\\u0000":                                  {29, "NUL"},
		"traceOn=a\\\\":                                     {29, "backslash"},
		"maxMessageSize=abc":                                {29, "maxMessageSize=abc"},
		"brokerPermission=8":                                {29, "brokerPermission=8"},
		"traceOn=xyz":                                       {29, "traceOn=xyz"},
		"maxMessageSize=1\\r\nbrokerPermission=6":           {29, "line break"},
		"diskMaxUsedSpaceRatio=50\nmaxMessageSize=-1":       {29, "maxMessageSize"},
		strings.Repeat("k", 10_000) + "=" + "v":             {16, strings.Repeat("k", 64)},
		fmt.Sprintf("fooBar%s=1", strings.Repeat("\\n", 9)): {29, "line break"},
	} {
		resp := b.call(protocol.UpdateBrokerConfig, "", body)
		require.Equal(t, want.code, resp.Code, "%.80s: %s", body, resp.Remark)
		require.Contains(t, resp.Remark, want.text, "%.80s", body)
		require.Less(t, len(resp.Remark), 1000)
	}
	require.Equal(t, before, *b.cfg.Load())
	require.Equal(t, confText, b.confFile())
}

// Containers often mount the configuration file read-only, and draining a Broker must still work.
func TestConfigUpdateAppliesIfTheFileIsNotWritable(t *testing.T) {
	b := newBareBroker(t, nil) // its configuration file does not exist
	resp := b.mustCall(protocol.UpdateBrokerConfig, "", "brokerPermission=4\n")
	require.Equal(t, protocol.PermRead, b.cfg.Load().BrokerPermission)
	require.Contains(t, resp.Remark, "will be lost at the next restart: failed to save brokerPermission")
	b.deps.ConfigFile = ""
	require.Contains(t, b.mustCall(protocol.UpdateBrokerConfig, "", "brokerPermission=6\n").Remark, "started without one")
}

// forwarded is a peer whose requests are relayed by another server, so that they appear to come from the local machine.
type forwarded struct{ *fakePeer }

func (forwarded) RemoteAddr() string { return "127.0.0.1:999" }

// The advertised address can be changed from the local machine (inside a container), and from nowhere else.
func TestAdvertisedAddressChangesOnlyFromLocalhost(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, nil)
	require.NoError(t, b.disk.MkdirAll("/conf"))
	require.NoError(t, vfs.WriteFileAtomic(b.disk, "/conf/broker.conf", []byte(confText)))
	ns.awaitRegistrations(t, 1)
	for _, body := range []string{"brokerIP1=evil\n", "listenPort=1\n", "traceOn=false\nbrokerIP1=evil\n"} {
		for _, peer := range []remoting.Peer{b.peer, forwarded{b.peer}} {
			resp, err := b.Handle(t.Context(), peer, &protocol.Command{Code: protocol.UpdateBrokerConfig, Version: 513, Body: []byte(body)})
			require.NoError(t, err)
			require.Equal(t, protocol.NoPermission, resp.Code)
			require.Contains(t, resp.Remark, "can be changed from the broker's own machine only")
		}
	}
	local := b.dialLocal()
	update := func(body string) *protocol.Command { return local.call(protocol.UpdateBrokerConfig, "", body) }
	for _, body := range []string{"brokerIP1=\n", "listenPort=0\n", "listenPort=70000\n", "brokerIP1=a b\n"} {
		require.Equal(t, protocol.InvalidParameter, update(body).Code, body)
	}
	require.Equal(t, protocol.NoPermission, update("bindAddress=127.0.0.1\n").Code)

	b.awaitRegistered(0)
	require.Equal(t, protocol.Success, update("brokerIP1=host.test\n").Code)
	ns.awaitRegistrations(t, 2)
	b.awaitRegistered(0)
	require.Equal(t, protocol.Success, update("listenPort=32768\n").Code)
	ns.awaitRegistrations(t, 3)
	_, header := ns.last()
	require.Equal(t, "host.test:32768", header.BrokerAddr)
	text, err := vfs.ReadFile(b.disk, "/conf/broker.conf")
	require.NoError(t, err)
	require.Equal(t, confText+"brokerIP1=host.test\n", string(text), "listenPort is not persisted")

	require.NoError(t, b.disk.Remove("/conf/broker.conf"))
	require.Equal(t, protocol.Success, update("brokerIP1=again.test\n").Code, "the update succeeds without a writable file")
	require.Equal(t, "again.test", b.Config().BrokerIP1)
}

func TestNameServersChangeFromLocalhost(t *testing.T) {
	first, second := newFakeNamesrv(t), newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+first.port, nil)
	b.deps.ConfigFile = ""
	first.awaitRegistrations(t, 1)
	for body, want := range map[string]int32{"namesrvAddr=nowhere\n": protocol.InvalidParameter, "namesrvAddr=127.0.0.1:" + second.port + "\n": protocol.Success} {
		resp := b.dialLocal().call(protocol.UpdateBrokerConfig, "", body)
		require.Equal(t, want, resp.Code, resp.Remark)
	}
	second.awaitRegistrations(t, 1)
}

// Scripts set keys that only tune Java's thread pools, and expect success.
func TestUpdatesOfIgnoredKeysSucceed(t *testing.T) {
	b := newConfiguredBroker(t)
	b.deps.Meaningless = []string{"waitTimeMillsInSendQueue"}
	const remark = "these keys have no effect in rocketd and were ignored: waitTimeMillsInSendQueue"
	require.Equal(t, remark, b.mustCall(protocol.UpdateBrokerConfig, "", "waitTimeMillsInSendQueue=1000\n").Remark)
	require.Equal(t, confText, b.confFile())
	require.Equal(t, remark, b.mustCall(protocol.UpdateBrokerConfig, "", "waitTimeMillsInSendQueue=1000\ntraceOn=false\n").Remark)
	require.False(t, b.cfg.Load().TraceOn)
	require.Equal(t, protocol.NoPermission, b.call(protocol.UpdateBrokerConfig, "", "waitTimeMillsInSendQueue=1000\nunknown=1\n").Code)
}

func TestExpressionsCanBeSwitchedOnAtRunTime(t *testing.T) {
	b := newConfiguredBroker(t)
	b.mustPut("BenchmarkTest", 0)
	pull := func() int32 {
		return b.call(protocol.PullMessage, pullFields("BenchmarkTest", 0, "expressionType=SQL92 subscription=a=1 sysFlag=4"), "").Code
	}
	require.Equal(t, protocol.SystemError, pull())
	b.mustCall(protocol.UpdateBrokerConfig, "", "enablePropertyFilter=true\n")
	require.NotEqual(t, protocol.SystemError, pull())
}

// Hot keys are numbers, switches, the hours of deleteWhen, or client limits. None names a file, class, address, port or
// secret.
func TestHotKeysAreHarmless(t *testing.T) {
	harmful := regexp.MustCompile(`(?i)path|dir|home|class|plugin|addr|host|port$|ip\d|user|auth|acl|tls|white|black|brokerRole|brokerId`)
	limits := regexp.MustCompile(`^((send|consume|query)Limits|serverMaxConnectionsPerAddress)$`)
	for _, key := range settings.Keys(DefaultConfig()) {
		if !key.Hot || limits.MatchString(key.Name) {
			continue
		}
		require.Equal(t, key.Name == "deleteWhen", key.Type == "string", "%s is a string", key.Name)
		require.False(t, harmful.MatchString(key.Name) || settings.Secret(key.Name), key.Name)
	}
}

func TestConfigBlackList(t *testing.T) {
	b := newBareBroker(t, func(c *Config) { c.ConfigBlackList = "traceOn;maxMessageSize" })
	b.deps.ConfigFile = ""
	for _, key := range []string{"traceOn", " maxMessageSize", "rocketmqHome", "configBlackList"} {
		resp := b.call(protocol.UpdateBrokerConfig, "", key+"=1\n")
		require.Equal(t, protocol.NoPermission, resp.Code, key)
		require.Equal(t, "Can not update config in black list.", resp.Remark)
	}
	b.mustCall(protocol.UpdateBrokerConfig, "", "longPollingEnable=false\n")
}
