// SPDX-License-Identifier: Apache-2.0

// rules.go: the ledger entries that `migrate check` reports, and when.

package migrate

import "rocketd/internal/model/attribute"

// java4Defaults are the rules about which the start warns too. The one about slaves applies to any store, because a
// configuration from 4.x is also used with new stores, and Store.Java4 is false once rocketd has saved the topics.
var java4Defaults = []rule{
	{
		id:      "java4-slave-read",
		applies: func(b *Broker) bool { return b.slaveRejectsPulls() && !b.sets("slaveReadEnable") },
		effect:  "This slave serves no consumers while its master is down, because slaveReadEnable is not set. Apache RocketMQ 4.x serves them.",
		action:  "set slaveReadEnable=true on this slave to serve them, or slaveReadEnable=false to let them wait.",
	},
	{
		id: "java4-txn-interval",
		applies: func(b *Broker) bool {
			return b.fromJava4() && b.Store.Transactions && b.sets("transactionCheckMax") && !b.sets("transactionCheckInterval")
		},
		effect: "Open transactions are checked every 30 s instead of every 60 s as in Apache RocketMQ 4.x, so they are discarded in half the time.",
		action: "set transactionCheckInterval=60000.",
	},
}

var rules = []rule{
	{
		id:      "ha-default-replicas",
		applies: func(b *Broker) bool { return b.isSyncMaster() && !b.sets("inSyncReplicas") },
		effect: "Once a slave has been in sync, this SYNC_MASTER waits for it, and sends get SLAVE_NOT_AVAILABLE while it is down, also during its " +
			"restart. Apache RocketMQ 5.x does not wait without inSyncReplicas; 4.x does, even before a slave has connected.",
		action: "nothing, or set inSyncReplicas=2 to wait from the first start, or inSyncReplicas=1 not to wait. After removing the slave, run mqadmin forgetSlave.",
	},
	{
		id:      "java4-slave-down",
		applies: func(b *Broker) bool { return b.fromJava4() && b.isSyncMaster() && b.Config.InSyncReplicas > 1 },
		effect:  "With inSyncReplicas=2 and the slave down, producers get FLUSH_SLAVE_TIMEOUT after slaveTimeout, not SLAVE_NOT_AVAILABLE at once.",
		action:  "handle both statuses alike, and set slaveTimeout below the producers' send timeout; both default to 3000 ms.",
	},
	{
		id:      "java4-search-offset",
		applies: (*Broker).fromJava4,
		effect:  "Consumers that seek by time start at the first message at or after that time, not at the nearest one.",
		action:  "do not expect a message at the returned offset: for a time after the last message, it is the end of the queue.",
	},
	{
		id:      "java4-ordered-retry",
		applies: (*Broker).fromJava4,
		effect:  "While a group holds a queue lock, messages that its clients send to its retry topic go to the dead-letter queue.",
		action:  "do not mix orderly and concurrent consumers in one group.",
	},
	{
		id:      "java4-validation",
		applies: (*Broker).fromJava4,
		effect:  "A commit for a missing group needs a Java 4.x client and autoCreateSubscriptionGroup. Groups with invalid names are not created.",
		action:  "create groups with updateSubGroup before a tool sets their offsets, and use only letters, digits and %|_- in their names.",
	},
	{
		id:      "compaction",
		applies: (*Broker).usesCompaction,
		effect:  "Consumers of topics with cleanup.policy=COMPACTION also get superseded values, which are archived without a time limit.",
		action:  "set archiveUrl to a place with room for all their messages, or keep these topics on Apache RocketMQ.",
	},
	{
		id:      "send-wait",
		applies: (*Broker).delaysAcknowledgements,
		effect:  "Producers that send WAIT=false, as rocketmq-spring up to 2.2.1 does by default, wait for the fsync and for slaves like all others.",
		action:  "check their throughput and send timeout. Use one-way sends for messages that may be lost.",
	},
	{
		id:      "ha-slave-flush",
		applies: (*Broker).awaitsSlaveFlush,
		effect:  "A send waits for two fsyncs in turn: this master's, and then that of a rocketd slave.",
		action:  "to wait only for the master's, set flushDiskType=ASYNC_FLUSH on the slave, and do not promote it after both have lost power.",
	},
	{
		id:      "batch-cq",
		applies: func(b *Broker) bool { return b.hasTopicWith(attribute.QueueType, attribute.BatchQueue) },
		effect:  "Producers cannot send to the topics with queue.type=BatchCQ.",
		action:  "re-create them without that attribute; batch sends work on ordinary topics.",
	},
	{
		id:      "light-queues",
		applies: func(b *Broker) bool { return b.Config.EnableLmq && b.Config.EnableMultiDispatch },
		effect:  "A send fails if a name in INNER_MULTI_DISPATCH lacks the prefix %LMQ%, has a slash or, with ACL, is not permitted.",
		action:  "list only such names as %LMQ%a,%LMQ%b, without spaces, and let producers publish to them.",
	},
	{
		id:      "topic-removed",
		applies: func(b *Broker) bool { return b.Store.Delays },
		effect:  "Scripts that delete and re-create a topic also delete its pending delayed and scheduled messages.",
		action:  "change topics with updateTopic, or wait until these messages are delivered.",
	},
	{
		id:      "offset-in-memory",
		applies: (*Broker).mayHaveOldQueues,
		effect: "New groups with CONSUME_FROM_LAST_OFFSET skip a queue's backlog if it begins more than accessMessageInMemoryMaxRatio percent of memory " +
			"before the end of the commit log.",
		action: "use CONSUME_FROM_FIRST_OFFSET in new groups that need the backlog.",
	},
	{
		id: "slave-start-offset",
		applies: func(b *Broker) bool {
			return b.slaveRejectsPulls() || (b.changes("slaveReadEnable") && !b.electsMaster())
		},
		effect: "Consumers that start while the master is down get no offsets from a slave without slaveReadEnable, and wait.",
		action: "set slaveReadEnable=true on the slaves if they must not wait.",
	},
	{
		id:      "ha-whole-log",
		applies: func(b *Broker) bool { return b.isFixedSlave() && b.CommitLogBytes == 0 },
		effect:  "This empty slave replicates the master's whole commit log, not only its last file.",
		action:  "give it as much disk space as the master, and a NameServer.",
	},
	{
		id:      "ha-foreign",
		applies: (*Broker).isFixedSlave,
		effect:  "This slave does not replicate a Java master with DLedger, controller mode, messages in RocksDB or unsupported topics.",
		action:  "run this check on the master too, and migrate such a master in place.",
	},
	{
		id:      "controller-mode-acks",
		applies: (*Broker).usesController,
		effect: "Producers wait until all in-sync replicas have fsynced a message, whatever allAckInSyncStateSet and flushDiskType are. " +
			"If a slave fails while no controller is reachable, sends are rejected.",
		action: "measure the send latency on your disks, and keep the send timeout above the 2 s for which a failed slave delays sends.",
	},
	{
		id:      "controller-mode-roles",
		applies: (*Broker).usesController,
		effect:  "Consumers read only from the master: slaveReadEnable, enableSlaveActingMaster and haMasterAddress have no effect.",
		action:  "size the master for all reads, and restart the Broker to change controllerAddr.",
	},
	{
		id:      "controller-raft",
		applies: (*Broker).usesController,
		effect:  "The controllers cannot be a mix of rocketd and Apache RocketMQ, and rocketd does not run a quorum of two.",
		action:  "keep the Java controllers, or replace all of them together (docs/migrate/migration.md).",
	},
	{
		id:      "dledger-protocol",
		applies: (*Broker).usesDLedger,
		effect:  "The members of this DLedger group cannot be a mix of rocketd and Apache RocketMQ.",
		action:  "stop all members, then start rocketd on all of them (docs/migrate/migration.md).",
	},
	{
		id:      "dledger-quorum",
		applies: (*Broker).usesDLedger,
		effect:  "Producers wait until all in-sync members, and at least a majority, have fsynced a message, whatever flushDiskType is.",
		action:  "measure the send latency on your disks, and keep the send timeout above the 2 s for which a failed member delays sends.",
	},
	{
		id:      "dledger-slaves",
		applies: (*Broker).usesDLedger,
		effect:  "Consumers read only from the master: slaveReadEnable and enableSlaveActingMaster have no effect.",
		action:  "size the master for all reads.",
	},
	{
		id:      "acl1-rights",
		applies: (*Broker).usesACL1,
		effect:  "Accounts need PUB, SUB or admin for every request, including batch sends and queries, which Apache RocketMQ does not check.",
		action:  "start with authorizationDryRun=true, and grant the permissions that auth_audit.log reports as missing.",
	},
	{
		id:      "acl1-white",
		applies: (*Broker).usesACL1,
		effect:  "Whitelisted hosts need credentials for administration, such as creating a topic, and for gRPC.",
		action:  "give an admin account to the tools on these hosts, and an account to each gRPC client.",
	},
	{
		id:      "access-rights",
		applies: func(b *Broker) bool { return b.Config.AuthorizationEnabled },
		effect:  "Users need a permission for every request, including those that Apache RocketMQ before 5.5.1 does not check.",
		action:  "start with authorizationDryRun=true, and grant the permissions that auth_audit.log reports as missing.",
	},
	{
		id: "access-administration",
		applies: func(b *Broker) bool {
			return b.Config.AuthenticationEnabled && !b.Config.AuthorizationEnabled && !b.Config.AuthorizationDryRun
		},
		effect: "Users need a permission to create, change or delete topics, groups, users and settings, although authorization is off.",
		action: "make the users of your admin tools Super users, or grant them these permissions.",
	},
	{
		id: "access-passwords",
		applies: func(b *Broker) bool {
			return b.Config.AuthenticationEnabled || b.changes("authenticationMetadataProvider")
		},
		effect: "Tools that read or copy users get masked passwords, and mqadmin prints none.",
		action: "let such tools sign their requests as a Super user.",
	},
	{
		id:      "access-audit",
		applies: (*Broker).usesACL,
		effect:  "Programs that parse auth_audit.log get another line format, and a repeated rejection only once a minute.",
		action:  "adapt them to the format in docs/operate/acl.md.",
	},
	{
		id:      "proxy-remoting-acl",
		applies: (*Broker).usesACL,
		effect:  "Remoting clients of a rocketd Proxy do not get the permissions of the IP whitelist, and mqproxy does not forward their signatures.",
		action:  "give these clients their own credentials, and enable authentication on mqproxy. With ACL 1.0, use --enable-proxy instead.",
	},
	{
		id:      "tls-strength",
		applies: (*Broker).usesTLS,
		effect:  "Peers with TLS 1.0 or 1.1, insecure cipher suites or SHA-1 certificates cannot connect.",
		action:  "enable TLS 1.2 in these clients, and reissue such certificates.",
	},
	{
		id:      "route-by-network",
		applies: (*Broker).advertisesByNetwork,
		effect:  "Clients in one of this host's networks get the Broker's address in that network from a rocketd NameServer.",
		action:  "to give all clients one address, set brokerIP1 to an address other than loopback.",
	},
	{
		id: "metrics-lag",
		applies: func(b *Broker) bool {
			return b.changes("metricsExporterType") && b.value("metricsExporterType") != "DISABLE"
		},
		effect: "Lag alerts also fire for groups without consumers, because their metrics remain.",
		action: "delete abandoned groups, or exclude them from the alerts.",
	},
	{
		id:      "code-cold-data",
		applies: func(b *Broker) bool { return b.changes("coldDataFlowControlEnable") },
		effect:  "Pulls over a cold read threshold are delayed instead of rejected.",
		action:  "consider removing the key, because cold reads yield to sends anyway (docs/operate/rate-limits.md).",
	},
}

