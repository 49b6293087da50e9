// SPDX-License-Identifier: Apache-2.0

// The rows of the matrix.

package clients

// suite is a configuration of the servers, with the scenarios that run on it at the same time.
type suite struct {
	id         string
	replicated bool
	defaults   bool // the Brokers get only their names, addresses and voters
	acl        int  // the version of ACL, or 0
	tls        bool
	keys       fields                  // for broker.conf
	disrupt    func(*deployment) error // runs once, when all cells are ready
	scenarios  []*scenario
}

type scenario struct {
	id    string
	title text
	needs feature
	path  path
	run   func(*cell)
}

// of resolves usualPath.
func (p path) of(c *client) path {
	switch {
	case p != usualPath:
		return p
	case c.has(remotingProtocol):
		return direct
	}
	return localProxy
}

var suites = []*suite{
	{id: "messages", keys: fields{"enableLmq": "true", "enableMultiDispatch": "true"}, scenarios: []*scenario{
		{"sync", text{"Synchronous send", "同步发送"}, 0, usualPath, sendAndConsume("sync")},
		{"async", text{"Asynchronous send", "异步发送"}, asyncSends, usualPath, sendAndConsume("async")},
		{"oneway", text{"One-way send", "单向发送"}, remotingProtocol, usualPath, sendAndConsume("oneway")},
		{"batch", text{"Batch send", "批量发送"}, batchSends, usualPath, sendBatch},
		{"ordered", text{"Ordered messages", "顺序消息"}, 0, usualPath, orderedMessages},
		{"delayed", text{"Delay level", "延时级别"}, delayLevels, usualPath, delayedMessage},
		{"scheduled", text{"Scheduled message", "定时消息"}, scheduling, usualPath, scheduledMessage},
		{"recall", text{"Recall", "撤回"}, recall, usualPath, recalledMessage},
		{"priority", text{"Priority messages", "优先级消息"}, priorities, usualPath, priorityMessages},
		{"lite", text{"Lite topics", "Lite 主题"}, liteTopics, clusterProxy, liteMessages}, // Java has them only in cluster mode
		{"reply", text{"Request-reply", "请求-应答"}, requestReply, usualPath, requestAndReply("done")},
		{"reply-empty", text{"Reply without a body", "没有消息体的应答"}, emptyReplies, usualPath, requestAndReply("")},
		{"broadcast", text{"Broadcasting over remoting", "Remoting 广播消费"}, remotingProtocol, usualPath, broadcasting},
		{"tags", text{"Tag filter", "Tag 过滤"}, 0, usualPath, tagFilter},
		{"sql", text{"SQL92 filter", "SQL92 过滤"}, sqlFilters, usualPath, sqlFilter},
		{"retry", text{"Retry", "重试"}, 0, usualPath, retry("push")},
		{"retry-simple", text{"Retry, simple consumer", "重试，SimpleConsumer"}, simpleConsumers, usualPath, retry("simple")},
		{"retry-cluster", text{"Retry, cluster Proxy", "重试，集群模式 Proxy"}, 0, clusterProxy, retry("push")},
		{"dead-letter", text{"Dead-letter queue", "死信队列"}, 0, usualPath, deadLetter},
		{"slow-listener", text{"Listener that takes 70 s", "监听器耗时 70 秒"}, pushConsumers, usualPath, slowListener},
		{"bodies", text{"Bodies around 4 KiB from all clients", "所有客户端发送的 4 KiB 上下的消息体"}, 0, usualPath, bodies("push", "")},
		{"bodies-simple", text{"Bodies, simple consumer", "消息体，SimpleConsumer"}, simpleConsumers, usualPath, bodies("simple", "")},
		{"bodies-cluster", text{"Bodies, cluster Proxy", "消息体，集群模式 Proxy"}, 0, clusterProxy, bodies("push", "")},
		{"lz4", text{"LZ4 bodies from Java", "Java 发送的 LZ4 消息体"}, lz4AndZstd, usualPath, bodies("push", "LZ4")},
		{"zstd", text{"ZSTD bodies from Java", "Java 发送的 ZSTD 消息体"}, lz4AndZstd, usualPath, bodies("push", "ZSTD")},
		{"txn", text{"Transaction commit and rollback", "事务提交与回滚"}, transactions, usualPath, commitAndRollback},
		{"txn-check", text{"Transaction check", "事务回查"}, transactions, usualPath, checkedTransactions},
		{"txn-slow", text{"Commit after an undecided check", "回查未决后提交"}, transactions, usualPath, slowTransaction(unknown)},
		{"txn-late", text{"Commit after a check's rollback", "回查回滚后提交"}, transactions, usualPath, slowTransaction(rollback)},
	}},
	{id: "acl1", acl: 1, scenarios: []*scenario{
		{"acl1", text{"ACL 1.0: send, consume, retry", "ACL 1.0：发送、消费、重试"}, accessKeys, usualPath, retry("push")},
		{"acl1-rejected", text{"ACL 1.0: rejected sends", "ACL 1.0：拒绝发送"}, accessKeys, usualPath, rejectedSends},
	}},
	{id: "acl", acl: 2, scenarios: []*scenario{
		{"acl", text{"ACL 2.0: send, consume, retry", "ACL 2.0：发送、消费、重试"}, accessKeys, usualPath, retry("push")},
		{"acl-rejected", text{"ACL 2.0: rejected sends", "ACL 2.0：拒绝发送"}, accessKeys, usualPath, rejectedSends},
	}},
	{id: "tls", tls: true, scenarios: []*scenario{
		{"tls", text{"Enforced TLS", "强制 TLS"}, encryption, usualPath, sendAndConsume("sync")},
	}},
	{id: "restart", disrupt: (*deployment).restart, scenarios: disrupted("restart", text{"Restart", "重启"})},
	{id: "elect", replicated: true, disrupt: (*deployment).electMaster, scenarios: append(disrupted("elect", text{"`electMaster`", "`electMaster`"}),
		&scenario{"elect-ordered", text{"`electMaster`, ordered messages", "`electMaster`，顺序消息"}, 0, usualPath, orderedTraffic},
		&scenario{"elect-reply", text{"`electMaster`, pending reply", "`electMaster`，等待中的应答"}, requestReply, usualPath, pendingReply},
	)},
	{id: "rolling", replicated: true, disrupt: (*deployment).restart, scenarios: disrupted("rolling", text{"Rolling restart", "滚动重启"})},
	{id: "relay", replicated: true, keys: fields{"shutdownRelayMillis": "35000"}, disrupt: (*deployment).restartMaster, scenarios: []*scenario{
		{"relay", text{"Restart with `shutdownRelayMillis`", "带 `shutdownRelayMillis` 的重启"}, 0, usualPath, relayedTraffic},
	}},
}

// disrupted returns the scenarios that run across every disruption.
func disrupted(id string, title text) []*scenario {
	return []*scenario{
		{id + "-direct", title.plus(text{", no Proxy", "，直连"}), remotingProtocol, direct, normalTraffic},
		{id + "-local", title.plus(text{", local Proxy", "，本地模式 Proxy"}), 0, localProxy, normalTraffic},
		{id + "-cluster", title.plus(text{", cluster Proxy", "，集群模式 Proxy"}), 0, clusterProxy, normalTraffic},
		{id + "-txn", title.plus(text{", open transaction", "，未决事务"}), transactions, usualPath, openTransaction},
	}
}
