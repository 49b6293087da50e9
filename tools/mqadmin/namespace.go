// SPDX-License-Identifier: Apache-2.0

// namespace.go: the commands updateNamespace and deleteNamespace (docs/develop/namespaces.md). Only rocketd has them. They change no
// master unless all accept a dry run, because a namespace that only some masters declare strands messages. Codes: 9476, 9477.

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
	"rocketd/tools/doctor"
)

func namespaceOptions(own ...option) []option {
	return append([]option{
		{short: "c", long: "clusterName", arg: true, required: true, group: "target", text: "All masters of this cluster, or of several, eg: A,B"},
		{short: "b", long: "brokerAddr", arg: true, required: true, group: "target", text: "All masters of this Broker's cluster"},
		{long: "namespace", arg: true, required: true, text: "The namespace"},
		{long: "force", text: "Accept that its clients no longer get the messages that are stored now"},
		{long: "dry-run", text: "Check the change, but do not make it"},
	}, own...)
}

func updateNamespaceCommand() *command {
	return &command{
		name: "updateNamespace", text: "Declare a namespace, which then has its own topics and groups.", run: updateNamespace, bare: true, strict: true,
		options: namespaceOptions(
			option{long: "adopt", text: "Keep the plain names, and own those that its clients have used"},
			option{long: "topics", arg: true, text: "With --adopt: further topics to own, eg: orders,payments"},
			option{long: "groups", arg: true, text: "With --adopt: further consumer groups to own"},
		),
	}
}

func deleteNamespaceCommand() *command {
	return &command{
		name: "deleteNamespace", text: "Remove a namespace's declaration. Its topics and groups remain.", run: deleteNamespace, bare: true, strict: true,
		options: namespaceOptions(),
	}
}

// changedNamespace is the result of updateNamespace and deleteNamespace.
type changedNamespace struct {
	Namespace     string   `json:"namespace"`
	State         string   `json:"state"`
	Topics        []string `json:"topics,omitempty"` // the plain names that it owns
	Groups        []string `json:"groups,omitempty"`
	CreatedTopics []string `json:"createdTopics,omitempty"` // the stored names that get the settings of the plain ones
	CreatedGroups []string `json:"createdGroups,omitempty"`
	BrokerAddrs   []string `json:"brokerAddrs"`
	DryRun        bool     `json:"dryRun"`
}

func updateNamespace(s *session, o parsedOptions) error {
	s.Timeout = resourcesTimeout
	topics, groups := splitList(o.text("topics")), splitList(o.text("groups"))
	if !o.has("adopt") && (o.has("topics") || o.has("groups")) {
		return errors.New("--topics and --groups need --adopt")
	}
	if err := namespace.Validate(o.text("namespace")); err != nil {
		return err
	}
	masters, slaves, err := s.allReplicas(o)
	if err != nil {
		return err
	}
	header := protocol.UpdateNamespaceHeader{
		Name: o.text("namespace"), Adopt: o.has("adopt"), Topics: strings.Join(topics, ","), Groups: strings.Join(groups, ","), Force: o.has("force"),
	}
	var preview adminclient.NamespacePreview
	err = s.CheckNamespaceSupport(masters, slaves)
	if err == nil {
		preview, err = s.PreviewNamespace(masters, header)
	}
	if err != nil {
		return nothingChanged(err)
	}
	header = preview.Header
	result := changedNamespace{
		Namespace: header.Name, State: adminclient.NamespaceDeclared, Topics: splitList(header.Topics), Groups: splitList(header.Groups),
		CreatedTopics: preview.CreatedTopics, CreatedGroups: preview.CreatedGroups, BrokerAddrs: masters, DryRun: o.has("dry-run"),
	}
	if header.Adopt {
		result.State = adminclient.NamespaceAdopted
	}
	return s.changeNamespace(result, func() *protocol.Command { return adminclient.Request(protocol.UpdateNamespace, header) })
}

