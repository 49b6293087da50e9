// SPDX-License-Identifier: Apache-2.0

// accounts.go: the pages for the users and ACL policies (ACL 2.0) of the console's own cluster. Passwords are never shown.

package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/auth/acl"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const subjectPrefix = "User:"

var (
	userTypes    = []option{{"Normal", i18n.T("Normal")}, {auth.SuperUser, i18n.T("Super")}}
	userStatuses = []option{{"enable", i18n.T("enabled")}, {"disable", i18n.T("disabled")}}
	aclActions   = plainOptions("Pub", "Sub", "Create", "Update", "Delete", "Get", "List", "All")
	aclDecisions = []option{{"Allow", i18n.T("Allow")}, {"Deny", i18n.T("Deny")}}
)

// optionText returns the label of the option that equals value, ignoring case, or else value itself.
func optionText(options []option, value string) any {
	if at := slices.IndexFunc(options, func(o option) bool { return strings.EqualFold(o.Value, value) }); at >= 0 {
		return options[at].Text
	}
	return value
}

// queryAccounts sends a request for users or ACLs. An empty response body means that there are none.
func queryAccounts[T any](rq *request, addr string, req *protocol.Command) (result T, err error) {
	resp, err := rq.CallBroker(addr, req)
	if err == nil && len(resp.Body) > 0 {
		err = fastjson.Unmarshal(resp.Body, &result)
	}
	return result, err
}

// accountTables returns the accounts on each reachable master of the console's cluster.
func (rq *request) accountTables() (brokers []string, tables []acl.Table, err error) {
	if guard := rq.deps.Broker.Guard(); guard != nil && guard.Plain != nil {
		return nil, nil, reject(http.StatusConflict, i18n.T("This Broker uses ACL 1.0 accounts. Manage them in plain_acl.yml."))
	}
	masters := slices.DeleteFunc(rq.cluster.AllServing(), func(b *doctor.Broker) bool { return b.Cluster != rq.deps.Cluster })
	all := make([]acl.Table, len(masters))
	adminclient.Each(masters, func(i int, b *doctor.Broker) {
		users, usersErr := queryAccounts[[]protocol.UserInfo](rq, b.Addr, adminclient.Request(protocol.AuthListUser, protocol.UserFilterHeader{}))
		acls, aclsErr := queryAccounts[[]protocol.ACLInfo](rq, b.Addr, adminclient.Request(protocol.AuthListAcl, protocol.ACLFilterHeader{}))
		if !rq.failed(b.Name, cmp.Or(usersErr, aclsErr)) {
			all[i] = acl.NewTable(users, acls)
		}
	})
	for i, table := range all {
		if table != nil {
			brokers, tables = append(brokers, masters[i].Name), append(tables, table)
		}
	}
	if tables == nil {
		return nil, nil, reject(http.StatusBadGateway, i18n.T("No master of {1} returned its users.", rq.deps.Cluster))
	}
	return brokers, tables, nil
}

// findAccount returns a user's account from the first master's table that has it.
func findAccount(tables []acl.Table, name string) (acl.Account, error) {
	for _, table := range tables {
		if account, ok := table[name]; ok {
			return account, nil
		}
	}
	return acl.Account{}, errNotOnBrokers(name)
}

// policyEntry is an ACL entry with the type of its policy, Custom or Default.
type policyEntry struct {
	protocol.PolicyEntry
	policyType string
}

func entriesOf(account acl.Account) (entries []policyEntry) {
	for _, policy := range cmp.Or(account.ACL, &protocol.ACLInfo{}).Policies {
		for _, e := range policy.Entries {
			entries = append(entries, policyEntry{e, policy.PolicyType})
		}
	}
	return entries
}

func userLink(name string) cell { return cell{Text: name, Link: pageURL("user", "name", name)} }

func (rq *request) accounts() (*page, error) {
	_, tables, err := rq.accountTables()
	if err != nil {
		return nil, err
	}
	p := &page{Nav: "users", Title: i18n.T("Users"), Lead: i18n.T("Accounts and ACLs of the cluster {1}.", rq.deps.Cluster)}
	if rq.deps.Broker.Guard() == nil {
		p.notice(doctor.Warning, i18n.T("Access control is disabled on this Broker. Users and ACLs take effect with authenticationEnabled=true and authorizationEnabled=true."))
	}
	if rq.mayChange() {
		p.Actions = []cell{{Text: i18n.T("Create user…"), Link: "user"}}
	}
	s, matches := rq.filter()
	s.Empty, s.Columns = i18n.T("No users."), []column{textColumn(i18n.T("User")), textColumn(i18n.T("Type")), textColumn(i18n.T("State")), numberColumn(i18n.T("ACL entries"))}
	for _, name := range paged(rq, &s, slices.DeleteFunc(acl.Names(tables...), func(name string) bool { return !matches(name) })) {
		account, _ := findAccount(tables, name) // cannot fail: the name comes from these tables
		link := userLink(name)
		if !acl.Agree(name, tables...) {
			link.Level, link.Note = doctor.Warning, i18n.T("differs between masters")
		}
		s.add(link, text(optionText(userTypes, account.User.UserType)), text(optionText(userStatuses, account.User.UserStatus)), text(len(entriesOf(account))))
	}
	p.add(s)
	return p, nil
}

