// SPDX-License-Identifier: Apache-2.0

package convert

import (
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/metadata"
	"rocketd/store/rocksdb"
)

// These tests build stores in Java's layout; conformance/interop converts the stores of a real Java Broker.

type families = map[string]map[string][]byte

const (
	lite, bigLite, expiredLite, deletedLite = "%LMQ%$T$a", "%LMQ%$T$big", "%LMQ%$T$expired", "%LMQ%$T$deleted"

	appUser = `{"password":"secret","subjectType":1,"userStatus":2,"userType":2,"username":"app"}`
	appACL  = `{"policies":[{"entries":[` +
		`{"actions":[3,4],"decision":1,"environment":{"sourceIps":["10.0.0.0/8"]},"resource":{"resourceName":"T","resourcePattern":2,"resourceType":4}},` +
		`{"actions":[1],"decision":2,"resource":{"resourceName":"g","resourcePattern":3,"resourceType":5}},` +
		`{"actions":[8],"decision":1,"resource":{"resourcePattern":1,"resourceType":4}},` +
		`{"actions":[9],"decision":2,"resource":{"resourcePattern":1,"resourceType":1}}],"policyType":1}],"subject":{"subjectType":1,"username":"app"}}`
	wantMetadata = "user secret Normal disable " +
		"[Topic:T:Allow[Pub Sub][10.0.0.0/8] Group:g*:Deny[All][] Topic:*:Allow[Get][] *:Deny[List][]] topic 3 group 7 offsets 5 2"
)

