// SPDX-License-Identifier: Apache-2.0

// ledger_namespace.go: differences in how the servers treat the namespace of a request.

package compat

var namespaceLedger = []Entry{
	{"namespace-declared", "protocol", Deliberate,
		"A namespace (namespaceV2, or that of gRPC) that mqadmin updateNamespace has declared has its own topics and groups, stored as " +
			"ns%name with the settings of the plain names that it has used, " +
			"and NameServers respond with their routes. The declaration is a system topic without queues. Java ignores the " +
			"namespace, so its NameServers and Brokers do not serve a declared one. After a declaration or its deletion, a consumer's " +
			"commit of an offset from the other queue is rejected, and its pull gets PULL_OFFSET_MOVED.",
		"Otherwise a consumer of one namespace takes the messages of another.", nil},
	{"namespace-owners", "protocol", Deliberate,
		"A topic or consumer group that did not exist at the upgrade belongs to the first undeclared namespace that uses it. Requests of " +
			"another namespace are rejected with 16, as are those for another declared namespace's ns%name. Requests without a namespace pass. " +
			"Java serves all of them. A producer with a namespace gets transaction checks only for the topics that its namespace may have sent to.",
		"Two namespaces would share messages and offsets without noticing it.", nil},
}
