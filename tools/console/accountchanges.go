// SPDX-License-Identifier: Apache-2.0

// accountchanges.go: changes of users and ACL policies (mqadmin createUser, updateUser, deleteUser, updateAcl, deleteAcl).

package console

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"rocketd/internal/auth"
	"rocketd/internal/auth/acl"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// accountSteps returns the steps that apply a user or ACL change on every Broker of the console's cluster, including
// slaves, because Java slaves do not replicate accounts. The local Broker is the last master to change, so that users
// who change their own account can still sign the requests to the others.
func (rq *request) accountSteps(change any, apply func(rq *request, addr string) error) (steps []step) {
	for _, b := range rq.cluster.Brokers {
		if b.Cluster != rq.deps.Cluster {
			continue
		}
		addr := b.Addr
		s := step{server: brokerLabel(b), change: change, err: b.Err, apply: func(rq *request) (string, error) { return "", apply(rq, addr) }}
		switch {
		case b.ID != adminclient.MasterID:
			// the master is down, and would overwrite the change on its return
			if s.stage = 2; rq.cluster.Serving(b.Name) == b {
				s.err = masterError(b)
			}
		case addr == rq.deps.Broker.AdvertisedAddr():
			s.stage = 1
		}
		steps = append(steps, s)
	}
	return steps
}

// accountToChange checks the permission to change accounts, and returns each master's version of the form's user.
func (rq *request) accountToChange() (name string, versions []acl.Account, err error) {
	if err := rq.authorize(rq.viewer, onCluster(protocol.Update)); err != nil {
		return "", nil, err
	}
	_, tables, err := rq.accountTables()
	name = rq.form.Get("name")
	for _, table := range tables {
		if account, ok := table[name]; ok {
			versions = append(versions, account)
		}
	}
	if err == nil && versions == nil && (!rq.form.Has("create") || rq.form.Get("change") != "user") {
		err = errNotOnBrokers(name)
	}
	return name, versions, err
}

// checkSuper applies the Broker's rule that only a Super user creates, changes or deletes a Super user. The console must
// check it too: a Java Broker sees only the internal credentials with which the console signs.
func (rq *request) checkSuper(user protocol.UserInfo) error {
	if strings.EqualFold(user.UserType, auth.SuperUser) && !rq.isSuperUser() {
		return reject(http.StatusForbidden, i18n.T("Only a Super user can create, change or delete a Super user."))
	}
	return nil
}

// checkUserChange rejects a change that the logged-in user may not make, or that would lock out that user or the
// servers. update is nil for a deletion.
func (rq *request) checkUserChange(name string, versions []acl.Account, update *protocol.UserInfo) error {
	guard, locksOut := rq.deps.Broker.Guard(), update == nil || update.UserStatus == "disable"
	if locksOut && name == rq.viewer.name && guard != nil {
		return reject(http.StatusConflict, i18n.T("You cannot delete or disable the account with which you are logged in."))
	}
	for _, account := range versions {
		if err := rq.checkSuper(account.User); err != nil {
			return err
		}
	}
	if guard != nil && auth.LocksOutInnerUser(guard.Inner, name, update) {
		return reject(http.StatusConflict, i18n.T("The servers authenticate to each other with this account. Change innerClientAuthenticationCredentials first."))
	}
	return nil
}

// userAt returns a user of a Broker, with an empty name if there is none. It fails if the viewer may not change the user.
func (rq *request) userAt(addr, name string) (protocol.UserInfo, error) {
	user, err := queryAccounts[protocol.UserInfo](rq, addr, adminclient.Request(protocol.AuthGetUser, protocol.UserHeader{Username: name}))
	return user, cmp.Or(err, rq.checkSuper(user))
}

// formUser returns the user of a submitted form. Fields that were not edited are empty.
func (rq *request) formUser(name string, versions []acl.Account) (protocol.UserInfo, error) {
	user := protocol.UserInfo{Username: name, Password: rq.form.Get("password"), UserType: rq.form.Get("type"), UserStatus: rq.form.Get("status")}
	if err := cmp.Or(rq.checkSuper(user), rq.checkUserChange(name, versions, &user)); err != nil {
		return user, err
	}
	create := rq.form.Has("create")
	valid := func(options []option, value string) bool {
		_, known := findOption(options, value)
		return known || (value == "" && !create)
	}
	switch {
	case !valid(userTypes, user.UserType) || !valid(userStatuses, user.UserStatus):
		return user, errBadForm()
	case create && versions != nil:
		return user, inField("name", reject(http.StatusConflict, i18n.T("The user {1} already exists.", name)))
	case create && (name == "" || strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) })):
		return user, invalid("name", i18n.T("A user name must not be empty or contain spaces or control characters."))
	case (create || user.Password != "") && len(strings.TrimSpace(user.Password)) < minPasswordBytes:
		return user, invalid("password", i18n.T("A password needs at least {1} characters.", minPasswordBytes))
	case user == protocol.UserInfo{Username: name}:
		return user, errNothingToChange()
	}
	return user, nil
}