func userTiles(user protocol.UserInfo) []tile {
	return []tile{{i18n.T("Type"), text(optionText(userTypes, user.UserType))}, {i18n.T("State"), text(optionText(userStatuses, user.UserStatus))}}
}

// userForm returns the form that edits a user. If the masters disagree, no value is preselected, so that each keeps its own.
func userForm(user protocol.UserInfo, agreed bool) *form {
	f := planForm("user", values("name", user.Username), userFields(user, field{Hint: i18n.T("Leave it empty to keep the password.")})...)
	for i, field := range f.Fields {
		if !agreed && field.Options != nil {
			f.Fields[i].Options, f.Fields[i].Value = append([]option{{"", i18n.T("unchanged")}}, field.Options...), ""
		}
	}
	f.trackEdits()
	return f
}

func userFields(user protocol.UserInfo, password field) []field {
	password.Label, password.Name, password.Type, password.Autocomplete = i18n.T("Password"), "password", "password", "new-password"
	userType := field{Label: i18n.T("Type"), Name: "type", Value: userTypes[0].Value, Options: userTypes, Hint: i18n.T("A Super user has every permission.")}
	if strings.EqualFold(user.UserType, auth.SuperUser) {
		userType.Value = auth.SuperUser
	}
	return []field{password, userType, {Label: i18n.T("State"), Name: "status", Value: strings.ToLower(user.UserStatus), Options: userStatuses}}
}

func (rq *request) account() (*page, error) {
	name := rq.form.Get("name")
	if name == "" {
		if !rq.mayChange() {
			return nil, errReadOnly()
		}
		f := planForm("user", values("create", "true"), field{Label: i18n.T("Name"), Name: "name", Required: true, Autocomplete: "off"})
		f.Grid, f.Fields = true, append(f.Fields, userFields(protocol.UserInfo{}, field{Required: true})...)
		return &page{Nav: "users", Title: i18n.T("Create user"), Sections: []section{{Form: f}}}, nil
	}
	brokers, tables, err := rq.accountTables()
	account, missing := findAccount(tables, name)
	if err = cmp.Or(err, missing); err != nil {
		return nil, err
	}
	p := &page{Nav: "users", Title: name, Lead: i18n.T("User"), Tiles: userTiles(account.User)}
	if acl.Agree(name, tables...) {
		p.add(rq.policyTable(i18n.T("ACL entries"), name, account))
	} else {
		p.notice(doctor.Warning, i18n.T("This user differs between the masters. A change on this page is applied to all of them."))
		for i, table := range tables {
			s := section{Title: brokers[i], Lead: i18n.T("This master does not have the user.")}
			if own, ok := table[name]; ok {
				s = rq.policyTable(brokers[i], name, own)
				s.Lead = i18n.List{optionText(userTypes, own.User.UserType), optionText(userStatuses, own.User.UserStatus)}
			}
			p.add(s)
		}
	}
	if !rq.mayChange() {
		return p, nil
	}
	p.Actions = []cell{{Text: i18n.T("Delete…"), Plan: values("change", "deleteUser", "name", name)}}
	grant := planForm("acl", values("name", name),
		field{Label: i18n.T("Resources"), Name: "resources", Required: true, Hint: i18n.T("Comma-separated, such as Topic:orders, Group:billing*")},
		field{Label: i18n.T("Source IPs"), Name: "ips", Hint: i18n.T("Optional, such as 10.0.0.0/24")},
		field{Label: i18n.T("Decision"), Name: "decision", Options: aclDecisions},
		field{Label: i18n.T("Actions"), Name: "action", Type: "checkboxes", Options: aclActions})
	edit := userForm(account.User, acl.Agree(name, tables...))
	grant.Grid, edit.Grid = true, true
	p.add(section{Title: i18n.T("Add or replace ACL entries"), Form: grant}, section{Title: i18n.T("Edit user"), Form: edit})
	return p, nil
}

func (rq *request) policyTable(title any, name string, account acl.Account) section {
	s := section{Title: title, Empty: i18n.T("No ACL entries."), Columns: []column{
		textColumn(i18n.T("Resource")), textColumn(i18n.T("Actions")), textColumn(i18n.T("Source IPs")), textColumn(i18n.T("Decision")),
	}}
	for _, e := range paged(rq, &s, entriesOf(account)) {
		resource, decision := text(e.Resource), text(optionText(aclDecisions, e.Decision))
		if strings.EqualFold(e.policyType, "Default") {
			resource.Note = i18n.T("default policy")
		} else if rq.mayChange() {
			decision.More = []cell{{Text: i18n.T("Remove…"), Plan: values("change", "deleteAcl", "name", name, "resource", e.Resource)}}
		}
		s.add(resource, text(strings.Join(e.Actions, ", ")), text(cmp.Or(strings.Join(e.SourceIPs, ", "), "–")), decision)
	}
	return s
}
