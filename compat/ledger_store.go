// SPDX-License-Identifier: Apache-2.0

// ledger_store.go: differences in the store, transactions and scheduled messages.

package compat

var storeLedger = []Entry{
	{"txn-asked", "transactions", Deliberate, "The first three checks of a transaction go to the producer that sent the half message, if it is connected; fewer do if transactionCheckMax is below 9. Then the group's producers take turns, as they do from the start in Apache RocketMQ.", "Programs that share a producer group roll back transactions that they do not know.", nil},
	{"txn-missed", "transactions", Deliberate, "A transaction check that reaches no producer does not count towards the maximum, within the limits in " +
		"docs/internals/format/transactions.md. Apache RocketMQ counts it.", "A producer outage of eight minutes would discard committed transactions.", nil},
	{"txn-backoff", "transactions", Deliberate,
		"Without transactionCheckMax, which getBrokerConfig then shows as 2147483647, an undecided transaction is checked with a backoff until " +
			"fileReservedTime. After its 15th check it waits in a second queue of the half topic. Apache RocketMQ discards it after 15 checks. " +
			"One that is resumed after fileReservedTime gets one more check, and none in Apache RocketMQ.",
		"A database outage of eight minutes would discard committed transactions.", nil},
	{"txn-late", "transactions", Deliberate, "A producer's commit or rollback is accepted after the message's CHECK_IMMUNITY_TIME_IN_SECONDS, as in Apache RocketMQ 4.9. Apache RocketMQ 5.5.1 rejects it with ILLEGAL_OPERATION.", "The message would be lost if a check has rolled it back meanwhile.", nil},
	{"txn-durable", "transactions", Deliberate,
		"A two-way commit or rollback, such as a gRPC producer's, waits for the same flush and replicas as a send. Apache RocketMQ responds before that.",
		"A power loss or failover would undo an acknowledged decision until a producer responds to a check.", nil},
	{"txn-not-half", "transactions", Deliberate, "END_TRANSACTION fails with SYSTEM_ERROR for a record outside the half-message topic, and so does RESUME_CHECK_HALF_MESSAGE for one outside TRANS_CHECK_MAX_TIME_TOPIC. Apache RocketMQ publishes any record as a new message.", "A wrong offset must not cause a duplicate.", nil},
	{"txn-identity", "transactions", Deliberate, "END_TRANSACTION fails with SYSTEM_ERROR if neither msgId nor transactionId is the half message's UNIQ_KEY, unless both are empty or its offset message ID. Apache RocketMQ compares only the offsets and the producer group.", "Offsets are reused after a power loss or failover, so a commit could publish another transaction's message.", nil},
	{"txn-delay", "transactions", Deliberate, "A half message with a delay level or delivery time waits first for its commit and then for its time. Apache RocketMQ treats it as a delayed message immediately and never delivers it.", "The message would be lost.", nil},
	{"txn-no-decision", "transactions", Deliberate, "A two-way END_TRANSACTION that neither commits nor rolls back fails with INVALID_PARAMETER. Apache RocketMQ never responds.", "A client must not hang.", nil},
	{"txn-decided", "transactions", Deliberate,
		"A commit and a producer's own rollback are final, except that a recent rollback is checked again after a crash or failover " +
			"(docs/internals/format/transactions.md#outcomes). A producer's commit after its own rollback fails, unless the Broker has " +
			"restarted or failed over since. Apache RocketMQ delivers the message again for each commit. A commit that no check would " +
			"repeat is as durable as a send. Copies of a half message keep its flag and reconsume times.",
		"A committed message is stored once, and a check cannot undo the producer's own rollback.", nil},
	{"timer-taken-back", "send", Deliberate, "TIMER_DEL_UNIQKEY may hold the key of the message to cancel, or its topic, '+' and the key. Apache RocketMQ accepts only one form, depending on appendTopicForTimerDeleteKey.", "A store may contain both forms.", nil},
	{"full-properties", "send", Deliberate, "If the Broker's own properties do not fit into a copy of a message (for a retry, dead letter, transaction " +
		"check or scheduled delivery), the informational ones are omitted (docs/internals/format/commitlog.md). A copy is also stored if maxMessageSize " +
		"has since been lowered. Apache RocketMQ drops the message or retries forever.", "An acknowledged message must not be lost, or block a queue or " +
		"the transaction checks.", nil},
	{"forged-record", "store", Deliberate, "A request with a commit log offset or message ID never finds a record inside another message's body or properties. Apache RocketMQ accepts any bytes that parse as a record.", "A producer could write to any topic, and commit or roll back other producers' transactions.", nil},
	{"timer-late", "send", Deliberate, "Scheduled messages are delivered even if more than 7 days overdue, a failed delivery is retried until it succeeds, and lost timer files are rebuilt. Apache RocketMQ drops such messages.", "An acknowledged message must not be lost.", nil},
	{"timer-damage", "store", Deliberate,
		"Timer log records have a checksum in their 8 unused bytes, config/timercheck has a copy after its first 4096 bytes, and " +
			"damaged timer files are rebuilt from the timer queue (docs/internals/format/timer.md#damage). Apache RocketMQ loses the messages " +
			"of a damaged slot or record.",
		"An acknowledged message must not be lost.", nil},
	{"timer-recovery", "send", Deliberate, "After a crash or an elected failover, a scheduled message that is already in its real queue is not " +
		"delivered again (docs/internals/format/timer.md). Apache RocketMQ delivers everything since its last timer checkpoint again.", "A slot is " +
		"delivered during a whole tick, so a crash would often cause duplicates.", nil},
	{"timer-exact", "send", Deliberate,
		"A scheduled message is delivered at its own millisecond, or up to 5 ms later under load (docs/internals/format/timer.md#delivery). Apache " +
			"RocketMQ delivers a whole slot at once, in send order, up to a slot late. A stopping Broker first completes the current slot, " +
			"which takes up to a second.",
		"Delivery is punctual, and sends do not compete with a burst of deliveries every second.", nil},
	{"timer-bursts", "send", Deliberate,
		"Topics with due scheduled messages take turns, so a message may overtake another topic's earlier ones (docs/internals/format/timer.md#bursts). " +
			"Apache RocketMQ delivers one slot after the other.",
		"One topic's burst must not delay other topics or POP redeliveries.", nil},
	{"timer-failback", "store", Deliberate, "A slave keeps a scheduled message until its master has rolled or delivered it " +
		"(docs/internals/format/timer.md). Apache RocketMQ drops it at the roll time that the slave chose, which may be earlier than the master's.", "A " +
		"failover between the two times would lose the message.", nil},
	{"timer-roll-once", "store", Deliberate, "After a restart or failover, a scheduled message that has already been rolled is not rolled or delivered " +
		"again. An acting master does not forward a recalled message, or a recall that has expired (docs/internals/format/timer.md). Apache RocketMQ " +
		"checks none of this.", "Each failover would duplicate the messages again, and an expired recall would block the acting master's timer.", nil},
	{"timer-precision", "store", Deliberate, "A Broker does not start with a changed timerPrecisionMs while scheduled messages are waiting. Apache RocketMQ starts, and looks for them in the wrong slots.", "An acknowledged message must not be lost.", nil},
	{"retention-waiting", "store", Deliberate,
		"Retention keeps an expired commit log file while it has undelivered delayed or scheduled messages, unless cleanFileForciblyEnable=true " +
			"forces the deletion. If fileReservedTime is shorter than the roll window, scheduled messages with a longer delay are rolled within " +
			"three quarters of it. A filling disk rolls scheduled messages out of its oldest files at once. Apache RocketMQ deletes the file and skips the messages.",
		"An acknowledged message must not be lost.", nil},
	{"topic-expiry", "store", Deliberate, "With the topic attribute expire.after.seconds, older messages are not delivered or found by queries, and the min offset rises past them. Retries are not affected. A pull below the min offset of such a topic gets PULL_RETRY_IMMEDIATELY with the next offset instead of PULL_OFFSET_MOVED. Apache RocketMQ has no such attribute, and delivers these messages until their commit log file is deleted.", "Topics that share a commit log can need different retention times. PULL_OFFSET_MOVED pauses a consumer for 10 s or more, in which the next messages would expire.", nil},
	{"retention-forced", "store", Deliberate, "Forced deletion stops when it has freed the space above diskSpaceCleanForciblyRatio. Apache RocketMQ deletes deleteFileBatchMax files in each round.", "Unexpired messages are deleted only as far as necessary.", nil},
	{"retention-backlog", "store", Deliberate,
		"Without fileReservedTime, unconsumed messages and dead letters are archived for 30 days. Without cleanFileForciblyEnable, a filling disk " +
			"deletes only consumed messages and backlog older than fileReservedTime, and then rejects sends, first to the topics with a large " +
			"backlog; pops, acks, retries and replication continue (docs/operate/retention.md). Apache RocketMQ deletes the oldest files, consumed or " +
			"not, and above diskSpaceWarningLevelRatio rejects all writes.",
		"An acknowledged message must reach every consumer group.", nil},
	{"timer-metrics", "store", Deliberate, "config/timermetrics, the number of pending scheduled messages per topic, is not written. After a restart, the metrics count the older messages under a single topic.", "Only Java slaves and metrics read the file, and Apache RocketMQ rebuilds it.", nil},
	{"flush-default", "store", Deliberate,
		"Without flushDiskType, a Broker uses SYNC_FLUSH, and the sample files do not set the key. Apache RocketMQ uses ASYNC_FLUSH.",
		"A power loss would lose acknowledged messages.", nil},
	{"transient-pool", "store", Deliberate, "transientStorePoolEnable has no effect: a message is always in the page cache before it is acknowledged. With this key, Apache RocketMQ acknowledges messages that are only in its process memory.", "The guarantee is stronger, and nothing differs on the wire or on disk.", nil},
	{"property-crc", "store", Deliberate, "With forceVerifyPropCRC=true, a record without __CRC32# is verified by its body checksum. Apache RocketMQ treats such a record as the end of the commit log.", "Messages stored before enabledAppendPropCRC was set must not be truncated.", nil},
	{"store-damage", "store", Deliberate,
		"Recovery continues after a damaged record, which is then repaired from a replica or reported as unreadable. " +
			"Apache RocketMQ truncates the commit log there.",
		"Acknowledged messages must not be dropped silently.", nil},
	{"record-seal", "store", Deliberate,
		"A record's properties end with a checksum of 13 bytes, which Apache RocketMQ and the clients skip (docs/internals/format/commitlog.md#seal). " +
			"It counts in storeSize, in byte statistics, and towards the size limits of a commit log file and a DLedger entry. " +
			"Apache RocketMQ protects only the body by default.",
		"A flipped bit in a tag, a property or the header would reach consumers.", nil},
	{"record-placeholder", "store", Deliberate,
		"A damaged record without a good copy is overwritten by a placeholder, and its bytes are kept in the directory damaged " +
			"(docs/internals/format/commitlog.md#placeholders). A placeholder is never delivered. " +
			"Apache RocketMQ, as a slave or after a rollback, delivers it with a body that starts with UNREADABLE.",
		"A new replica would stop at the damage, and Apache RocketMQ would truncate all later messages.", nil},
	{"store-queues-follow-log", "store", Deliberate, "Recovery treats the commit log as authoritative: it corrects wrong consume queue entries, rebuilds missing ones, zeroes the bytes after the commit log's end, and keeps index entries older than the scanned range. Consume queue and index files that are missing or have the wrong size are rebuilt; Apache RocketMQ does not start, or serves what is left.", "Apache RocketMQ leaves messages unreachable in some of these cases.", nil},
	{"store-entry-check", "store", Deliberate,
		"A consume queue entry has a check in the upper half of its tag code, which Apache RocketMQ's filters ignore and its queryCq prints. " +
			"Damaged entries and index files are rebuilt from the commit log while the Broker runs.",
		"Apache RocketMQ drops a message whose tag code has changed, and does not repair its index.", nil},
	{"table-journal", "store", Deliberate, "From 500 topics or consumer groups, changes are appended to a journal, and topics.json or subscriptionGroup.json is written in the background and at a clean shutdown. Deletions from a large consumerOffset.json have a journal too. Apache RocketMQ rewrites the file for each change, and does not read the journal.", "The cost of a creation or deletion does not grow with the table. After a crash, rocketd must start once, or repair the store, before a rollback.", nil},
	{"store-mark", "store", Deliberate, "The store directory has two extra files, rocketd.mark and rocketd.queues, which speed up startup. They are disregarded if Apache RocketMQ has opened the store since.", "Apache RocketMQ ignores them.", nil},
	{"store-damage-refused", "store", Deliberate,
		"The startup fails, with the file and offset, if the flushed part of the commit log has lost its last files or more than a record at its end. " +
			"Apache RocketMQ truncates the commit log there.",
		"Acknowledged messages must not be dropped silently. `rocketd store repair --cut` truncates on request.", nil},
	{"store-body-crc", "store", Deliberate,
		"A damaged message is never delivered or copied. While it awaits repair, pops and long polls get no message from its queue, " +
			"commits wait, and other requests for it fail after 2 s. If it is unreadable, pulls, pops and queries by key skip it, requests for " +
			"its offset or message ID fail, and it is reported. Only then does a response have the field rocketdUnreadable " +
			"or rocketdDamaged. Apache RocketMQ verifies the CRC only during recovery, " +
			"delivers the altered body, and gives copies a new CRC.",
		"A consumer cannot tell an altered body from the one that was sent.", nil},
	{"store-unreadable-ordered", "store", Deliberate,
		"An ordered group waits at an unreadable message until a replica restores it, or the additional command mqadmin skipUnreadableMessage " +
			"(request 9475) skips it. Apache RocketMQ delivers the damaged bytes.",
		"Later messages of the queue may depend on the missing one.", nil},
	{"store-wrong-unit", "store", Deliberate, "A consume queue entry that does not point to its record is rebuilt from the commit log during the pull, or skipped if the record is lost. Apache RocketMQ returns whatever bytes it finds.", "Consumers must never get wrong data.", nil},
	{"store-file-size", "store", Deliberate, "A commit log or consume queue whose files differ from the configured size is opened with the actual file size. Apache RocketMQ does not start.", "A store can be moved without its configuration.", nil},
	{"store-overdue", "store", Deliberate, "A commit log file that is more than two days past its retention time is kept for one more day of uptime, unless disk usage exceeds diskMaxUsedSpaceRatio or DELETE_EXPIRED_COMMITLOG requests the deletion. Apache RocketMQ immediately deletes all such files but the last.", "The usual cause is a clock that is ahead, which would delete the whole commit log. The server log names the file.", nil},
	{"store-time-steps", "store", Deliberate,
		"After a clock step, a search or reset by time starts at or before the first message with that store time or a later one, and a query by key " +
			"finds every message of its time range. Apache RocketMQ assumes that store times ascend, and its query by key can miss " +
			"the first second of the range.",
		"A wrong clock must not make a reset skip messages. It can repeat some instead.", nil},
	{"query-time-limit", "store", Deliberate,
		"A query by key fails with SYSTEM_ERROR after 10 s, and ends when its connection closes. Apache RocketMQ completes every query.",
		"A query whose client has given up must not keep the disk busy.", nil},
	{"store-next-file", "store", Deliberate, "The next commit log file is not created in advance, and there is no abort.bak.", "Disk space is preallocated in steps, and Apache RocketMQ needs neither file.", nil},
	{"waited-queue", "delay", Deliberate, "A delayed, scheduled, retried or committed message whose queue no longer exists is delivered to one of the topic's remaining queues. Apache RocketMQ writes it to the old queue, which no consumer reads.", "A topic's queue count can be reduced while messages wait.", nil},
	{"delay-clock", "delay", Deliberate, "A delayed message that was stored while the clock was ahead still waits for its delay after the clock is corrected. So does one that is checked while the clock is behind. Apache RocketMQ delivers both immediately.", "A briefly wrong clock must not end a delay early.", nil},
	{"delay-progress", "delay", Deliberate, "The progress of the delay levels is saved at least once a second, after the delivered messages are flushed. Apache RocketMQ saves it every flushDelayOffsetInterval, without waiting for the flush.", "A crash loses no delayed message, and repeats few.", nil},
	{"delay-dead", "delay", Deliberate, "A delayed message that can never be delivered is skipped, and an error is logged. Apache RocketMQ retries forever.", "One message must not block its delay level.", nil},
	{"recall-safe", "timer", Deliberate, "If a recall is not flushed or replicated in time, RECALL_MESSAGE returns FLUSH_DISK_TIMEOUT or FLUSH_SLAVE_TIMEOUT, as a send does. Apache RocketMQ reports success.", "The producer learns that the message may still be delivered.", nil},
}