// undetectable has the entries that can harm, but leave no trace in a Broker's configuration or store.
var undetectable = []struct {
	ids  []string
	text string
}{
	{
		[]string{"proxy-protocol"},
		"If a load balancer sends PROXY headers, list it in proxyProtocolTrustedAddresses, or its connections are closed.",
	},
	{
		[]string{"compaction", "static-remapping", "code-container"},
		"If you will need superseded messages removed, static topics remapped or Broker containers, keep Apache RocketMQ for them.",
	},
	{
		[]string{"offsets-beyond", "reset-repeated"},
		"If consumers pull at their own offsets just after a promotion, power loss or offset reset, verify the position: they can be moved back.",
	},
	{
		[]string{"offset-at-creation", "offset-at-subscription", "broadcast-new-queue"},
		"New groups, and broadcasting consumers of a re-created topic, must expect messages that Apache RocketMQ skips.",
	},
	{
		[]string{"fast-failure"},
		"If producers rely on \"broker busy\" to try another Broker, keep their send timeout above 2 s: in a disk stall it takes up to 1.5 s.",
	},
	{
		[]string{"filter-incomplete"},
		"If gRPC or pull consumers filter by SQL92, test their expressions: LIKE, arithmetic and a missing AND are errors, not ignored.",
	},
	{
		[]string{"grpc-compression"},
		"If bodies exceed 16 MiB before compression, test your gRPC consumers: such messages can become dead letters.",
	},
	{
		[]string{"ha-deletions", "ha-regain"},
		"While a fixed master's slave is down, deletions return an error, and a synchronous master that has lost power waits for the slave.",
	},
	{
		[]string{"leases"},
		"If an ordered consumer stops during a restart or failover, allow for its locks (60 s) or invisible times to expire.",
	},
	{
		[]string{"config-allow-list", "broker-config-list", "stats-names"},
		"If scripts change or read Broker settings or statistics, test them: some names are absent, and keys such as brokerRole need a restart.",
	},
	{
		[]string{"admin-commands", "admin-reset", "admin-commit", "admin-partial-deletion"},
		"If scripts run mqadmin, test them: some commands are absent, resets change only what they name, and partial changes fail.",
	},
}