func (rq *request) planUser() (*plan, error) {
	name, versions, err := rq.accountToChange()
	if err != nil {
		return nil, err
	}
	user, err := rq.formUser(name, versions)
	if err != nil {
		return nil, err
	}
	p, whole := &plan{title: i18n.T("Update user {1}", name), back: userLink(name).Link}, user
	p.dependsOn(versions)
	var change i18n.List
	command := func(verb string, args ...string) {
		p.commands = append(p.commands, rq.command(append([]string{verb, "-c", rq.deps.Cluster, "-u", name}, args...)...))
	}
	if user.UserType != "" {
		change = append(change, i18n.T("{1}: {2}", i18n.T("Type"), optionText(userTypes, user.UserType)))
	}
	if versions == nil {
		p.title, p.back = i18n.T("Create user {1}", name), "users"
		command("createUser", "-p", "PASSWORD", "-t", user.UserType)
	} else {
		old := versions[0].User
		whole.UserType, whole.UserStatus = cmp.Or(user.UserType, old.UserType), cmp.Or(user.UserStatus, old.UserStatus)
		p.Tiles = userTiles(old)
		if user.UserType != "" {
			command("updateUser", "-t", user.UserType)
		}
		if user.Password != "" {
			change = append(change, i18n.T("new password"))
			p.notice(doctor.Warning, i18n.T("Clients that use the old password will be rejected."))
			command("updateUser", "-p", "PASSWORD")
		}
	}
	if user.UserStatus != "" {
		change = append(change, i18n.T("{1}: {2}", i18n.T("State"), optionText(userStatuses, user.UserStatus)))
		command("updateUser", "-s", user.UserStatus)
	}
	steps := rq.accountSteps(change, func(rq *request, addr string) error { return rq.putUser(addr, user, whole) })
	return p, p.setSteps(steps, cell{Text: i18n.T("Show the user"), Link: userLink(name).Link})
}

// putUser sets the non-empty fields of user on one Broker, or creates whole if that Broker lacks the user.
func (rq *request) putUser(addr string, user, whole protocol.UserInfo) error {
	old, err := rq.userAt(addr, user.Username)
	code := protocol.AuthUpdateUser
	switch {
	case err != nil:
		return err
	case old.Username == "" && user.Password == "":
		return reject(http.StatusConflict, i18n.T("This Broker does not have the user. Enter a password to create it there."))
	case old.Username == "":
		code, user = protocol.AuthCreateUser, whole
	}
	_, err = rq.CallBroker(addr, withJSON(adminclient.Request(code, protocol.UserHeader{Username: user.Username}), user))
	return err
}