func numbers(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func entryValue(phyOffset int64, size int32) []byte {
	return numbers(binary.BigEndian.AppendUint32(numbers(nil, phyOffset), uint32(size)), 0, 1)
}

func options(fsys vfs.FS, root, keys string) Options {
	o := Options{FS: fsys, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Store: store.DefaultConfig(), Keys: map[string]string{"brokerName": "a"}, FixedMaster: true}
	for pair := range strings.FieldsSeq(keys) {
		key, value, _ := strings.Cut(pair, "=")
		if o.Keys[key] = value; key == "storeType" {
			o.Store.StoreType = value
		}
	}
	s := &o.Store
	s.DLedgerSelfID = o.Keys["dLegerSelfId"]
	s.DLedger = s.DLedgerSelfID != ""
	s.StorePathRootDir, s.EnableLmq, s.EnableMultiDispatch = root, true, true
	s.CommitLogFileSize, s.CommitLogAllocateStep, s.ConsumeQueueFileSize, s.MaxHashSlotNum, s.MaxIndexNum = 16<<10, 4096, 200*entryBytes, 50, 2000
	return o
}

func on(o Options, fsys vfs.FS) Options {
	o.FS = fsys
	return o
}

func openStore(o Options) (*store.Store, error) {
	return store.Open(o.Store, store.Deps{FS: o.FS, Log: o.Log, Host: store.Host{MemoryBytes: 1 << 30}})
}

// javaStore is a store as Java leaves it.
type javaStore struct {
	Options
	t         testing.TB
	open      *store.Store
	databases map[string]families
	queues    families
	unflushed bool   // the database of the queues loses further changes
	want      string // the queues that Java served
}

func (j *javaStore) path(name string) string { return path.Join(j.Store.StorePathRootDir, name) }

func (j *javaStore) send(n int, topic, light string) {
	for range n {
		host := netip.MustParseAddrPort("10.0.0.1:1")
		m := &message.Message{Topic: topic, Body: []byte("body"), BornHost: host, StoreHost: host, Properties: "KEYS\x01k\x02"}
		if light != "" {
			m.Properties += message.PropInnerMultiDispatch + "\x01" + light + "\x02"
		}
		r, err := j.open.Put(m)
		require.NoError(j.t, err)
		for name := range strings.FieldsSeq(topic + " " + light) {
			if _, end, _ := j.open.QueueRange(name, 0); !j.unflushed {
				q := queueID{topic: name}
				j.queues[rocksdb.Default][string(numbers(append(q.key(""), 1), end-1))] = entryValue(r.PhyOffset, r.Size)
				j.queues[offsetFamily][string(q.key("max\x01"))] = numbers(nil, r.PhyOffset, end-1)
				j.queues[offsetFamily][string(queueID{topic: checkpointTopic}.key("max\x01"))] = numbers(nil, r.EndOffset)
			}
		}
	}
}

// delete leaves the entries in the database, as a truncation does. Java writes no record when it deletes a light queue.
func (j *javaStore) delete(topic string) {
	if topic != deletedLite {
		require.NoError(j.t, j.open.DeleteTopic(topic))
	}
	if !j.unflushed {
		delete(j.queues[offsetFamily], string(queueID{topic: topic}.key("max\x01")))
	}
}

// newJavaStore creates a store with expired, deleted and re-created queues. edit may change the databases.
func newJavaStore(t testing.TB, o Options, killed bool, edit func(map[string]families)) *javaStore {
	j := &javaStore{Options: o, t: t, queues: families{rocksdb.Default: {}, offsetFamily: {}}}
	o.Store.StoreType = "default"
	var err error
	j.open, err = openStore(o)
	require.NoError(t, err)
	if d := j.open.DLedger(); d != nil {
		require.NoError(t, d.SetTerm(1, "n0"))
	}
	j.send(10, "Expired", expiredLite)
	j.send(380, "T", bigLite)
	j.send(4, "T", lite)
	if o.Keys["storeType"] != "" || o.Keys["combineCQUseRocksdbForLmq"] != "" {
		j.send(2, "T", deletedLite)
		j.delete(deletedLite)
	}
	j.send(6, "Emptied", "")
	j.delete("Emptied")
	j.send(5, "Recreated", "")
	j.send(3, "Deleted", "")
	j.unflushed = killed
	j.send(3, "Deleted", "")
	j.delete("Deleted")
	j.delete("Recreated")
	j.send(2, "Recreated", "")
	j.send(3, "T", lite)
	require.NoError(t, j.open.Close())
	require.NoError(t, o.FS.Remove(path.Join(o.Store.LogPaths()[0], "00000000000000000000")))
	j.open, err = openStore(o)
	require.NoError(t, err)
	j.want = describeQueues(t, j.open)
	require.Contains(t, j.want, "Expired 10-10")
	require.NoError(t, j.open.Close())

	gone := []string{"rocketd.mark", "rocketd.queues", "rocketd.light"}
	switch {
	case j.Keys["storeType"] != "":
		gone = append(gone, queueDir)
	case j.Keys["combineCQUseRocksdbForLmq"] != "":
		gone = append(gone, queueDir+"/"+lite, queueDir+"/"+expiredLite)
	}
	j.addDatabases()
	if j.Keys["indexRocksDBEnable"] != "" {
		gone, j.databases["rocksdbstore"] = append(gone, "index"), families{}
	}
	for _, name := range gone {
		require.NoError(t, vfs.RemoveAll(o.FS, j.path(name)))
	}
	if edit != nil {
		edit(j.databases)
	}
	for dir, contents := range j.databases {
		require.NoError(t, rocksdb.Write(o.FS, j.path(dir), contents))
	}
	j.write(topicsFile, `{"dataVersion":{"counter":99},"topicConfigTable":{"Deleted":{}}}`) // from before the switch to RocksDB
	if o.Store.DLedger {
		j.write("dledger-n0/currterm", "currTerm=1\nvoteLeader=n0\n")
	}
	if killed {
		j.write("abort", "1")
	}
	require.NoError(t, syncDirs(o.FS, j.path(""), 4))
	return j
}

func (j *javaStore) write(name, text string) {
	require.NoError(j.t, j.FS.MkdirAll(path.Dir(j.path(name))))
	require.NoError(j.t, vfs.WriteFile(j.FS, j.path(name), []byte(text)))
}

func (j *javaStore) addDatabases() {
	j.databases = map[string]families{usersDir: {rocksdb.Default: {"app": []byte(appUser)}}, aclsDir: {rocksdb.Default: {"User:app": []byte(appACL)}}}
	if j.Keys["useSeparateStorePathForRocksdbCQ"] != "" {
		j.databases["consumequeue_rocksdb"] = j.queues
	} else {
		j.databases[queueDir] = j.queues
	}
	topics, groups := map[string][]byte{}, map[string][]byte{"g": []byte(`{"groupName":"g","retryMaxTimes":7}`)}
	for _, name := range []string{"T", "Expired", "Emptied", "Recreated"} {
		topics[name] = fmt.Appendf(nil, `{"topicName":%q,"readQueueNums":3,"writeQueueNums":3,"perm":6}`, name)
	}
	offsets := map[string][]byte{"T@g": []byte(`{"offsetTable":{0:5}}`), "Expired@g": []byte(`{"offsetTable":{0:10}}`), lite + "@%LMQ%g": []byte(`{"offsetTable":{"0":2}}`)}
	version := map[string][]byte{"kvDataVersionKey": []byte(`{"counter":9,"stateVersion":0,"timestamp":9000000000000}`)}
	text := func(s string) string { return string([]byte{0, byte(len(s))}) + s }
	switch {
	case j.Keys["configManagerVersion"] != "":
		all := map[string][]byte{
			"\x01\x00\x03\x01data_version": numbers(nil, 0, 1, 9),
			"\x01\x00\x01\x02" + text("g") + "\x01" + text("T") + "\x01\x00\x00\x00\x00":       numbers(nil, 5),
			"\x01\x00\x02\x02" + text("g") + "\x01" + text("T") + "\x01\x00\x00\x00\x00":       numbers(nil, 99),
			"\x01\x00\x01\x02" + text("%LMQ%g") + "\x01" + text(lite) + "\x01\x00\x00\x00\x00": numbers(nil, 2),
			"\x01\x00\x04\x02" + text("g"): append([]byte{1}, groups["g"]...),
		}
		for name, value := range topics {
			all["\x01\x00\x03\x02"+text(name)] = append([]byte{1}, value...)
		}
		j.databases[v2Dir] = families{rocksdb.Default: all}
	case j.Keys["useSingleRocksDBForAllConfigs"] != "":
		j.databases[singleDir] = families{"topic": topics, "topicVersion": version, "subscriptionGroup": groups, "consumerOffset": offsets}
		j.databases[topicsDir] = families{rocksdb.Default: {"Deleted": []byte("{}")}} // Java has copied it, and leaves it
	default:
		for dir, contents := range map[string]map[string][]byte{topicsDir: topics, groupsDir: groups, offsetsDir: offsets} {
			j.databases[dir] = families{rocksdb.Default: contents, "kvDataVersion": version}
		}
	}
}

// describeQueues lists the bounds and the entries of each queue, and requires that the index finds old messages.
func describeQueues(t testing.TB, s *store.Store) string {
	var out strings.Builder
	for _, topic := range []string{"T", "Expired", "Emptied", "Recreated", "Deleted", lite, bigLite, expiredLite} {
		first, end, _ := s.QueueRange(topic, 0)
		fmt.Fprintf(&out, "%s %d-%d", topic, first, end)
		for offset := first; offset < end; offset++ {
			phyOffset, size, tagsCode, _ := s.TagsCodeAt(topic, 0, offset)
			fmt.Fprintf(&out, " %d/%d/%d", phyOffset, size, tagsCode)
		}
		out.WriteByte('\n')
	}
	found, _, _, err := s.QueryIndex("T", "k", 50, 0, 1<<60)
	require.NoError(t, err)
	require.Len(t, found, 50)
	return out.String()
}

// start does what a Broker's start does with the store, and stops it again.
func start(t testing.TB, o Options) error {
	if _, err := Run(t.Context(), o); err != nil {
		return err
	}
	s, err := openStore(o)
	if err != nil {
		return err
	}
	return s.Close()
}

// requireServed starts on a disk, and compares the result with what Java served.
func (j *javaStore) requireServed(fsys vfs.FS, about ...any) {
	t, o := j.t, on(j.Options, fsys)
	t.Helper()
	_, err := Run(t.Context(), o)
	require.NoError(t, err, about...)
	s, err := openStore(o)
	require.NoError(t, err, about...)
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: j.path(name), FS: fsys, Clock: o.Clock, Log: o.Log}
	}
	topics, groups := metadata.NewTopics(file(topicsFile)), metadata.NewGroups(file(groupsFile))
	offsets, accounts := metadata.NewOffsets(file(lightOffsetsFile)), auth.NewAccounts(file(accountsFile))
	for _, load := range []func() error{topics.Load, groups.Load, offsets.Load, accounts.Load} {
		require.NoError(t, load(), about...)
	}
	for topic, end := range topics.Removed() {
		require.NoError(t, s.DropBefore(topic, end))
	}
	require.Equal(t, j.want, describeQueues(t, s), about...)
	_, liteReturned := s.LightQueue(deletedLite)
	_, topicReturned := topics.Get("Deleted")
	require.False(t, liteReturned || topicReturned, about...)
	require.NoError(t, s.Close())

	var entries []string
	for _, e := range accounts.ACLs("", "")[0].Policies[0].Entries {
		entries = append(entries, fmt.Sprintf("%s:%s%v%v", e.Resource, e.Decision, e.Actions, e.SourceIPs))
	}
	user, _ := accounts.User("app")
	topic, _ := topics.Get("T")
	group, _ := groups.Get("g")
	plain, _ := offsets.Query("g", "T", 0)
	light, _ := offsets.Query("%LMQ%g", lite, 0)
	require.Equal(t, wantMetadata, fmt.Sprintf("user %s %s %s %v topic %d group %d offsets %d %d",
		user.Password, user.UserType, user.UserStatus, entries, topic.ReadQueueNums, group.RetryMaxTimes, plain, light), about...)
}

// tree returns the contents of the files below dir.
func tree(t testing.TB, fsys vfs.FS, dir string) map[string]string {
	infos, err := fsys.List(dir)
	require.NoError(t, err)
	files := map[string]string{dir: "directory"}
	for _, info := range slices.DeleteFunc(infos, func(info vfs.Info) bool { return info.Name == "lock" }) {
		if name := path.Join(dir, info.Name); info.Dir {
			maps.Copy(files, tree(t, fsys, name))
		} else {
			b, err := vfs.ReadFile(fsys, name)
			require.NoError(t, err)
			files[name] = string(b)
		}
	}
	return files
}
