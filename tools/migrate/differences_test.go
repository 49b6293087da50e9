// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/compat"
	"rocketd/conf/javakeys"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
)

const java4Topics = "{\n\t\"dataVersion\":{\n\t\t\"counter\":1,\n\t\t\"timestamp\":1\n\t},\n\t\"topicConfigTable\":{\"stateVersion\":{}}}"

// storeFiles has the name and contents of the file that each word of a description stands for.
var storeFiles = map[string][2]string{
	"4.x":          {"config/topics.json", java4Topics},
	"4.x-backup":   {"config/topics.json.bak", java4Topics},
	"5.x":          {"config/topics.json", `{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1},"topicConfigTable":{}}`},
	"compacted":    {"config/topics.json", `{"topicConfigTable":{"T":{"attributes":{"cleanup.policy":"COMPACTION"}}}}`},
	"batched":      {"config/topics.json", `{"topicConfigTable":{"T":{"attributes":{"cleanup.policy":"DELETE","queue.type":"BatchCQ"}}}}`},
	"like":         {"config/consumerFilter.json", `{"filterDataByTopic":{"T":{"groupFilterData":{"G":{"expression":"a LIKE 'x%'"}}}}}`},
	"startswith":   {"config/consumerFilter.json", `{"filterDataByTopic":{"T":{"groupFilterData":{"G":{"expression":"a STARTSWITH 'x'"}}}}}`},
	"transactions": {"consumequeue/RMQ_SYS_TRANS_HALF_TOPIC/0/0", "x"},
	"delayed":      {"consumequeue/SCHEDULE_TOPIC_XXXX/2/0", "x"},
	"scheduled":    {"consumequeue/rmq_sys_wheel_timer/0/0", "x"},
}

// described returns the Broker with the given keys, files and other facts. It has 10 GiB of memory.
func described(t *testing.T, description string) *Broker {
	b, disk := &Broker{Config: new(broker.DefaultConfig()), Explicit: map[string]string{}, MemoryBytes: 10 << 30, Networks: 1}, vfs.NewMem()
	b.MeasureFsync = func() (time.Duration, error) { return time.Millisecond, nil }
	for word := range strings.FieldsSeq(description) {
		switch key, value, isKey := strings.Cut(word, "="); {
		case isKey:
			b.Explicit[key] = value
			if settings.Has(b.Config, key) {
				require.NoError(t, settings.Set(b.Config, key, value))
			}
		case word == "3GiB":
			b.CommitLogBytes = 3 << 30
		case word == "5GiB":
			b.CommitLogBytes = 5 << 30
		case word == "backlog":
			b.Backlogs = []diagnostics.Backlog{{Topic: "orders", Group: "billing", Messages: 7}}
		case word == "multihomed":
			b.Networks = 2
		case word == "proxy":
			b.HasProxy = true
		default:
			require.Contains(t, storeFiles, word)
			name := "/store/" + storeFiles[word][0]
			require.NoError(t, disk.MkdirAll(path.Dir(name)))
			require.NoError(t, vfs.WriteFile(disk, name, []byte(storeFiles[word][1])))
		}
	}
	b.Store, b.TopicAttributes = ReadStore(disk, "/store"), ReadTopicAttributes(disk, "/store")
	b.InvalidFilters = ReadInvalidFilters(disk, "/store")
	return b
}

const (
	syncMaster = "brokerRole=SYNC_MASTER "
	slave      = "brokerRole=SLAVE "
	asyncFlush = "flushDiskType=ASYNC_FLUSH"
	controller = "enableControllerMode=true"
	dledger    = "enableDLegerCommitLog=true"
	checkMax   = " transactionCheckMax=15"
	acl1       = "aclEnable=true"
	acl2       = "authenticationEnabled=true"
)

