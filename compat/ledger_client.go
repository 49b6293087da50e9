// SPDX-License-Identifier: Apache-2.0

// ledger_client.go: differences in the remoting protocol, sends, pulls, filters and consumer offsets.

package compat

var clientLedger = []Entry{
	{"vip-table", "remoting", Deliberate, "The VIP port (listenPort-2) serves every request code. Apache RocketMQ does not serve pulls there.", "Clients do not pull on that port, and existing rocketd installations accept it.", nil},
	{"send-repeats", "send", Deliberate, "With the topic attribute duplicate.window.seconds or the key duplicateWindowSeconds, a send that the Broker " +
		"identifies as a retry is not stored again and gets the original response. Messages from the Java, Go and Python gRPC clients then carry the " +
		"property __CLIENT_INSTANCE, and the runtime info has four more entries. Apache RocketMQ rejects the attribute and stores every " +
		"attempt.", "Deduplication is optional and off by default (docs/develop/deduplication.md).", nil},
	{"other-broker", "protocol", Deliberate,
		"Pulls, pops, acks, send-backs, offset and lock requests whose bname names another Broker fail with SYSTEM_ERROR, or get no locks. " +
			"A rocketd Proxy's sends to ordered or lite topics fail likewise, as does END_TRANSACTION unless this Broker has its message. Other " +
			"sends are stored, because Java retries asynchronous sends elsewhere under the first name. Apache RocketMQ ignores the field.",
		"When a Broker takes over the address of another, consumers would apply its offsets to the other's queues and skip messages.", nil},
	{"drain-broker", "send", Deliberate, "UPDATE_AND_CREATE_TOPIC sets the attribute drain.state on the topic that is named after the Broker, and then " +
		"needs Update on the cluster. With that attribute the Broker registers all topics without write permission, and with the value sealed it rejects " +
		"sends with SERVICE_NOT_AVAILABLE. Apache RocketMQ rejects the request, and ignores the stored attribute.", "wipeWritePerm is lost at a restart, " +
		"and brokerPermission=4 also rejects retries, so neither can empty a Broker (docs/operate/scaling.md).", nil},
	{"pull-newer-tags", "pull", Deliberate, "A pull with a tag subscription that is newer than the client's last heartbeat gets unfiltered messages. Apache RocketMQ rejects it with SUBSCRIPTION_NOT_LATEST.", "The consumer would stall for up to 30 seconds, until its next heartbeat. Clients filter by tag again anyway.", nil},
	{"parked-proxy-pull", "pull", Deliberate, "A pull with requestSource=1 and no proxyFrowardClientId gets a response. Apache RocketMQ never responds.", "A client must not hang.", nil},
	{"heartbeat-checks", "groups", Deliberate, "A heartbeat without a client ID fails with SYSTEM_ERROR. One with a client ID or producer group above 4096 bytes, a consumer group above 255 bytes, or more than 10,000 groups or 100,000 subscriptions fails with INVALID_PARAMETER. Unnamed groups and subscriptions, and topics above 255 bytes, are skipped. Apache RocketMQ accepts such heartbeats or fails halfway.", "Heartbeats must not exhaust the Broker's memory.", nil},
	{"earlier-input", "protocol", Deliberate, "A remoting send may have an empty body, as in Apache RocketMQ 4.9. As in 4.9 and 5.3, JSON keys match regardless of case, underscores and hyphens, and a consumer group's name may be longer than 120 bytes. Apache RocketMQ 5.5.1 rejects such bodies and names, and ignores such keys.", "Applications that move from those releases keep working.", nil},
	{"group-names", "groups", Deliberate, "A new consumer group's name has at most 248 bytes, and only the characters of a topic name. If it has more than 120, and more than 247 together with the topic, it can pop only in order. Apache RocketMQ 5.3 auto-creates groups of up to 255 bytes, and 4.9 groups of any name.", "The name of the retry topic becomes a directory name. Without that topic, failed messages would be lost.", nil},
	{"retry-long-group", "groups", Deliberate,
		"If a group's name has more than 120 bytes, a retry from a remoting client for Go, C++ or Java before 5.1.0 fails, as in Apache RocketMQ 4.9. " +
			"The client then retries the message locally. Apache RocketMQ 5.3 stores the retry.",
		"These clients cannot decode a message whose topic has more than 127 bytes, and would skip it.", nil},
	{"dead-letter-topic", "groups", Deliberate,
		"Unless a dead letter comes from %RETRY%GROUP, a send-back sets its RETRY_TOPIC to the topic from which the group has consumed it. " +
			"Apache RocketMQ keeps an earlier value, which a forwarded retry or another group's dead letter has.",
		"A redrive would store the message in a retry topic that the group does not read.", nil},
	{"start-deliver-time", "send", Deliberate,
		"Unless enableStartDeliverTime=false, a message with the property __STARTDELIVERTIME and no other delay is scheduled for that time, " +
			"and gets the property TIMER_DELIVER_MS. A time beyond timerMaxDelaySec is rejected. Apache RocketMQ delivers the message at once.",
		"Alibaba's ons-client schedules messages with that property.", nil},
	{"json-quoted-keys", "json", Deliberate, "Integer map keys in JSON bodies are quoted, for example in the response to GET_BROKER_CLUSTER_INFO.", "That is valid JSON, and every Java and Go client reads it.", nil},
	{"malformed-number", "protocol", Deliberate, "A malformed number in a request header causes SYSTEM_ERROR, with a remark that names the field. Apache RocketMQ ignores it in some handlers.", "Only a faulty client sends such a request.", nil},
	{"missing-field", "protocol", Deliberate, "A request that lacks a required field fails with SYSTEM_ERROR, with a remark that names the field. Apache RocketMQ throws an exception, or uses null as the name or value and reports success. UNREGISTER_CLIENT needs no clientID.", "Only a faulty client sends such a request.", nil},
	{"wide-codes", "protocol", Deliberate, "Request codes above 16 bits (POP and lite topics) are also recognized by the low 16 bits that the binary header format transmits. Apache RocketMQ reports such a code as unsupported.", "Clients with binary headers can use POP.", nil},
	{"hash-order", "protocol", Deliberate, "The ext fields, maps and sets in a response have a fixed order, declared or sorted. Apache RocketMQ uses hash map order.", "Clients decode them into maps and sets.", nil},
	{"long-names", "protocol", Deliberate, "A remark is truncated after 1 KiB, and an invalid topic or group name in it after 512 bytes. Apache RocketMQ echoes the whole input.", "A response must not grow with bad input.", nil},
	{"view-other-topic", "query", Deliberate, "VIEW_MESSAGE_BY_ID that names another topic than the message's returns the message, if the user may read both topics. Apache RocketMQ 5.5.1 rejects it with NO_PERMISSION; earlier releases return it to anybody who may read the named topic.", "Tools that name the original topic of a retried message keep working, and the permission is checked on the stored message.", nil},
	{"view-inside", "query", Deliberate, "VIEW_MESSAGE_BY_ID with an offset inside a message fails with SYSTEM_ERROR. Apache RocketMQ returns bytes that are not a message.", "Clients cannot decode such bytes.", nil},
	{"offset-queue-bounds", "offset", Deliberate, "A consumer offset for an impossible queue ID is rejected with INVALID_PARAMETER. Apache RocketMQ stores it.", "Only a faulty client sends such an ID, and it could fill the offset table.", nil},
	{"filter-before-topic", "filter", Deliberate, "An SQL92 subscription is registered even if its topic does not exist yet, as in Apache RocketMQ 5.5.0. In 5.5.1, pulls fail with FILTER_DATA_NOT_EXIST until the next heartbeat.", "A consumer that starts before its topic does not wait.", nil},
	{"phantom-queues", "query", Deliberate, "A query about a queue of an unknown topic does not create that consume queue. Apache RocketMQ creates it.", "Queries must not be able to fill the disk.", nil},
	{"store-full-remark", "send", Deliberate, "When a send is rejected with SERVICE_NOT_AVAILABLE, the remark ends with the cause.", "The operator sees which partition or file is affected.", nil},
	{"send-malformed", "send", Deliberate, "Empty, truncated or oversized batches fail with MESSAGE_ILLEGAL, and a malformed DELAY fails with SYSTEM_ERROR and a short remark. Apache RocketMQ responds with SYSTEM_ERROR and an exception text. A batch of more than about maxMessageSize/64 messages also fails; messages with a UNIQ_KEY are too large to reach that number.", "Both servers reject malformed sends, and a batch of tiny messages must not exhaust memory.", nil},
	{"send-properties", "send", Deliberate, "Message properties with the same name are all stored, in the client's order. Apache RocketMQ keeps the last value of each name, in hash map order.", "Correct clients cannot notice, because they keep properties in a map.", nil},
	{"host-flags", "send", Deliberate, "A message's IPv6 host flags are derived from its actual hosts. Apache RocketMQ also copies the client's flags, and can then write a record with inconsistent lengths.", "Every stored record must be readable.", nil},
	{"uniq-key-form", "send", Deliberate, "A UNIQ_KEY that the Broker generates has 32 characters on IPv4.", "Clients accept both lengths.", nil},
	{"send-wait", "send", Deliberate,
		"A send with the property WAIT=false waits for the fsync and for slaves like any other, and is rejected if too few replicas are in " +
			"sync. A one-way send is stored even then. Apache RocketMQ responds SEND_OK to WAIT=false at once, except in DLedger mode, and " +
			"drops other one-way sends while too few replicas are in sync.",
		"rocketmq-spring up to 2.2.1 sends WAIT=false by default, so a failover or power loss would lose acknowledged messages.", nil},
	{"sync-sendback", "send", Deliberate,
		"A message that a consumer sends back, or sends to its retry topic, is on disk before the response, even with ASYNC_FLUSH. Apache " +
			"RocketMQ does not wait for the flush. A send to a retry topic waits at least 20 s for synchronous slaves, because consumers ignore " +
			"FLUSH_SLAVE_TIMEOUT.",
		"An acknowledged message must not be lost.", nil},
	{"filter-errors", "filter", Deliberate, "An invalid SQL92 expression is rejected with the position and the reason, where Apache RocketMQ returns its parser's exception. Expressions can be nested at most 1000 levels deep.", "The error says what to correct.", nil},
	{"filter-incomplete", "filter", Deliberate,
		"An SQL92 expression with text after a valid beginning, such as LIKE, arithmetic or a condition without AND, is invalid. Apache RocketMQ " +
			"ignores that text. Both accept surplus closing parentheses and a comment at the end. A pull that carries an invalid expression " +
			"fails with SUBSCRIPTION_PARSE_FAILED, where Apache RocketMQ returns all messages.",
		"The group would skip messages, or get messages that it has not subscribed to, without an error.", nil},
	{"queue-units", "query", Deliberate, "QUERY_CONSUME_QUEUE continues into the consume queue's next file, and stops after 10,000 entries or 8 MiB of extension data; Apache RocketMQ stops at the end of the file. With enableConsumeQueueExt=false it shows existing extension data, which Apache RocketMQ reports as lost.", "The response is bounded and does not depend on the file size.", nil},
	{"filter-bits", "filter", Deliberate, "A Broker with expectConsumerNumUseFilter above 27,000 does not start. Apache RocketMQ starts.", "The filter bitmap might not fit into a consume queue extension entry.", nil},
	{"filter-file", "filter", Deliberate, "An unreadable entry in consumerFilter.json is dropped with a warning. Apache RocketMQ drops the whole file.", "The other consumer groups keep their filters.", nil},
	{"offset-at-creation", "offsets", Deliberate,
		"A new consumer group that starts at the latest offset gets the messages since its creation, in the topics of its first subscription " +
			"(docs/develop/consumer-groups.md). The group attribute consume.from chooses another start, and consume.topics gives a group a lag before " +
			"its first start. Apache RocketMQ starts at the end of the queue when the consumer asks, and rejects both attributes.",
		"Messages sent between a group's creation and the start of its consumers would be lost.", nil},
	{"offset-at-subscription", "offsets", Deliberate,
		"In other topics, a push consumer group that starts at the latest offset starts where each queue ended at its heartbeat, and at the beginning " +
			"of queues added later. So does a broadcasting client's first GET_MAX_OFFSET within 90 s of that heartbeat. A lite pull " +
			"(4.6.1 or later) or Go pull consumer without an offset is served from where the queue ended at its first offset query, or its " +
			"heartbeat if broadcasting. That needs a first pull within 20 minutes on the same connection, and no seek. The Broker keeps " +
			"65,536 such starts and as many queues of running broadcasting consumers, and warns beyond that. " +
			"A push consumer whose offset query overtakes its heartbeat is served in the same way. " +
			"Push and Go consumers log the harmless warning `[BUG] pull message result maybe data wrong` for that pull. " +
			"Apache RocketMQ uses the end at the time of the query (docs/reference/migration.md#where-consumers-start).",
		"Messages sent between a group's subscription and its first offset query would be lost.", nil},
	{"offset-in-memory", "offsets", Deliberate,
		"A consumer group without a committed offset starts at 0 only if the queue's first message still exists and is recent " +
			"(docs/reference/migration.md#where-consumers-start). Apache RocketMQ checks whether that message is in the page cache, and on JDK " +
			"17 or later always starts at 0.",
		"Upstream treats starting at 0 in an old queue as a bug (apache/rocketmq#4909, #4910), and clients cannot rely on the page cache.", nil},
	{"topic-again", "offsets", Deliberate, "After a topic is deleted and re-created, its consumers are moved to the first new message, with the same response as after an offset reset. In Apache RocketMQ they continue at their old offsets and skip that many messages.", "The first messages of the new topic would be lost.", nil},
	{"topic-removed", "offsets", Deliberate,
		"The messages of a deleted topic stay deleted, including pending delayed and scheduled ones, which Apache RocketMQ delivers. There, " +
			"the others can also reappear in a re-created topic after a crash or promotion. In both, retries other than those of POP are still " +
			"delivered.",
		"A crash or failover must not undo a deletion, and a new topic must not receive the messages of a deleted one.", nil},
	{"topic-spread", "offsets", Deliberate,
		"When UPDATE_AND_CREATE_TOPIC adds an existing topic to another Broker, the topic's consumer groups start at the first message on that " +
			"Broker. In Apache RocketMQ they may start at the end. While a master in the route does not respond, all groups start at the first " +
			"message, for up to 24 hours, and the response has a warning. " +
			"With rocketd NameServers, that includes a replica group that has been down for less than 24 hours and was not drained.",
		"Messages that reach the new Broker before the consumers do would be lost.", nil},
	{"unread-queues", "offsets", Deliberate, "GET_CONSUME_STATS and GET_BROKER_CONSUME_STATS also list queues beyond the topic's queue count that hold messages which the group has not consumed. GET_TOPIC_STATS_INFO lists removed queues only for rocketd's own tools. The lag metrics include these messages, and the response to the request that reduced the read queues reports them. Apache RocketMQ omits them.", "With a reported lag of 0, unread messages would expire unnoticed.", nil},
	{"correction-keeps", "offsets", Deliberate, "QUERY_CORRECTION_OFFSET ignores the groups in filterGroups. Apache RocketMQ deletes their offsets.", "A consumer group without offsets can skip its backlog.", nil},
	{"broadcast-places", "offsets", Deliberate,
		"The Broker tracks the offsets of each client in a broadcasting group. An offset reset reaches all known clients, even offline ones. A " +
			"push consumer that does not follow PULL_OFFSET_MOVED then gets PULL_RETRY_IMMEDIATELY. The group's progress is that of its slowest " +
			"client. In Apache RocketMQ, only one client learns of each queue's reset, and the progress is the group's stored offset, which is " +
			"missing or stale, so the lag grows forever.",
		"Clients would miss a requested replay, and the reported progress would describe no client.", nil},
	{"subscription-hold", "offsets", Deliberate,
		"Each member of a group is served with its own filter. A message that only another member subscribes to is set aside for it in an " +
			"added queue of the retry topic, or else its queue waits (docs/reference/subscription-hold.md). A new filter waits for the slaves, and " +
			"a consumer without a heartbeat is queried for its own. Apache RocketMQ serves the group's last filter and skips such messages, as " +
			"rocketd does with subscription.hold=false, an attribute that Apache RocketMQ rejects.",
		"A rolling deployment that changes a subscription must not lose messages.", nil},
	{"broadcast-offsets", "offsets", Deliberate, "With enableBroadcastOffsetStore, the Broker tracks at most 100,000 broadcasting clients, and none whose ID is longer than 255 bytes. Apache RocketMQ tracks every client that a request names.", "Requests must not be able to exhaust memory.", nil},
	{"reply-packing", "relay", Deliberate, "A stored reply message keeps the compression flags of its body. Apache RocketMQ stores it without them.", "Consumers need the flags to decompress the body.", nil},
	{"relay-form", "relay", Deliberate, "When the Broker relays a client's response, it uses its own header format (JSON or binary). Apache RocketMQ keeps the client's format.", "Receivers detect the format of each frame.", nil},
	{"reset-repeated", "offsets", Deliberate,
		"After a reset, commits of the old offset are ignored. For two minutes, a pull that skips ahead on another connection is moved again, " +
			"unless it follows a seek. Apache RocketMQ moves it once.",
		"The response can be lost, and the Go, Java 4.x and lite pull clients still commit their old offset after it. Either would undo the reset.", nil},
	{"client-failures", "offsets", Deliberate,
		"A QUERY_CONSUMER_OFFSET error other than QUERY_NOT_FOUND gives a Java 4.x client no offset, and a C++ or Go client -2, which it " +
			"cannot commit. Java 4.x and Go pulls at -1 start at the group's offset. A Go client's failed GET_CONSUMER_LIST_BY_GROUP gets no " +
			"response, unless the group is empty or forbidden (docs/reference/proxy.md#failed-requests). Apache RocketMQ returns the error.",
		"These clients take an error response for a missing offset or an empty group, and skip or replay messages.", nil},
	{"sendback-go", "send", Deliberate, "A Go client gets no response to a CONSUMER_SEND_MSG_BACK that fails, and tries again after its timeout. " +
		"If retention has deleted the message, every client gets the error. Apache RocketMQ responds with the error.",
		"That client takes any response for a success, and commits the offset of a message that was neither consumed nor stored for a retry.", nil},
	{"sendback-lost", "offsets", Deliberate, "After a power loss or a promotion, CONSUMER_SEND_MSG_BACK fails if the message at its offset does not have its originMsgId. Apache RocketMQ retries whichever message is there.", "A message of any topic can reuse the offset of a lost one, and would reach the wrong consumer group.", nil},
	{"offsets-beyond", "offsets", Deliberate,
		"After a loss of messages, offsets past a queue's end are lowered, and the known consumers that hold one are reset, unless they have just " +
			"queried it or called the lite pull consumer's seek. Until then their commits of such offsets are ignored. In Apache RocketMQ they skip new messages.",
		"Every new message must reach its consumer group.", nil},
	{"reset-without-force", "offsets", Deliberate,
		"A reset by time with isForce=false only moves consumers back, as in 4.x. Apache RocketMQ 5.x ignores that field when it resets on the Broker.",
		"It would skip the backlog of a group that has not reached that time.", nil},
	{"slave-queue-ends", "offsets", Deliberate, "A slave fetches the max offsets of the queues whose messages have all expired. In Apache RocketMQ, a slave that started with an empty store lacks these queues, and restarts them at offset 0 when it becomes master.", "Prevents a loss: consumers and the timer would skip the new messages below their old offsets.", nil},
	{"offsets-held", "offsets", Deliberate, "Consumer offsets are saved only after the commit log has been flushed up to that moment. Apache RocketMQ saves them immediately, so a power loss can keep an offset but drop the messages that the consumer produced, or sent back for retry, before committing it.", "After such a power loss, the consumer receives its input message again.", nil},
	{"tool-changes", "offsets", Deliberate,
		"Admin changes to offsets and queues, and a new group's start at the latest offset, are on disk before the response. A running " +
			"consumer learns of a reset even if the Broker restarts first. Apache RocketMQ saves offsets every 5 seconds and forgets pending " +
			"resets at a restart.",
		"A change that was reported as done must survive a restart.", nil},
	{"pull-empty-fields", "pull", Deliberate, "The response to a rejected pull has no extFields member. Apache RocketMQ sends an empty one.", "Clients do not read it.", nil},
	{"fast-failure", "remoting", Deliberate, "rocketd has no thread pool queues, and never responds with [TIMEOUT_CLEAN_QUEUE] or [PCBUSY_CLEAN_QUEUE]. When a commit log write stalls, other sends get SYSTEM_BUSY after osPageCacheBusyTimeOutMills, or 1.5 s on its connection, instead of 200 ms. Those of its first 20 ms wait for the disk.", "An idle server never reports that it is busy.", nil},
	{"frame-bounds", "protocol", Deliberate, "The server closes a connection that sends more than 4096 ext fields; a large frame at less than 256 KiB/s, after 3 s, while other frames wait for serverMaxLongFrameBytes; a header above 64 KiB that is not strict JSON; or binary header entries that overrun their section.", "Untrusted input must not exhaust memory.", nil},
	{"request-memory", "protocol", Deliberate, "All requests share 512 MiB (serverMaxRequestMemoryBytes) for large bodies, the data decoded from them, and large unread responses. A request fails with SYSTEM_BUSY after waiting 3 s for memory, or 18 s if other requests are still getting some. A Broker registration that decompresses to more than 64 MiB is rejected.", "Untrusted input must not exhaust memory.", nil},
	{"remark-empty", "protocol", Deliberate, "An empty remark is omitted from a response. Apache RocketMQ sometimes includes it.", "Clients treat both the same.", nil},
	{"panic-text", "remoting", Deliberate, "An internal server failure returns SYSTEM_ERROR with a short remark. Apache RocketMQ returns the exception text.", "Responses should not expose internals.", nil},
}
