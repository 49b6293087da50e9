// SPDX-License-Identifier: Apache-2.0

// namespacelist.go: the command namespaceList, and the option --namespace of the commands that list topics and groups. Only
// rocketd has them. Code: 9478.

package mqadmin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/resources"
)

func namespaceListCommand() *command {
	return &command{
		name: "namespaceList", text: "List the namespaces that are declared or in use.", run: namespaceList, bare: true, strict: true,
		options: []option{
			{short: "c", long: "clusterName", arg: true, group: "target", text: "Only this cluster"},
			{short: "b", long: "brokerAddr", arg: true, group: "target", text: "Only this Broker"},
			{long: "namespace", arg: true, text: "Only this namespace, with the names of its topics and groups"},
		},
	}
}

// namespaceListing is the result of namespaceList.
type namespaceListing struct {
	Namespaces []listedNamespace `json:"namespaces"`
	Clashes    []listedClash     `json:"clashes"`
}

type listedNamespace struct {
	ClusterName string            `json:"clusterName,omitempty"`
	Name        string            `json:"name"`
	State       string            `json:"state"`
	States      map[string]string `json:"states"` // by master
	Topics      []string          `json:"topics"` // the stored names
	Groups      []string          `json:"groups"`
}

type listedClash struct {
	ClusterName string   `json:"clusterName,omitempty"`
	Topic       string   `json:"topic,omitempty"`
	Group       string   `json:"group,omitempty"`
	Namespaces  []string `json:"namespaces"`
}

func namespaceList(s *session, o parsedOptions) error {
	clusters := map[string]map[string]string{"": {o.text("b"): o.text("b")}}
	if !o.has("b") {
		var err error
		if clusters, err = s.mastersByCluster(o.text("c")); err != nil {
			return err
		}
	}
	all := namespaceListing{[]listedNamespace{}, []listedClash{}}
	for _, cluster := range slices.Sorted(maps.Keys(clusters)) {
		if err := s.listNamespaces(&all, cluster, clusters[cluster]); err != nil {
			return err
		}
	}
	if only := o.text("namespace"); o.has("namespace") {
		all.Namespaces = slices.DeleteFunc(all.Namespaces, func(n listedNamespace) bool { return n.Name != only })
		all.Clashes = slices.DeleteFunc(all.Clashes, func(c listedClash) bool { return !slices.Contains(c.Namespaces, only) })
		if len(all.Namespaces)+len(all.Clashes) == 0 {
			return fmt.Errorf("no master knows the namespace %q", only)
		}
	}
	s.printf("%-20s  %-32s  %-12s  %-7s  %s\n", "#Cluster Name", "#Namespace", "#State", "#Topics", "#Groups")
	for _, n := range all.Namespaces {
		s.printf("%-20s  %-32s  %-12s  %-7d  %d\n", n.ClusterName, n.Name, n.State, len(n.Topics), len(n.Groups))
		if n.State == adminclient.NamespaceInconsistent {
			s.printf("Masters: %s\n", javaMap(n.States))
		}
		if o.has("namespace") {
			s.printNames("Topics", n.Topics)
			s.printNames("Groups", n.Groups)
		}
	}
	for _, c := range all.Clashes {
		kind := "topic"
		if c.Group != "" {
			kind = "group"
		}
		s.printf("The %s %s has no owner, and these namespaces share it: %s\n", kind, c.Topic+c.Group, strings.Join(c.Namespaces, ", "))
	}
	return s.report(all)
}