func deleteNamespace(s *session, o parsedOptions) error {
	s.Timeout = resourcesTimeout
	masters, _, err := s.allReplicas(o)
	if err != nil {
		return err
	}
	header := protocol.DeleteNamespaceHeader{Name: o.text("namespace"), Force: o.has("force")}
	if err := s.PreviewNamespaceDeletion(masters, header); err != nil {
		return nothingChanged(err)
	}
	result := changedNamespace{Namespace: header.Name, State: adminclient.NamespaceUndeclared, BrokerAddrs: masters, DryRun: o.has("dry-run")}
	return s.changeNamespace(result, func() *protocol.Command { return adminclient.Request(protocol.DeleteNamespace, header) })
}

func nothingChanged(err error) error { return fmt.Errorf("%w\nNothing was changed", err) }

func (s *session) changeNamespace(result changedNamespace, request func() *protocol.Command) error {
	changed := false
	err := s.eachBroker(result.BrokerAddrs, func(addr string) error {
		if result.DryRun {
			s.printf("%s: the namespace %s would be %s.\n", addr, result.Namespace, result.State)
			return nil
		}
		resp, err := s.CallBroker(addr, request())
		if err != nil {
			return err
		}
		changed = true
		if s.printf("%s: the namespace %s is %s.\n", addr, result.Namespace, result.State); resp.Remark != "" {
			s.warn(errors.New(addr + ": " + resp.Remark))
		}
		return nil
	})
	switch {
	case err != nil && changed && result.State == adminclient.NamespaceUndeclared:
		return fmt.Errorf("%w\nA master that keeps the declaration passes it back to the others after 10 minutes", err)
	case err != nil && changed:
		return fmt.Errorf("%w\nThe other masters of the cluster take over the declaration within 30 seconds, even if it hides messages there. "+
			"A client without a namespace can still consume those", err)
	case err != nil:
		return err
	}
	s.printNames("Topics", result.Topics)
	s.printNames("Groups", result.Groups)
	verb := "created"
	if result.DryRun {
		verb = "to create"
	}
	s.printNames("Topics "+verb, result.CreatedTopics)
	s.printNames("Groups "+verb, result.CreatedGroups)
	return s.report(result)
}

func (s *session) printNames(label string, names []string) {
	if len(names) > 0 {
		s.printf("%s: %s\n", label, strings.Join(names, ", "))
	}
}

// allReplicas returns the addresses of the masters and slaves of the selected clusters, and fails if a replica group has no master.
// -b selects a whole cluster, because masters take over each other's declarations.
func (s *session) allReplicas(o parsedOptions) (masters, slaves []string, err error) {
	clusters := splitList(o.text("c"))
	if o.has("b") {
		config, err := s.ConfigAt(o.text("b"), protocol.GetBrokerConfig)
		if err != nil {
			return nil, nil, errors.New(adminclient.ReasonOf(err))
		}
		clusters = []string{config["brokerClusterName"]}
	}
	info, err := s.Clusters()
	if err != nil {
		return nil, nil, errors.New(adminclient.ReasonOf(err))
	}
	if len(clusters) == 0 {
		return nil, nil, errors.New("-c needs the name of a cluster")
	}
	var names []string
	for _, cluster := range clusters {
		registered, exists := info.ClusterAddrTable[cluster]
		if !exists {
			return nil, nil, fmt.Errorf("no Broker of the cluster %s is registered; the clusters are %s", cluster, slices.Sorted(maps.Keys(info.ClusterAddrTable)))
		}
		known, failed := doctor.KnownGroups(s.Admin, cluster)
		names, err = slices.Concat(names, registered, known), errors.Join(err, failed)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		addr := info.BrokerAddrTable[name].BrokerAddrs[adminclient.MasterID]
		if addr == "" {
			err = errors.Join(err, errNoMaster(name))
		}
		masters, slaves = append(masters, addr), append(slaves, slavesOf(info, name)...)
	}
	if err != nil {
		return nil, nil, nothingChanged(err)
	}
	return masters, slaves, nil
}

func errNoMaster(name string) error {
	return fmt.Errorf("%s has no master; %s", name, decommissionHint)
}

func slavesOf(info *protocol.ClusterInfo, name string) (addrs []string) {
	for id, addr := range info.BrokerAddrTable[name].BrokerAddrs {
		if id != adminclient.MasterID {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}