// cases has, by ledger ID, the Brokers that are concerned and those that are not.
var cases = map[string][2][]string{
	"ha-default-replicas": {{syncMaster, syncMaster + "4.x"}, {"4.x", syncMaster + "inSyncReplicas=1", syncMaster + "inSyncReplicas=2", syncMaster + dledger}},
	"java4-slave-read":    {{slave}, {slave + "slaveReadEnable=false", slave + "slaveReadEnable=true", slave + "enableSlaveActingMaster=true", slave + controller}},

	"java4-txn-interval": {{"4.x transactions" + checkMax}, {"4.x" + checkMax, "5.x transactions" + checkMax, "4.x transactions",
		"4.x transactions transactionCheckInterval=30000" + checkMax}},
	"java4-slave-down":      {{syncMaster + "4.x inSyncReplicas=2"}, {"4.x", syncMaster + "4.x", syncMaster + "5.x"}},
	"java4-search-offset":   {{"4.x", "4.x-backup"}, {"5.x", "5.x 4.x-backup"}},
	"java4-ordered-retry":   {{"4.x"}, {"5.x"}},
	"java4-validation":      {{"4.x"}, {"5.x"}},
	"compaction":            {{"compacted", "enableCompaction=true"}, {"batched", "enableCompaction=false"}},
	"send-wait":             {{syncMaster, controller, "flushDiskType=SYNC_FLUSH"}, {"5.x", slave, dledger}},
	"flush-default":         {{"5.x", syncMaster}, {"flushDiskType=SYNC_FLUSH", asyncFlush, slave, controller, dledger}},
	"ha-slave-flush":        {{syncMaster}, {"5.x", syncMaster + asyncFlush, syncMaster + controller}},
	"batch-cq":              {{"batched"}, {"compacted"}},
	"light-queues":          {{"enableLmq=true enableMultiDispatch=true"}, {"enableLmq=true"}},
	"topic-removed":         {{"delayed", "scheduled"}, {"transactions"}},
	"offset-in-memory":      {{"5GiB", "accessMessageInMemoryMaxRatio=1"}, {"3GiB"}},
	"slave-start-offset":    {{slave, "slaveReadEnable=true"}, {syncMaster, slave + controller, "slaveReadEnable=true " + dledger}},
	"ha-whole-log":          {{slave, slave + "syncFromLastFile=true"}, {slave + "3GiB"}},
	"ha-foreign":            {{slave}, {syncMaster}},
	"controller-mode-acks":  {{controller}, {dledger, "flushDiskType=SYNC_FLUSH"}},
	"controller-mode-roles": {{controller}, {"slaveReadEnable=true"}},
	"controller-raft":       {{controller}, {dledger}},
	"dledger-protocol":      {{dledger}, {controller}},
	"dledger-quorum":        {{dledger}, {controller}},
	"dledger-slaves":        {{dledger}, {"slaveReadEnable=true"}},
	"acl1-rights":           {{acl1}, {acl2}},
	"acl1-white":            {{acl1}, {acl2}},
	"access-rights":         {{"authorizationEnabled=true"}, {acl1, acl2}},
	"access-administration": {{acl2}, {acl1, "authorizationEnabled=true"}},
	"access-passwords":      {{acl2, "authenticationMetadataProvider=Local"}, {acl1}},
	"access-audit":          {{acl1, acl2}, {"aclEnable=false"}},
	"proxy-remoting-acl":    {{acl1, acl2}, {"proxy"}},
	"tls-strength":          {{"tls.server.mode=enforcing", "tls.server.certPath=a.pem", "tls.protocols=TLSv1"}, {"tls.server.mode=disabled"}},
	"route-by-network":      {{"multihomed", "brokerIP1=127.0.0.1"}, {"multihomed brokerIP1=10.0.0.1"}},
	"metrics-lag":           {{"metricsExporterType=PROM"}, {"metricsExporterType=DISABLE"}},
	"code-cold-data":        {{"coldDataFlowControlEnable=true"}, {"coldDataFlowControlEnable=false"}},

	"retention-backlog": {{"backlog", "backlog fileReservedTime=48", "backlog cleanFileForciblyEnable=true"}, {"5.x"}},
	"filter-incomplete": {{"like"}, {"startswith", "5.x"}},

	"transient-pool":  {{"transientStorePoolEnable=true"}, {"transientStorePoolEnable=false"}},
	"timer-precision": {{"timerPrecisionMs=100"}, {"timerPrecisionMs=1000"}},
	"grpc-groups":     {{"proxy autoCreateSubscriptionGroup=false"}, {"proxy", "autoCreateSubscriptionGroup=false"}},
}