func (s *session) listNamespaces(all *namespaceListing, cluster string, masters map[string]string) error {
	tables, err := s.namespaceTables(masters)
	if err != nil {
		return err
	}
	for _, c := range tables.Clashes() {
		all.Clashes = append(all.Clashes, listedClash{cluster, c.Topic, c.Group, c.Namespaces})
	}
	namespaces := tables.Namespaces()
	if len(namespaces) == 0 {
		return nil
	}
	topics, groups := map[string][]string{}, map[string][]string{} // by the namespace in their names
	for name, addr := range masters {
		own, err := s.TopicsAt(addr)
		var ownGroups *protocol.GroupConfigTable
		if err == nil {
			ownGroups, err = s.GroupsAt(addr)
		}
		if err != nil {
			return fmt.Errorf("%s: %s", name, adminclient.ReasonOf(err))
		}
		for topic := range own.TopicConfigTable {
			if !resources.IsSystemTopic(topic, cluster, name) {
				topics[namespace.Of(topic)] = append(topics[namespace.Of(topic)], topic)
			}
		}
		for group := range ownGroups.SubscriptionGroupTable {
			groups[namespace.Of(group)] = append(groups[namespace.Of(group)], group)
		}
	}
	union := func(a, b []string) []string {
		names := append(append([]string{}, a...), b...)
		slices.Sort(names)
		return slices.Compact(names)
	}
	for _, n := range namespaces {
		all.Namespaces = append(all.Namespaces,
			listedNamespace{cluster, n.Name, n.State, n.States, union(topics[n.Name], n.PlainTopics()), union(groups[n.Name], n.PlainGroups())})
	}
	return nil
}

// mastersByCluster returns the address of each master by cluster and name, for one cluster or, if only is empty, for all.
func (s *session) mastersByCluster(only string) (map[string]map[string]string, error) {
	info, err := s.Clusters()
	if err != nil {
		return nil, errors.New(adminclient.ReasonOf(err))
	}
	clusters := map[string]map[string]string{}
	for cluster, names := range info.ClusterAddrTable {
		if only != "" && cluster != only {
			continue
		}
		s.warnDownGroups(info, cluster)
		clusters[cluster] = map[string]string{}
		for _, name := range names {
			if addr := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]; addr != "" {
				clusters[cluster][name] = addr
			} else {
				s.fail(fmt.Errorf("%s has no master now, so its namespaces are missing", name))
			}
		}
	}
	if len(clusters) == 0 && only != "" {
		return nil, fmt.Errorf("no Broker of the cluster %s is registered", only)
	}
	return clusters, nil
}

// namespaceTables reads the namespaces of masters, which are addresses by name.
func (s *session) namespaceTables(masters map[string]string) (adminclient.NamespaceTables, error) {
	tables := adminclient.NamespaceTables{}
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		var err error
		if tables[name], err = s.NamespacesAt(masters[name]); err != nil && !errors.Is(err, adminclient.ErrNoNamespaces) {
			return nil, fmt.Errorf("failed to read the namespaces of %s: %s", name, adminclient.ReasonOf(err))
		}
	}
	return tables, nil
}

var namespaceOption = option{long: "namespace", arg: true, extension: true, text: "List only the topics and groups of this namespace"}

// selectedNamespace returns the namespace that --namespace names, on the Broker -b or else on all masters. Without that option
// it returns nil, which has all topics and groups.
func (s *session) selectedNamespace(o parsedOptions) (*adminclient.Namespace, error) {
	switch {
	case !o.has("namespace"):
		return nil, nil
	case o.text("namespace") == "":
		return nil, errors.New("--namespace needs a name")
	}
	masters := map[string]string{o.text("b"): o.text("b")}
	if !o.has("b") {
		clusters, err := s.mastersByCluster("")
		if err != nil {
			return nil, err
		}
		clear(masters)
		for _, own := range clusters {
			maps.Copy(masters, own)
		}
	}
	tables, err := s.namespaceTables(masters)
	n, _ := tables.Namespace(o.text("namespace"))
	return n, err
}

// selectedTopics returns the sorted topics of the namespace that --namespace names, or else all topics.
func (s *session) selectedTopics(o parsedOptions) ([]string, error) {
	n, err := s.selectedNamespace(o)
	if err != nil {
		return nil, err
	}
	topics, err := s.AllTopics()
	return slices.DeleteFunc(topics, func(topic string) bool { return !n.HasTopic(topic) }), err
}

// storedName returns the name under which the topic or group in an option is stored, given --namespace.
func storedName(n *adminclient.Namespace, name string) string {
	if n == nil || n.State != adminclient.NamespaceDeclared {
		return name
	}
	return namespace.Qualify(n.Name, name)
}
