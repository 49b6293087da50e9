// SPDX-License-Identifier: Apache-2.0

// namespace.go: the declarations of namespaces, and their changes. Codes: 9476, 9478.

package resources

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// Namespace is a declared namespace. If it is adopted, it owns at least Topics and Groups, under their plain names.
type Namespace struct {
	Name   string   `yaml:"name"`
	Adopt  *bool    `yaml:"adopt,omitempty"`
	Topics []string `yaml:"topics,omitempty,flow"`
	Groups []string `yaml:"groups,omitempty,flow"`
}

func (d *decoder) checkNamespace(n *Namespace) {
	d.checkName(KindNamespace, n, &n.Name, namespace.Validate(n.Name), false)
	if len(n.Topics)+len(n.Groups) > 0 && (n.Adopt == nil || !*n.Adopt) {
		d.failAt(n, "topics and groups need adopt: true; otherwise declare them in the file's own lists, as %s", namespace.Qualify(n.Name, "NAME"))
		return
	}
	d.checkAdopted(KindTopic, n.Topics, message.ValidTopic)
	d.checkAdopted(KindGroup, n.Groups, message.ValidGroup)
}

func (d *decoder) checkAdopted(kind string, names []string, validate func(string) error) {
	for i, name := range names {
		if len(d.problems) == maxProblems { // aliases can repeat a long list in many namespaces
			return
		}
		d.checkName("adopted "+kind, &names[i], &names[i], validate(name), namespace.IsShared(name))
	}
}

// responseCode returns the code of a Broker's error response, or -1 for any other error.
func responseCode(err error) int32 {
	if rejected, ok := errors.AsType[*protocol.Error](err); ok {
		return rejected.Code
	}
	return adminclient.CodeOf(err)
}

// ReadNamespaces reads the namespaces. A Broker that does not support them has none.
func (b *Broker) ReadNamespaces() error {
	var table protocol.NamespaceTable
	err := b.get(protocol.GetNamespaces, &table)
	if b.lacksNamespaces = responseCode(err) == protocol.RequestCodeNotSupported; b.lacksNamespaces {
		err = nil
	}
	b.namespaces = map[string]protocol.NamespaceInfo{}
	for _, info := range table.Namespaces {
		b.namespaces[info.Name] = info
	}
	return err
}

func (p *planner) namespace(n Namespace) {
	if p.lacksNamespaces {
		p.keep(KindNamespace, n.Name, "%v", adminclient.ErrNoNamespaces)
		return
	}
	old := p.namespaces[n.Name]
	header := protocol.UpdateNamespaceHeader{Name: n.Name, Adopt: *cmp.Or(n.Adopt, &old.Adopted)}
	header.Topics, header.Groups = strings.Join(n.Topics, ","), strings.Join(n.Groups, ",")
	var d differences
	d.add("adopt", old.Adopted, header.Adopt)
	if added := missingFrom(old.Topics, n.Topics); added != "" {
		d = append(d, "adopt the topics "+added)
	}
	if added := missingFrom(old.Groups, n.Groups); added != "" {
		d = append(d, "adopt the groups "+added)
	}
	if old.Declared && len(d) == 0 {
		return
	}
	dryRun := header
	dryRun.DryRun = true
	switch _, err := p.Call(protocol.NewRequest(protocol.UpdateNamespace, &dryRun)); {
	case err == nil:
		p.put(old.Declared, KindNamespace, n.Name, d, protocol.NewRequest(protocol.UpdateNamespace, &header), nil)
	case responseCode(err) == protocol.InvalidParameter:
		p.keep(KindNamespace, n.Name, "%s", reasonOf(err))
	default:
		p.err = errors.Join(p.err, Change{Broker: p.Name, Action: Update, Kind: KindNamespace, Name: n.Name}.failure(err))
	}
}

// missingFrom lists the wanted names that are not among the owned ones.
func missingFrom(owned, wanted []string) string {
	owned = slices.Sorted(slices.Values(owned))
	return strings.Join(slices.DeleteFunc(slices.Clone(wanted), func(name string) bool {
		_, found := slices.BinarySearch(owned, name)
		return found
	}), " ")
}

// exportNamespaces returns the namespaces that any master declares. One is adopted if any master has adopted it.
func exportNamespaces(masters []*Broker) []Namespace {
	all := map[string]Namespace{}
	for _, b := range masters {
		for name, info := range b.namespaces {
			n, seen := all[name]
			switch {
			case info.Adopted:
				all[name] = Namespace{name, new(true), sortedUnion(n.Topics, info.Topics), sortedUnion(n.Groups, info.Groups)}
			case info.Declared && !seen:
				all[name] = Namespace{Name: name, Adopt: new(false)}
			}
		}
	}
	return sortedValues(all)
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
