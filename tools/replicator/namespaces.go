// SPDX-License-Identifier: Apache-2.0

// namespaces.go: the status command's check that the target declares the namespaces of the replicated topics. A route copies
// stored names such as prod%orders, but no declarations. Code: 9478.

package replicator

import (
	"context"
	"fmt"
	"slices"

	"rocketd/internal/model/namespace"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// checkNamespaces adds an error to s for each namespace whose clients would not find their topics in the target.
func (r *Route) checkNamespaces(ctx context.Context, s *Status) {
	var names []string
	for _, q := range s.Queues {
		if ns := namespace.Of(q.Topic); ns != "" && ns == namespace.Of(r.cfg.Prefix+q.Topic) {
			names = append(names, ns)
		}
	}
	if names == nil {
		return
	}
	source, err := r.from.countDeclarations(ctx)
	var target map[string]int
	if err == nil && len(source) > 0 {
		target, err = r.to.countDeclarations(ctx)
	}
	if err != nil {
		s.Warnings = append(s.Warnings, "the namespaces cannot be compared: "+err.Error())
		return
	}
	for _, ns := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if source[ns] > 0 && target[ns] < len(r.to.brokerNames()) {
			s.Errors = append(s.Errors, fmt.Sprintf("the namespace %s is declared in %s, but not on all Brokers of %s, where its clients would miss "+
				"the copies; run mqadmin updateNamespace -c CLUSTER --namespace %s in %[3]s", ns, r.cfg.From, r.cfg.To, shellWord(ns)))
		}
	}
}

// countDeclarations returns, for each namespace, the number of replica groups on which it has its own topics and groups.
func (c *cluster) countDeclarations(ctx context.Context) (map[string]int, error) {
	counts := map[string]int{}
	for _, broker := range c.brokerNames() {
		var table protocol.NamespaceTable
		q, err := c.open(ctx, "", Queue{Broker: broker})
		if err == nil {
			err = q.callJSON(ctx, protocol.NewRequest(protocol.GetNamespaces, &protocol.Empty{}), &table)
		}
		if err != nil && !rpc.Rejected(err, protocol.RequestCodeNotSupported) {
			return nil, err
		}
		for _, n := range table.Namespaces {
			if n.Declared && !n.Adopted {
				counts[n.Name]++
			}
		}
	}
	return counts, nil
}
