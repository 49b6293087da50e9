// SPDX-License-Identifier: Apache-2.0

// namespaces.go: the list of namespaces, their declaration and deletion (mqadmin updateNamespace and deleteNamespace), and the
// filter of the lists of topics and groups.

package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// namespaceFilter returns a list's field for the namespace, unless there are none, and the selected namespace or nil.
func (rq *request) namespaceFilter() ([]field, *adminclient.Namespace) {
	selected := rq.form.Get("namespace")
	all := adminclient.NamespaceTables{}
	for _, tables := range rq.cluster.NamespaceTables {
		maps.Copy(all, tables)
	}
	f := field{Label: i18n.T("Namespace"), Name: "namespace", Value: selected, Options: []option{{"", i18n.T("all namespaces")}}}
	for _, n := range all.Namespaces() {
		f.Options = append(f.Options, option{n.Name, n.Name})
	}
	if selected == "" && len(f.Options) == 1 {
		return nil, nil
	} else if selected == "" {
		return []field{f}, nil
	}
	n, known := all.Namespace(selected)
	if !known {
		f.Options = append(f.Options, option{selected, selected})
	}
	return []field{f}, n
}

func (rq *request) namespaces() (*page, error) {
	list := section{Empty: i18n.T("No namespace is declared or in use."), Columns: []column{
		textColumn(i18n.T("Namespace")), textColumn(i18n.T("Cluster")), textColumn(i18n.T("State")),
		numberColumn(i18n.T("Topics")), numberColumn(i18n.T("Groups")),
	}}
	for _, n := range paged(rq, &list, rq.cluster.Namespaces) {
		name, state := text(n.Name), text(doctor.NamespaceStateText(n.State))
		if rq.mayChange() {
			name.Link = pageURL("namespaces", "name", n.Name, "cluster", n.Cluster)
		}
		if n.State == adminclient.NamespaceInconsistent {
			state.Level = doctor.Warning
		}
		topics := countFunc(rq.cluster.Topics, func(t *doctor.Topic) bool { return !t.System && n.HasTopic(t.Name) })
		groups := countFunc(rq.cluster.Groups, func(g *doctor.Group) bool { return n.HasGroup(g.Name) })
		list.add(name, text(n.Cluster), state,
			cell{Text: topics, Link: pageURL("topics", "namespace", n.Name)}, cell{Text: groups, Link: pageURL("groups", "namespace", n.Name)})
	}
	p := &page{
		Nav: "namespaces", Title: i18n.T("Namespaces"), Sections: []section{list},
		Lead:     i18n.T("A declared namespace has its own topics and groups. Undeclared and adopted ones use the plain names."),
		Findings: rq.findings(func(f *doctor.Finding) bool { return f.Page == "namespaces" }),
	}
	if rq.mayChange() {
		p.add(section{Title: i18n.T("Change a namespace"), Form: rq.namespaceForm()})
	}
	return p, nil
}

func countFunc[T any](all []T, matches func(T) bool) (n int) {
	for _, item := range all {
		if matches(item) {
			n++
		}
	}
	return n
}

func (rq *request) namespaceForm() *form {
	onlyAdopted := i18n.T("Only for adoption, in addition to those that its clients have used. Separate names with commas.")
	f := planForm("namespace", nil,
		field{Label: i18n.T("Namespace"), Name: "name", Value: rq.form.Get("name"), Required: true},
		field{Label: i18n.T("Cluster"), Name: "cluster", Value: cmp.Or(rq.form.Get("cluster"), rq.deps.Cluster),
			Options: plainOptions(clustersOf(rq.cluster.Brokers)...)},
		field{Label: i18n.T("Change"), Name: "state", Options: []option{
			{adminclient.NamespaceDeclared, i18n.T("declare it, with its own topics and groups")},
			{adminclient.NamespaceAdopted, i18n.T("adopt the plain names")}, {adminclient.NamespaceUndeclared, i18n.T("delete its declaration")},
		}},
		field{Label: i18n.T("Topics"), Name: "topics", Hint: onlyAdopted}, field{Label: i18n.T("Groups"), Name: "groups", Hint: onlyAdopted},
		field{Label: i18n.T("Force"), Name: "force", Type: "checkboxes", Options: []option{{"true", i18n.T("even if unconsumed messages are left behind")}}},
	)
	f.Grid = true
	return f
}

// formNames returns the names in a form field, separated by commas only.
func (rq *request) formNames(name string) string {
	return strings.Join(strings.FieldsFunc(rq.form.Get(name), func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",，、", r) }), ",")
}

// namespaceChange is a submitted form.
type namespaceChange struct {
	cluster, state string
	header         protocol.UpdateNamespaceHeader // a deletion uses Name and Force
}

// namespacePreview is what a change would do now.
type namespacePreview struct {
	header  protocol.UpdateNamespaceHeader // with all names that are adopted
	masters []*doctor.Broker
	states  []string // the namespace's present state on each master
	version string   // differs between two previews if the change would have another effect
}

