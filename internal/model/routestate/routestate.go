// SPDX-License-Identifier: Apache-2.0

// Package routestate defines the names under which routes store their state in a cluster, for the tools that display it.
package routestate

// GroupPrefix followed by a route's name is the consumer group whose source offsets show the route's progress.
const GroupPrefix = "ROUTE_"

// Namespace is the routes' namespace in the NameServer KV config.
const Namespace = "ROUTE"

// Keys in Namespace. NameKey holds the cluster's name. The others are stored in the target and are followed by the
// source's name: ChoiceKey holds the topic selector; PlanKey and TroubleKey, further followed by ":" and a topic, hold
// that topic's queue mapping and current error.
const (
	NameKey    = "name"
	ChoiceKey  = "topics:"
	PlanKey    = "queues:"
	TroubleKey = "trouble:"
)
