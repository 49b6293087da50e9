// SPDX-License-Identifier: Apache-2.0

// ledger_config.go: differences in configuration, TLS and metrics.

package compat

var configLedger = []Entry{
	{"config-allow-list", "admin", Deliberate,
		"Configuration updates change only an allow list of keys, addresses only from trusted hosts, and reject line breaks " +
			"(docs/reference/configuration.md#change-a-key-at-run-time). Apache RocketMQ uses a short deny list. A changed listenPort lasts until the " +
			"restart. Changing a Broker key of a component that rocketd lacks succeeds with a remark. A Broker saves only the keys whose value changes.",
		"CVE-2023-33246 and CVE-2023-37582.", nil},
	{"config-not-saved", "admin", Deliberate, "If an update of a Broker's, NameServer's or controller's configuration takes effect but is not saved to a file, the successful response has a remark that says so. rocketd's mqadmin and console show it as a warning; Apache RocketMQ's tools ignore it.", "The next restart undoes the change.", nil},
	{"config-java-defaults", "conf", Deliberate,
		"Keys such as cleanFileForciblyEnable and inSyncReplicas have a safer default only while they are not set. Apache RocketMQ " +
			"sets them all when updateBrokerConfig rewrites broker.conf; migrate check names those that it finds.",
		"The file does not say who has set a key, and an operator's choice must win.", nil},
	{"config-refuses", "conf", Deliberate,
		"A value with a trailing comment, quotes, a percent sign, odd whitespace or a disk ratio such as 0.85 is read as intended, with a " +
			"warning; names and secrets stay literal. An invalid value leaves the default with a warning, or stops the start if it affects " +
			"retention, identity or addresses. Apache RocketMQ silently keeps its defaults, and a negative fileReservedTime deletes its " +
			"messages instead of stopping the start.",
		"A typo must not silently change a production setting.", nil},
	{"config-security", "conf", Deliberate,
		"Startup fails if a security key is misspelled, is part of another key's value or is an argument or property without effect, if a " +
			"security switch is not a boolean, or if the internal credentials are incomplete. A key that only another kind of server reads " +
			"causes a warning (docs/reference/configuration.md). Apache RocketMQ ignores such settings and runs unprotected.",
		"A typo must not leave a server open.", nil},
	{"proxy-files", "conf", Deliberate,
		"A Proxy starts without rmq-proxy.json or broker.conf, and a null or empty number or boolean keeps its default; Java needs both " +
			"files, and reads 0 or false. The Broker's namesrvAddr, or NAMESRV_ADDR in cluster mode, overrides that of rmq-proxy.json; in Java " +
			"it is the reverse. The sample broker.conf does not rename an existing store (docs/reference/proxy.md#configuration-files).",
		"Existing rocketd installations keep working.", nil},
	{"proxy-second-port", "grpc", Deliberate, "Routes keep a gRPC client of remotingListenPort (8080) on that port, instead of sending it to grpcServerPort. If the port is in use, the Proxy starts with a warning instead of failing. With --enable-proxy=auto it is opened only if rmq-proxy.json sets the key.", "Several Proxies on one host may differ only in grpcServerPort.", nil},
	{"proxy-remoting", "grpc", Deliberate,
		"The Proxy also serves remoting clients in local mode, and requests without a broker name where the Broker is certain " +
			"(docs/reference/proxy.md#remoting-clients). Unlike the Java Proxy, it relays heartbeats, member lists, client checks, pops, acks " +
			"and changes of invisible time, and leaves checking recalls to the Broker. A send to an unknown Broker gets SYSTEM_ERROR. Routes " +
			"include static topics' mappings, and default to the address that the client connected to; remotingAccessAddr may include a port.",
		"Older Java clients and the Go client work, and a consumer group can mix clients of the Proxy and of the Brokers.", nil},
	{"proxy-remoting-acl", "grpc", Deliberate,
		"The Proxy verifies a remoting client's signature and forwards the request on that user's behalf. Without authenticationEnabled it " +
			"forwards requests unsigned, unless enableAclRpcHookForClusterMode is set. The IP whitelist never applies to its clients.",
		"A client must not gain the permissions of the Proxy's credentials or address.", nil},
	{"proxy-features", "grpc", Deliberate, "In rmq-proxy.json, metricCollectorMode, namesrvDomain, sendLatencyEnable, initAuthenticationUser and migrateAuthFromV1Enabled have no effect, and cause a warning.", "These features of the Java Proxy are not implemented.", nil},
	{"metrics-local", "metrics", Deliberate, "Without metricsExporterType, a Broker serves health checks and metrics on localhost (LOCAL) if the port is free. Apache RocketMQ serves none.", "Health checks and monitoring work without configuration.", nil},
	{"metrics-exporters", "metrics", Deliberate, "With metricsExporterType=OTLP_GRPC or LOG, histograms have no minimum and maximum, and deltas that a collector rejected are included in the next export. Invalid exporter settings cause a warning and fall back to LOCAL, as do both types on macOS. With PROM, metricsInDelta adds no label.", "Metrics are recorded once, in the form that Prometheus needs. On macOS, the OpenTelemetry SDK contains code that starts processes.", nil},
	{"metrics-lag", "metrics", Deliberate, "A consumer group's lag metrics remain after its last consumer disconnects; " +
		"Apache RocketMQ omits them until a consumer returns. " +
		"Messages that the tag or SQL92 filter of its last consumers excludes do not count as lag, unless they have a tag in consume.tags. " +
		"Scrapes count the matching messages incrementally; Apache RocketMQ samples each queue again, and SQL92 filters only by their bitmaps.",
		"A lag alert must not resolve because all consumers are down.", nil},
	{"metrics-pop", "metrics", Deliberate, "The POP buffer metrics are 0, because each pop is stored before its response; Apache RocketMQ scans its buffer every 5 ms, even when empty. A record of the revive topic is counted once in rocketmq_pop_revive_out_message_total. Apache RocketMQ counts waiting records at every scan, and its revive lag includes processed acknowledgements until the next pop's invisible time ends.", "The metrics describe what the Broker actually does.", nil},
	{"metrics-put-latency", "metrics", Deliberate, "In the runtime info, putMessageDistributeTime, putLatency99, putLatency999 and putMessageEntireTimeMax measure a stored send from arrival to response; Apache RocketMQ measures only the time in the store. The percentiles have coarser buckets. getMessageEntireTimeMax is always 0.", "The values come from the request histogram, so sends and pulls need no extra clock read.", nil},
	{"metrics-zero", "metrics", Deliberate, "The counters of a topic's messages, scheduled messages, dead letters, committed and rolled-back transactions, and send responses are exported as 0 before their first event. In Apache RocketMQ they appear with the first event.", "Prometheus sees no increase in a series that starts at 1, so an alert would miss the first dead letters.", nil},
	{"metrics-limit", "metrics", Deliberate, "Series beyond metricsOtelCardinalityLimit are dropped and counted; Apache RocketMQ sums them into one overflow series. Requests with unknown codes share the label request_code=\"unserved\"; Apache RocketMQ creates a series for every code that a client sends.", "Every series keeps describing a real topic or group.", nil},
	{"proxy-protocol", "remoting", Deliberate, "The PROXY protocol is accepted only from proxyProtocolTrustedAddresses; other connections that use it are closed. Apache RocketMQ trusts every sender. The client address in the header also becomes a message's born host, where Apache RocketMQ stores the load balancer's. TLV fields are ignored.", "A forged header would bypass every address-based rule. Ignoring its address would give every client the load balancer's permissions, and bypass the policies that deny its own address.", nil},
	{"tls-files", "remoting", Deliberate, "Startup fails if tls.server.mode has an unknown value, if tls.server.need.client.auth has one while tls.server.authClient=true, or if a TLS file is missing or does not match. Apache RocketMQ treats such values as permissive and none, serves only plaintext if a file is missing, and fails every handshake if the key does not match the certificate.", "An operator who configures TLS gets either TLS or an error.", nil},
	{"tls-strength", "remoting", Deliberate, "TLS versions below 1.2 and insecure cipher suites are dropped from tls.protocols and tls.ciphers with a warning, and startup fails if none remain. Peer certificates signed with SHA-1 are rejected. tls.ciphers does not restrict the three TLS 1.3 suites, and a warning says so. Apache RocketMQ uses whatever is configured.", "SHA-1 signatures can be forged, and old TLS versions are broken. Go cannot restrict the TLS 1.3 suites, which are all secure.", nil},
	{"tls-implied", "remoting", Deliberate,
		"Unless those keys are set, a key, certificate or CA path ends tls.test.mode.enable and tlsTestModeEnable, and " +
			"tls.server.need.client.auth=require selects tls.server.mode=enforcing. Required client certificates also apply to the Proxy's remoting " +
			"port, to gRPC without grpcClientCertificateOptional, and to /metrics without metricsCredentials. A Proxy without a certificate uses " +
			"tls.server.certPath. Apache RocketMQ ignores the files in its default test mode, serves plaintext clients, and never requests a certificate " +
			"from gRPC clients.",
		"A required certificate must not have a way around it.", nil},
	{"tls-renewal", "remoting", Deliberate, "A certificate is reloaded when any of its files changes. Apache RocketMQ waits until both the key and the certificate have changed.", "Most renewals keep the key.", nil},
	{"tls-keys", "remoting", Deliberate, "The tls.* properties can also be set in broker.conf and namesrv.conf, and all of them in tls.config.file. Apache RocketMQ reads tls.server.mode and tls.enable only as system properties.", "A Broker that is configured to enforce TLS must not run without it.", nil},
	{"path-syntax", "conf", Deliberate,
		"Quotes around a path are removed and a leading ~ is the home directory, with a warning, unless the path exists as written. " +
			"Apache RocketMQ takes both literally.",
		"The store would be below the working directory, and so outside its volume.", nil},
	{"sample-paths", "conf", Deliberate,
		"The samples for DLedger and controller mode store their data in ~/rmqstore, unless it is already in /tmp/rmqstore. Those of " +
			"Apache RocketMQ always use /tmp/rmqstore.",
		"A reboot empties /tmp on many systems.", nil},
	{"properties-utf8", "conf", Deliberate, "A configuration file in valid UTF-8 is read as UTF-8, with or without a byte-order mark, and a UTF-16 file is read with a warning. Apache RocketMQ reads ISO-8859-1, and then loses the first key or all keys.", "The server should read what the editor saved.", nil},
}
