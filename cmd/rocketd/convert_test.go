// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/rocksdb"
	"rocketd/store/rocksdb/pending"
)

// A member of a replica group converts its store without waiting for an election.
func TestEveryKindOfStartConverts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*installation)
		args   []string
	}{
		"slave":           {keys("brokerRole=SLAVE\nbrokerId=1"), []string{"broker"}},
		"controller mode": {controllerMode, []string{"broker"}},
		"DLedger":         {all(remove("store"), dledgerGroup(3)), []string{"broker"}},
		"standalone":      {all(), []string{"standalone", "-n", testkit.FreeAddr(t)}},
		"local Proxy":     {all(), []string{"broker", "--enable-proxy", "-n", testkit.FreeAddr(t)}},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInstallation(t)
			all(c.change, javaUser)(in)
			in.write("conf/rmq-proxy.json", fmt.Sprintf(`{"grpcServerPort":%d,"remotingListenPort":%d}`, portOf(testkit.FreeAddr(t)), portOf(testkit.FreeAddr(t))))
			cmd := in.command(c.args...)
			require.NoError(t, cmd.Start())
			defer cmd.Wait()
			defer cmd.Process.Kill()
			require.Eventually(t, func() bool { return pathExists(in.path("store/config/accounts.json")) }, time.Minute, 10*time.Millisecond)
			require.NoDirExists(t, in.path("store/config/users"))
		})
	}
}

func TestMigrateBackAndForth(t *testing.T) {
	in := newInstallation(t)
	plain, err := os.ReadFile(in.path("broker.conf"))
	require.NoError(t, err)
	javaUser(in)
	for range 2 {
		keys("storeType=defaultRocksDB\nconfigManagerVersion=v2")(in)
		started, stop := in.start("boot success", "broker")
		require.NotNil(t, stop, started)
		stop()
		out, err := in.command("migrate", "back").CombinedOutput()
		require.Error(t, err)
		require.True(t, strings.HasSuffix(string(out), "run the command again: storeType, configManagerVersion\n"), "%s", out)

		require.NoError(t, os.WriteFile(in.path("broker.conf"), plain, 0o644))
		out, err = in.command("migrate", "back").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "  - users: 1\n")
	}
}

func TestMigrateBackSucceedsAfterTheImportsThatItsErrorsRequire(t *testing.T) {
	in := newInstallation(t)
	open := func() *store.Store {
		cfg, err := storeConfig(in.path("store"), in.path("broker.conf"))
		require.NoError(t, err)
		s, err := store.Open(cfg, store.Deps{})
		require.NoError(t, err)
		return s
	}
	s, now := open(), time.Now().UnixMilli()
	number := func(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }
	put := func(topic string) (phyOffset string) {
		m := &message.Message{Topic: topic, Body: []byte("body"), BornTimestampMs: now}
		m.Properties = fmt.Sprintf("UNIQ_KEY\x01id\x02REAL_TOPIC\x01T\x02REAL_QID\x010\x02TIMER_OUT_MS\x01%d\x02", now+3_600_000)
		receipt, err := s.Put(m)
		require.NoError(t, err)
		return number(receipt.PhyOffset)
	}
	messages := map[string]map[string][]byte{
		pending.Timers:       {number(now+3_600_000) + "id": []byte("size" + put(message.TimerTopic))},
		pending.Transactions: {put(pending.HalfTopic) + "@T@id": make([]byte, 8)},
	}
	require.NoError(t, s.Close())
	pop := fmt.Appendf(nil, `{"groupId":"g","topicId":"T","popTime":%d,"invisibleTime":3600000}`, now)
	require.NoError(t, rocksdb.Write(vfs.OS, in.path("store/rocksdbstore"), messages))
	require.NoError(t, rocksdb.Write(vfs.OS, in.path("store/kvStore"), map[string]map[string][]byte{pending.Pops: {"k": pop}}))
	javaUser(in)
	in.write("store/config/consumerOffset.json", `{"offsetTable":{"T@g":{0:5}}}`)

	for _, step := range []struct{ keys, imported, want string }{
		{"brokerRole=SLAVE\nbrokerId=1\ntimerWheelEnable=false", "", "start rocketd with timerWheelEnable=true"},
		{"timerWheelEnable=true", "timer-1", "start rocketd as a master"},
		{"brokerRole=ASYNC_MASTER\nbrokerId=0", "popState-1", "  - users: 1\n"},
	} {
		keys(step.keys)(in)
		started, stop := in.start("boot success", "broker")
		require.NotNil(t, stop, started)
		if step.imported != "" {
			testkit.Eventually(t, func() bool { return !pathExists(in.path("store/rocksdb.pending/" + step.imported)) }, "the import")
		}
		stop()
		out, err := in.command("migrate", "back").CombinedOutput()
		require.Contains(t, string(out), step.want)
		require.Equal(t, step.imported == "popState-1", err == nil, "%s", out)
	}

	offsets, err := os.ReadFile(in.path("store/config/consumerOffset.json"))
	require.NoError(t, err)
	require.Regexp(t, `"T@g":\s*\{\s*"?0"?:\s*5\s*\}`, string(offsets))
	log, err := os.ReadFile(in.path("logs/rocketmqlogs/broker.log"))
	require.NoError(t, err)
	for _, kind := range []string{"scheduledMessages", "transactions", "pops"} {
		require.Equal(t, 1, strings.Count(string(log), "that were in RocksDB "+kind+"=1\n"), "%s", log)
	}
	remove("store/config/users")(in) // the store does not open beside them
	s = open()
	defer s.Close()
	for topic, want := range map[string]int64{"T": 300, message.HalfTopic: 1} {
		_, end, _ := s.QueueRange(topic, 0)
		require.Equal(t, want, end, topic)
	}
}

func TestMigrateBackRunsOnlyAsTheOwner(t *testing.T) {
	in := newInstallation(t)
	if mark := in.path("store/rocketd.mark"); os.Chown(mark, os.Geteuid()+1, -1) != nil { // only root may do that
		require.NoError(t, os.Remove(mark))
		require.NoError(t, os.Symlink("/", mark))
	}
	out, err := in.command("migrate", "back").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "run the command as that user")
}
