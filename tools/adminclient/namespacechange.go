// SPDX-License-Identifier: Apache-2.0

// namespacechange.go: the checks that all servers must pass before a namespace is declared or deleted on any. Codes: 9476, 9477.

package adminclient

import (
	"errors"
	"fmt"
	"slices"
	"strings"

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

// PreviewNamespace tries a declaration on all masters without making it, and returns the request that makes it. That lists the
// names that any master would adopt, because each master knows only of the clients that it has served.
func (a *Admin) PreviewNamespace(masters []string, header protocol.UpdateNamespaceHeader) (protocol.UpdateNamespaceHeader, error) {
	if err := a.checkExisting(masters, header); err != nil {
		return header, err
	}
	results, err := a.tryNamespace(masters, header)
	if err != nil || !header.Adopt {
		return header, err
	}
	var topics, groups []string
	for _, info := range results {
		topics, groups = append(topics, info.Topics...), append(groups, info.Groups...)
	}
	header.Topics, header.Groups = joinSorted(topics), joinSorted(groups)
	_, err = a.tryNamespace(masters, header)
	return header, err
}

func joinSorted(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ",")
}

func (a *Admin) tryNamespace(masters []string, header protocol.UpdateNamespaceHeader) ([]*protocol.NamespaceInfo, error) {
	header.DryRun = true
	results := make([]*protocol.NamespaceInfo, len(masters))
	return results, onEach("Broker", masters, func(i int, addr string) (err error) {
		results[i], err = Decode[protocol.NamespaceInfo](a.CallBroker(addr, Request(protocol.UpdateNamespace, header)))
		return err
	})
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
	return err
}
