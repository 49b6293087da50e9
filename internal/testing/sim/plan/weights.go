// SPDX-License-Identifier: Apache-2.0

// weights.go: the faults that concern each workload. They get about a third of a plan's faults, because a rare workload
// would otherwise seldom meet them.

package plan

import (
	"slices"

	"rocketd/internal/testing/sim/workload"
)

// concerns groups the workloads by the state that they depend on.
var concerns = []struct {
	workloads []string
	kinds     []Kind
}{
	{ // the end of the commit log, and the offsets that consumers hold
		[]string{"plain", "batch", "own-offsets", "late-restart", "broadcast", "rebalance", "light-queue", "route"},
		[]Kind{StallCrash, LagCrash, PowerLoss, Promote},
	},
	{ // the timer
		[]string{"scheduled", "recall", "recall-backlog", "recreate-pending"},
		[]Kind{ClockStep, DamageWheel, Backlog, CrashLoop, Elect},
	},
	{ // checkpoints beside the commit log
		[]string{"delay", "delay-steady", "retry", "transaction", "transaction-slow", "pop"},
		[]Kind{SaveCrash, CrashAtWrite, CrashLoop, Elect, Drain},
	},
	{ // sessions, locks and subscriptions
		[]string{"lock", "pop-ordered", "lite", "rebalance", "resubscribe", "filter", "broadcast"},
		[]Kind{ClientCrash, Elect, Reset, Pause, RestartAll},
	},
	{ // replicated metadata
		[]string{"acl", "admin", "auto-create", "mqadmin", "namespaces", "recreate", "recreate-pending", "reset", "pop-latest"},
		[]Kind{LagCrash, SaveCrash, FullDisk, FailoverLoop, Promote},
	},
	{ // requests whose responses are lost
		[]string{"dedup", "route", "grpc", "grpc-local", "proxy-remoting"},
		[]Kind{Reset, OneWay, Pause, SlowDisk, Elect},
	},
	{ // the archive's owner, and each replica's objects
		[]string{"archive", "archive-unconsumed"},
		[]Kind{ReplaceDisk, RestoreDisk, Promote, FullDisk},
	},
	{ // queues without a record in the commit log
		[]string{"light-queue", "lite"},
		[]Kind{IdleRebuild},
	},
}

// relevantKinds lists each kind once for each of the plan's workloads that it concerns.
func (p Plan) relevantKinds() (kinds []Kind) {
	for _, name := range p.Workloads {
		for _, c := range concerns {
			if slices.Contains(c.workloads, name) {
				kinds = append(kinds, c.kinds...)
			}
		}
	}
	return slices.DeleteFunc(kinds, func(k Kind) bool { return !k.appliesTo(p) })
}

// canDrain reports whether a drain has something to wait for, and can finish. Three workloads leave topics without consumers.
func (p Plan) canDrain() bool {
	drainable := slices.ContainsFunc(p.Workloads, func(name string) bool { return slices.Contains(workload.Drainable, name) })
	unconsumed := slices.Contains(p.Workloads, "admin") || slices.Contains(p.Workloads, "auto-create") || slices.Contains(p.Workloads, "namespaces")
	return drainable && !unconsumed && !p.HasRoutes() && !p.HasArchive()
}
