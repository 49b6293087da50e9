// SPDX-License-Identifier: Apache-2.0

// Package migrate decides which entries of compat.Ledger concern a Broker, from its configuration and store.
// A difference that makes the start fail or warn needs no rule, because the dry run of `migrate check` reports it.
package migrate

import (
	"fmt"
	"slices"
	"strings"

	"rocketd/compat"
)

// rule describes a ledger entry that can harm a working deployment.
type rule struct {
	id      string
	applies func(*Broker) bool
	effect  string // who is affected, and how
	action  string
}

func (r rule) text(separator string) string {
	return r.id + ": " + r.effect + separator + "What to do: " + r.action
}

// listOf joins the first items, and counts the others.
func listOf(items []string) string {
	const maxNamed = 20
	if len(items) <= maxNamed {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s, and %d more", strings.Join(items[:maxNamed], ", "), len(items)-maxNamed)
}

// Detected returns a list item for each difference that concerns b. Those that can harm come first.
func Detected(b *Broker) (texts []string) {
	if b.gainsSyncFlush() {
		texts = append(texts, flushDefault(b.MeasureFsync()).text("\n    "))
	}
	if written := b.writtenJavaDefaults(); written != nil {
		texts = append(texts, javaDefaults(written).text("\n    "))
	}
	if b.backlogCanStopProducers() {
		texts = append(texts, retentionBacklog(b).text("\n    "))
	}
	if len(b.InvalidFilters) > 0 {
		texts = append(texts, filterIncomplete(b).text("\n    "))
	}
	for _, r := range slices.Concat(java4Defaults, rules) {
		if r.applies(b) {
			texts = append(texts, r.text("\n    "))
		}
	}
	for _, entry := range compat.Ledger {
		if entry.Area == "grpc" && !b.HasProxy {
			continue
		}
		if slices.ContainsFunc(relatedKeys[entry.ID], b.changes) {
			texts = append(texts, entry.ID+": "+entry.What)
		}
	}
	return texts
}

// Undetectable returns a list item for each group of differences that depend only on what clients and scripts do.
func Undetectable() (texts []string) {
	for _, group := range undetectable {
		texts = append(texts, group.text+" ("+strings.Join(group.ids, ", ")+")")
	}
	return texts
}

// StartWarnings returns the warnings about keys that b does not set, and without which Apache RocketMQ 4.x is safer.
func StartWarnings(b *Broker) (texts []string) {
	for _, r := range java4Defaults {
		if r.applies(b) {
			texts = append(texts, r.text(" "))
		}
	}
	return texts
}
