// SPDX-License-Identifier: Apache-2.0

// namespacechange.go: the checks that all servers must pass before a namespace is declared or deleted on any. Codes: 9476, 9477.

package adminclient

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
)

// serverError names the server that an error is from, and omits Java's exception class.
type serverError struct {
	server string
	cause  error
}

func (e serverError) Error() string { return e.server + ": " + ReasonOf(e.cause) }

// onEach calls check for all servers concurrently, and returns a line for each that failed.
func onEach(kind string, addrs []string, check func(i int, addr string) error) error {
	errs := make([]error, len(addrs))
	Each(addrs, func(i int, addr string) {
		if err := check(i, addr); err != nil {
			errs[i] = serverError{kind + " " + addr, err}
		}
	})
	return errors.Join(errs...)
}

// CheckNamespaceSupport returns an error unless all NameServers, masters and slaves respond and support namespaces. A slave
// counts because it serves consumers, and can become the master.
func (a *Admin) CheckNamespaceSupport(masters, slaves []string) error {
	if len(a.Names) == 0 {
		return ErrNoNames()
	}
	supports := func(_ int, addr string) error {
		_, err := a.NamespacesAt(addr)
		return err
	}
	return errors.Join(onEach("NameServer", a.Names, supports), onEach("Broker", slices.Concat(masters, slaves), supports))
}

// NamespacePreview is the result of a declaration's dry run.
type NamespacePreview struct {
	// Header makes the declaration. It lists the names that any master would adopt, because each knows only of the clients that it has served.
	Header protocol.UpdateNamespaceHeader
	// CreatedTopics and CreatedGroups are the stored names that any master would create.
	CreatedTopics, CreatedGroups []string
}

// PreviewNamespace tries a declaration on all masters without making it.
func (a *Admin) PreviewNamespace(masters []string, header protocol.UpdateNamespaceHeader) (p NamespacePreview, err error) {
	if err := a.checkExisting(masters, header); err != nil {
		return p, err
	}
	results, err := a.tryNamespace(masters, header)
	if err != nil {
		return p, err
	}
	var topics, groups []string
	for _, d := range results {
		topics, groups = append(topics, d.Topics...), append(groups, d.Groups...)
		p.CreatedTopics, p.CreatedGroups = append(p.CreatedTopics, d.CreatedTopics...), append(p.CreatedGroups, d.CreatedGroups...)
	}
	if header.Adopt {
		header.Topics, header.Groups = strings.Join(sortedSet(topics), ","), strings.Join(sortedSet(groups), ",")
		_, err = a.tryNamespace(masters, header)
	}
	if err == nil && !header.Force {
		err = a.CheckOtherClusters(masters, header.Name, !header.Adopt)
	}
	return NamespacePreview{header, sortedSet(p.CreatedTopics), sortedSet(p.CreatedGroups)}, err
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func (a *Admin) tryNamespace(masters []string, header protocol.UpdateNamespaceHeader) ([]*namespace.Declaration, error) {
	header.DryRun = true
	results := make([]*namespace.Declaration, len(masters))
	return results, onEach("Broker", masters, func(i int, addr string) (err error) {
		results[i], err = Decode[namespace.Declaration](a.CallBroker(addr, Request(protocol.UpdateNamespace, header)))
		return err
	})
}

// CheckOtherClusters returns an error if a change on these masters could leave a namespace with stored names in one cluster and with plain
// names in another. mqproxy applies a declaration to all clusters of its NameServers. qualified is the state after the change.
func (a *Admin) CheckOtherClusters(masters []string, ns string, qualified bool) error {
	info, err := a.Clusters()
	if err != nil {
		return err
	}
	var others []string
	clusterOf := map[string]string{}
	for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
		var addrs []string
		for _, name := range info.ClusterAddrTable[cluster] {
			if addr := info.BrokerAddrTable[name].BrokerAddrs[MasterID]; addr != "" {
				addrs, clusterOf[addr] = append(addrs, addr), cluster
			}
		}
		if !slices.ContainsFunc(addrs, func(addr string) bool { return slices.Contains(masters, addr) }) {
			others = append(others, sortedSet(addrs)...)
		}
	}
	err = onEach("Broker", others, func(_ int, addr string) error {
		table, err := a.NamespacesAt(addr)
		if errors.Is(err, ErrNoNamespaces) && !qualified {
			return nil
		}
		if n := FindNamespace(table, ns); n.Name != "" && (NamespaceState(n) == NamespaceDeclared) != qualified {
			return fmt.Errorf("the namespace %s is %s in the cluster %s", ns, NamespaceState(n), clusterOf[addr])
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w\nmqproxy applies a declaration to all clusters of its NameServers. Change them together, with mqadmin and -c CLUSTER1,CLUSTER2. "+
			"If no mqproxy serves this namespace in another cluster, use --force", err)
	}
	return nil
}

// checkExisting rejects a listed topic or group that no master has, because a misspelled name would leave the real one unprotected.
func (a *Admin) checkExisting(masters []string, header protocol.UpdateNamespaceHeader) error {
	if header.Topics == "" && header.Groups == "" {
		return nil
	}
	topics, groups := make([]*protocol.TopicConfigTable, len(masters)), make([]*protocol.GroupConfigTable, len(masters))
	err := onEach("Broker", masters, func(i int, addr string) (err error) {
		if topics[i], err = a.TopicsAt(addr); err == nil {
			groups[i], err = a.GroupsAt(addr)
		}
		return err
	})
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(header.Topics, ",") {
		if name != "" && !slices.ContainsFunc(topics, func(t *protocol.TopicConfigTable) bool { return t.TopicConfigTable[name] != nil }) {
			return fmt.Errorf("the topic %s cannot be adopted, because no master has it", name)
		}
	}
	for name := range strings.SplitSeq(header.Groups, ",") {
		if name != "" && !slices.ContainsFunc(groups, func(t *protocol.GroupConfigTable) bool { return t.SubscriptionGroupTable[name] != nil }) {
			return fmt.Errorf("the consumer group %s cannot be adopted, because no master has it", name)
		}
	}
	return nil
}

// PreviewNamespaceDeletion tries a deletion on all masters without making it. It fails if none of them knows the namespace.
func (a *Admin) PreviewNamespaceDeletion(masters []string, header protocol.DeleteNamespaceHeader) error {
	header.DryRun = true
	known := make([]bool, len(masters))
	err := onEach("Broker", masters, func(i int, addr string) error {
		table, err := a.NamespacesAt(addr)
		if known[i] = FindNamespace(table, header.Name).Name != ""; known[i] {
			_, err = a.CallBroker(addr, Request(protocol.DeleteNamespace, header))
		}
		return err
	})
	if err == nil && !slices.Contains(known, true) {
		return fmt.Errorf("no master knows the namespace %q", header.Name)
	}
	if err != nil || header.Force {
		return err
	}
	return a.CheckOtherClusters(masters, header.Name, false)
}