func TestEachRuleMatchesOnlyTheBrokersThatItConcerns(t *testing.T) {
	for _, r := range slices.Concat(java4Defaults, rules) {
		require.NotEmpty(t, cases[r.id][0], "%s needs a case that matches", r.id)
		require.NotEmpty(t, cases[r.id][1], "%s needs a case that does not match", r.id)
	}
	report := func(description string) string { return "\n" + strings.Join(Detected(described(t, description)), "\n") }
	for id, brokers := range cases {
		for _, description := range brokers[0] {
			require.Equal(t, 1, strings.Count(report(description), "\n"+id+": "), "%s: %s", id, description)
		}
		for _, description := range brokers[1] {
			require.NotContains(t, report(description), "\n"+id+": ", description)
		}
	}
	require.Empty(t, Detected(described(t, "5.x "+asyncFlush)))
}

func TestTheGroupsThatCouldStopProducersAreNamed(t *testing.T) {
	require.Contains(t, strings.Join(Detected(described(t, "backlog")), "\n"), "could stop producers: billing (7 in orders).")
	require.NotContains(t, strings.Join(Detected(described(t, "backlog cleanFileForciblyEnable=true")), "\n"), "billing")
}

func TestTheGroupsWithAnInvalidFilterAreNamed(t *testing.T) {
	require.Contains(t, strings.Join(Detected(described(t, "like")), "\n"), `G (in T, at position 2: "LIKE" after a complete expression).`)
}

func TestTheDefaultsThatJavaHasWrittenAreNamed(t *testing.T) {
	report := func(description string) string { return strings.Join(Detected(described(t, description)), "\n") }
	all := "flushDiskType=ASYNC_FLUSH fileReservedTime=72 cleanFileForciblyEnable=true inSyncReplicas=1 minInSyncReplicas=1 transactionCheckMax=15"
	require.Contains(t, report(all), "can be lost: "+strings.ReplaceAll(all, " ", ", ")+".")
	require.Contains(t, report(asyncFlush+" inSyncReplicas=2"+checkMax), "can be lost: flushDiskType=ASYNC_FLUSH, transactionCheckMax=15.")
	require.NotContains(t, report(asyncFlush+" fileReservedTime=48"), "config-java-defaults")
}

func TestTheRateOfOneSenderFollowsFromTheFsync(t *testing.T) {
	for fsync, want := range map[time.Duration]string{
		2345 * time.Microsecond: "takes 2.3 ms, so one synchronous sender gets at most 430 sends a second",
		81 * time.Microsecond:   "takes 0.081 ms, so one synchronous sender gets at most 12000 sends a second",
		2 * time.Second:         "takes 2000 ms, so one synchronous sender gets at most 0.5 sends a second",
	} {
		require.Contains(t, flushDefault(fsync, nil).effect, want)
	}
	require.Contains(t, flushDefault(0, fs.ErrPermission).effect, "could not be measured (permission denied)")
}

func TestEachIDIsInTheLedger(t *testing.T) {
	ids := append(slices.Collect(maps.Keys(relatedKeys)), flushDefault(time.Second, nil).id, filterIncomplete(&Broker{}).id, javaDefaults(nil).id)
	for _, r := range slices.Concat(java4Defaults, rules) {
		ids = append(ids, r.id)
	}
	for _, group := range undetectable {
		ids = append(ids, group.ids...)
	}
	for _, entry := range compat.Ledger {
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == entry.ID })
	}
	require.Empty(t, ids, "rules.go names entries that the ledger does not have")
}

func TestEachRelatedKeyExists(t *testing.T) {
	javaKeys := javakeys.Ignored()
	for id, keys := range relatedKeys {
		for _, key := range keys {
			require.True(t, settings.Has(&broker.Config{}, key) || slices.Contains(javaKeys, key), "%s: %s", id, key)
		}
	}
}