func (rq *request) planDeleteUser() (*plan, error) {
	name, versions, err := rq.accountToChange()
	if err = cmp.Or(err, rq.checkUserChange(name, versions, nil)); err != nil {
		return nil, err
	}
	p := &plan{title: i18n.T("Delete user {1}", name), back: "users", destructive: true, commands: []string{rq.command("deleteUser", "-c", rq.deps.Cluster, "-u", name)}}
	p.dependsOn(versions)
	p.Tiles = append(userTiles(versions[0].User), tile{i18n.T("ACL entries"), text(len(entriesOf(versions[0])))})
	p.notice(doctor.Critical, i18n.T("Clients that use this account will be rejected. This cannot be undone."))
	return p, p.setSteps(rq.accountSteps(i18n.T("delete the user and its ACL entries"), func(rq *request, addr string) error {
		_, err := rq.userAt(addr, name)
		if err == nil {
			_, err = rq.CallBroker(addr, adminclient.Request(protocol.AuthDeleteUser, protocol.UserHeader{Username: name}))
		}
		return err
	}))
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func describeEntry(e protocol.PolicyEntry) any {
	rule := i18n.T("{1} {2} on {3}", optionText(aclDecisions, e.Decision), strings.Join(e.Actions, ", "), e.Resource)
	if len(e.SourceIPs) > 0 {
		return i18n.T("{1} ({2})", rule, strings.Join(e.SourceIPs, ", "))
	}
	return rule
}

// customEntries returns the entries for a resource that updateAcl replaces and deleteAcl removes.
func customEntries(resource string, accounts ...acl.Account) (found []protocol.PolicyEntry) {
	for _, account := range accounts {
		for _, e := range entriesOf(account) {
			if acl.SameResource(e.Resource, resource) && !strings.EqualFold(e.policyType, "Default") {
				found = append(found, e.PolicyEntry)
			}
		}
	}
	return found
}

func (rq *request) planACL() (*plan, error) {
	name, versions, err := rq.accountToChange()
	if err != nil {
		return nil, err
	}
	resources, actions, ips, decision := splitList(rq.form.Get("resources")), rq.form["action"], splitList(rq.form.Get("ips")), rq.form.Get("decision")
	if len(resources) == 0 || len(actions) == 0 {
		return nil, invalid("resources", i18n.T("An ACL entry needs a resource and at least one action."))
	}
	if _, ok := findOption(aclDecisions, decision); !ok || slices.ContainsFunc(actions, func(a string) bool { _, ok := findOption(aclActions, a); return !ok }) {
		return nil, errBadForm()
	}
	for _, ip := range ips {
		_, notRange := netip.ParsePrefix(ip)
		if _, notAddr := netip.ParseAddr(ip); notAddr != nil && notRange != nil {
			return nil, invalid("ips", i18n.T("{1} is neither an IP address nor a range such as 10.0.0.0/24.", ip))
		}
	}
	p := &plan{title: i18n.T("Update the ACL of {1}", name), back: userLink(name).Link}
	p.dependsOn(versions)
	body := protocol.ACLInfo{Subject: subjectPrefix + name, Policies: make([]protocol.PolicyInfo, 1)}
	var change i18n.List
	for _, resource := range resources {
		if err := acl.CheckResource(resource); err != nil {
			return nil, invalid("resources", i18n.T("Invalid name: {1}", err))
		}
		for _, old := range customEntries(resource, versions...) {
			p.notice(doctor.Warning, i18n.T("This replaces the entry: {1}", describeEntry(old)))
		}
		entry := protocol.PolicyEntry{Resource: resource, Actions: actions, SourceIPs: ips, Decision: decision}
		body.Policies[0].Entries, change = append(body.Policies[0].Entries, entry), append(change, describeEntry(entry))
	}
	args := []string{"updateAcl", "-c", rq.deps.Cluster, "-s", body.Subject, "-r", strings.Join(resources, ","), "-a", strings.Join(actions, ","), "-d", decision}
	if len(ips) > 0 {
		args = append(args, "-i", strings.Join(ips, ","))
	}
	p.commands = []string{rq.command(args...)}
	return p, p.setSteps(rq.accountSteps(change, func(rq *request, addr string) error {
		_, err := rq.CallBroker(addr, withJSON(adminclient.Request(protocol.AuthUpdateAcl, protocol.ACLHeader{Subject: body.Subject}), body))
		return err
	}))
}

func (rq *request) planDeleteACL() (*plan, error) {
	name, versions, err := rq.accountToChange()
	if err != nil {
		return nil, err
	}
	subject, resource := subjectPrefix+name, rq.form.Get("resource")
	old := customEntries(resource, versions...)
	if old == nil { // an empty resource also ends here; the request would delete all entries
		return nil, errNotOnBrokers(resource)
	}
	p := &plan{title: i18n.T("Remove {1} from the ACL of {2}", resource, name), back: userLink(name).Link, destructive: true}
	p.dependsOn(versions)
	p.commands = []string{rq.command("deleteAcl", "-c", rq.deps.Cluster, "-s", subject, "-r", resource)}
	return p, p.setSteps(rq.accountSteps(i18n.T("remove: {1}", describeEntry(old[0])), func(rq *request, addr string) error {
		_, err := rq.CallBroker(addr, adminclient.Request(protocol.AuthDeleteAcl, protocol.ACLHeader{Subject: subject, Resource: resource}))
		if err != nil && adminclient.ReasonOf(err) == "The acl is not exist." { // this Broker has no entries to remove
			return nil
		}
		return err
	}))
}