// previewNamespace makes a dry run on all masters.
func (rq *request) previewNamespace(c namespaceChange) (v namespacePreview, err error) {
	var masters, slaves []string
	for _, b := range rq.cluster.Brokers {
		switch {
		case b.Cluster != c.cluster:
		case rq.cluster.Serving(b.Name) == b && masterError(b) != nil:
			return v, reject(http.StatusBadGateway, i18n.T("{1} cannot be changed: {2}", b.Name, reasonOf(masterError(b))))
		case rq.cluster.Serving(b.Name) == b:
			v.masters, masters = append(v.masters, b), append(masters, b.Addr)
		case b.Err == nil:
			slaves = append(slaves, b.Addr)
		}
	}
	if v.header = c.header; len(masters) == 0 {
		return v, errBadForm()
	}
	if c.state == adminclient.NamespaceUndeclared {
		err = rq.PreviewNamespaceDeletion(masters, protocol.DeleteNamespaceHeader{Name: c.header.Name, Force: c.header.Force})
	} else if err = rq.CheckNamespaceSupport(masters, slaves); err == nil {
		var preview adminclient.NamespacePreview
		preview, err = rq.PreviewNamespace(masters, c.header)
		v.header = preview.Header
	}
	if err != nil {
		return v, reject(http.StatusConflict, i18n.T("Nothing was changed. {1}", i18n.Lines(adminclient.ReasonOf(err))))
	}
	v.version = fmt.Sprint(masters, v.header)
	for _, addr := range masters {
		table, err := rq.NamespacesAt(addr)
		if err != nil {
			return v, err
		}
		info := adminclient.FindNamespace(table, c.header.Name)
		v.states, v.version = append(v.states, adminclient.NamespaceState(info)), v.version+fmt.Sprint(info.Declared, info.Adopted, info.Topics, info.Groups)
	}
	return v, nil
}

func (rq *request) readNamespaceForm() (c namespaceChange, err error) {
	c = namespaceChange{cluster: rq.form.Get("cluster"), state: rq.form.Get("state")}
	c.header = protocol.UpdateNamespaceHeader{
		Name: strings.TrimSpace(rq.form.Get("name")), Adopt: c.state == adminclient.NamespaceAdopted,
		Topics: rq.formNames("topics"), Groups: rq.formNames("groups"), Force: rq.form.Get("force") == "true",
	}
	switch {
	case !c.header.Adopt && c.state != adminclient.NamespaceDeclared && c.state != adminclient.NamespaceUndeclared:
		return c, errBadForm()
	case !c.header.Adopt && c.header.Topics+c.header.Groups != "":
		return c, invalid("state", i18n.T("Topics and groups can be listed only for adoption."))
	case c.state != adminclient.NamespaceUndeclared && namespace.Validate(c.header.Name) != nil:
		return c, invalid("name", i18n.T("A namespace has up to {1} letters, digits, _, - and |, and is not a system name.", namespace.MaxBytes))
	}
	return c, cmp.Or(rq.authorize(rq.viewer, onCluster(protocol.Update)), rq.authorizeCluster(c.cluster))
}

func (rq *request) planNamespace() (*plan, error) {
	c, err := rq.readNamespaceForm()
	if err != nil {
		return nil, err
	}
	v, err := rq.previewNamespace(c)
	if err != nil {
		return nil, err
	}
	p, req := rq.describeNamespaceChange(c, v.header)
	var steps []step
	for i, b := range v.masters {
		change := i18n.T("{1} → {2}", doctor.NamespaceStateText(v.states[i]), doctor.NamespaceStateText(c.state))
		steps = append(steps, step{server: b.Name, change: change, apply: sendTo(b.Addr, req)})
	}
	if c.header.Force { // only a dry run without force counts the messages
		c.header.Force = false
		if _, err := rq.previewNamespace(c); err != nil {
			p.add(section{Facts: []tile{{i18n.T("The result without Force"), live(cell{Text: reasonOf(err), Level: doctor.Critical})}}})
		}
	}
	p.dependsOn(v.version)
	return p, p.setSteps(steps)
}

// describeNamespaceChange returns a plan without steps, and the request for each master.
func (rq *request) describeNamespaceChange(c namespaceChange, h protocol.UpdateNamespaceHeader) (*plan, *protocol.Command) {
	p, req := &plan{back: "namespaces", destructive: h.Force}, adminclient.Request(protocol.UpdateNamespace, h)
	command := []string{"updateNamespace", "-c", c.cluster, "--namespace", h.Name}
	switch c.state {
	case adminclient.NamespaceDeclared:
		p.title = i18n.T("Declare namespace {1}", h.Name)
		p.notice(doctor.Warning, i18n.T("Its clients will use their own topics and groups, whose stored names begin with {1}.", h.Name+namespace.Separator))
	case adminclient.NamespaceAdopted:
		p.title, command = i18n.T("Adopt the plain names for namespace {1}", h.Name), append(command, "--adopt")
		p.notice(doctor.Warning, i18n.T("It will own these topics and groups, and the clients of other namespaces will be rejected there."))
		names := func(list string) cell { return text(i18n.Lines(cmp.Or(strings.ReplaceAll(list, ",", ", "), "–"))) }
		p.add(section{Facts: []tile{{i18n.T("Topics"), names(h.Topics)}, {i18n.T("Groups"), names(h.Groups)}}})
	default:
		p.title, p.destructive, command[0] = i18n.T("Delete namespace {1}", h.Name), true, "deleteNamespace"
		p.notice(doctor.Warning, i18n.T("Its clients will use the plain names, which it no longer owns. No topic or group is deleted."))
		req = adminclient.Request(protocol.DeleteNamespace, protocol.DeleteNamespaceHeader{Name: h.Name, Force: h.Force})
	}
	for pair := range slices.Chunk([]string{"--topics", c.header.Topics, "--groups", c.header.Groups}, 2) {
		if pair[1] != "" {
			command = append(command, pair...)
		}
	}
	if h.Force {
		command = append(command, "--force")
		p.notice(doctor.Critical, i18n.T("Its consumers will not get the unconsumed messages that remain under the previous names."))
	}
	p.commands = []string{rq.command(command...)}
	return p, req
}