// relatedKeys has the entries that are printed for information, with the ledger's text, if one of their keys is changed.
var relatedKeys = map[string][]string{
	"access-internal-user":      {"innerClientAuthenticationCredentials"},
	"admin-elections":           {"electionVoters"},
	"admin-resources":           {"resourcesFile"},
	"broadcast-offsets":         {"enableBroadcastOffsetStore"},
	"code-acl1":                 {"aclEnable"},
	"controller-mode-identity":  {"enableControllerMode"},
	"controller-mode-partition": {"minInSyncReplicas"},
	"dledger-mixed":             {"enableDLegerCommitLog"},
	"filter-bits":               {"expectConsumerNumUseFilter"},
	"ha-stray-slave":            {"haMasterAddress"},
	"frame-bounds":              {"serverMaxLongFrameBytes"},
	"grpc-groups":               {"autoCreateSubscriptionGroup"},
	"ha-acting":                 {"enableSlaveActingMaster"},
	"ha-acting-recall":          {"enableSlaveActingMaster"},
	"lite-expiry":               {"minLiteTTl"},
	"metrics-exporters":         {"metricsExporterType"},
	"metrics-limit":             {"metricsOtelCardinalityLimit"},
	"metrics-local":             {"metricsExporterType"},
	"ns-deleted-topics":         {"deleteTopicWithBrokerRegistration"},
	"pop-for-long":              {"timerMaxDelaySec"},
	"pop-in-flight":             {"enablePopMessageThreshold"},
	"pop-retry-queues":          {"useSeparateRetryQueue"},
	"property-crc":              {"forceVerifyPropCRC"},
	"proxy-features":            {"initAuthenticationUser", "migrateAuthFromV1Enabled"},
	"proxy-protocol":            {"proxyProtocolTrustedAddresses"},
	"request-memory":            {"serverMaxRequestMemoryBytes"},
	"retention-backlog":         {"cleanFileForciblyEnable"},
	"retention-forced":          {"diskSpaceCleanForciblyRatio"},
	"send-repeats":              {"duplicateWindowSeconds"},
	"single-topic-register":     {"enableSingleTopicRegister"},
	"store-overdue":             {"diskMaxUsedSpaceRatio"},
	"store-type-rocksdb":        {"storeType"},
	"subscription-hold":         {"subscriptionHoldEnable"},
	"tiered-storage":            {"archiveUnconsumedTime", "messageStorePlugIn"},
	"timer-precision":           {"timerPrecisionMs"},
	"tls-files":                 {"tls.server.mode", "tls.server.need.client.auth", "tls.server.authClient"},
	"tls-implied":               {"tls.server.certPath", "tls.server.need.client.auth"},
	"tls-keys":                  {"tls.config.file"},
	"transient-pool":            {"transientStorePoolEnable"},
}
