// SPDX-License-Identifier: Apache-2.0

// account_rows_test.go: rows for the requests that manage users and ACLs. conformance/access tests permission checks.

package wire

import (
	"encoding/json"
	"strings"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

const policyBody = `{"subject":"User:{client}","policies":[{"policyType":"Custom","entries":[{"resource":"Topic:T","actions":["Pub"],"sourceIps":["10.0.0.0/8"],"decision":"Allow"}]}]}`

func newUser(p *pair, n *names) {
	p.t.Helper()
	n.renew("client")
	p.must(toBroker, protocol.AuthCreateUser, n, `{"password":"p"}`, "username", "{client}")
}

func newPolicy(p *pair, n *names) {
	p.t.Helper()
	newUser(p, n)
	p.must(toBroker, protocol.AuthCreateAcl, n, policyBody, "subject", "User:{client}")
}

// deleteUsers deletes all users, and with them their ACLs, on both sides. The rows compare whole lists of users and
// ACLs, and the shared Java Broker keeps those of earlier test processes.
func deleteUsers(p *pair) {
	p.t.Helper()
	for i, list := range p.must(toBroker, protocol.AuthListUser, newNames(), "") {
		if len(list.Body) == 0 {
			continue
		}
		var users []struct{ Username string }
		require.NoError(p.t, json.Unmarshal(list.Body, &users))
		for _, u := range users {
			e := p.sides[toBroker][i].Call(Request{Code: protocol.AuthDeleteUser, Fields: []KV{{"username", u.Username}}}, JSON, responseTimeout)
			require.Zero(p.t, e.code(), "deleting the user %s on %s: %s", shorten(u.Username), p.kinds[i], e.describe())
		}
	}
}

func policy(name, old, other string) row {
	return row{name: name, body: new(strings.Replace(policyBody, old, other, 1))}
}

func user(name, body string) row { return row{name: name, body: &body} }

var (
	userProbe   = probe{to: toBroker, code: protocol.AuthGetUser, fields: []string{"username", "{client}"}}
	policyProbe = probe{to: toBroker, code: protocol.AuthGetAcl, fields: []string{"subject", "User:{client}"}}
)

var hiddenPasswords = []*rule{{Allowance: Allowance{SameShape, "access-passwords", `password$`}}}

// rejectedTypos is the rule for misspelled values, which rocketd rejects. They are not sent to Java, which would store
// them and so break later rows that compare the list of all ACLs.
func rejectedTypos(rows string) *rule {
	return &rule{rows: rows, Allowance: Allowance{Differs, "access-typos", ""}, wantCode: protocol.NoPermission, rocketdOnly: true}
}

var accountRows = []*family{
	{
		code: protocol.AuthCreateUser, to: toBroker, each: func(_ *pair, n *names) { n.renew("client") }, body: `{"password":"p"}`, allow: hiddenPasswords,
		params: []param{text("username", "{client}")}, after: []probe{userProbe},
		rows: []row{user("super", `{"password":"p","userType":"SUPER"}`), user("disabled", `{"password":"p","userStatus":"disable"}`), user("no password", `{}`)},
	},
	{
		code: protocol.AuthUpdateUser, to: toBroker, each: newUser, body: `{"password":"q"}`, allow: append([]*rule{rejectedTypos(`^unknown type$`)}, hiddenPasswords...),
		params: []param{text("username", "{client}")}, after: []probe{userProbe},
		rows: []row{user("super", `{"userType":"super"}`), user("unknown type", `{"userType":"other"}`), user("disabled", `{"userStatus":"disable"}`), user("nothing", `{}`)},
	},
	{code: protocol.AuthDeleteUser, to: toBroker, each: newUser, allow: hiddenPasswords, params: []param{text("username", "{client}")}, after: []probe{userProbe}},
	{code: protocol.AuthGetUser, to: toBroker, prepare: newUser, allow: hiddenPasswords, params: []param{text("username", "{client}")}},
	{code: protocol.AuthListUser, to: toBroker, prepare: newUser, allow: hiddenPasswords, params: []param{text("filter", "{client}")}},
	{
		code: protocol.AuthCreateAcl, to: toBroker, each: newUser, body: policyBody, params: []param{text("subject", "User:{client}")}, after: []probe{policyProbe},
		allow: []*rule{rejectedTypos(`^unknown kind$`)},
		rows: []row{
			policy("default", `Custom`, `Default`), policy("unknown kind", `Custom`, `Other`), policy("lowercase action", `"Pub"`, `"pub"`),
			policy("all actions", `"Pub"`, `"All","Sub"`), policy("no actions", `"Pub"`, ``), policy("any resource", `Topic:T`, `*`),
			policy("prefix", `Topic:T`, `Group:T*`), policy("no source", `"10.0.0.0/8"`, ``), policy("invalid source IP", `10.0.0.0/8`, `10.0.0`),
			policy("no subject", `"subject":"User:{client}",`, ``), policy("no such user", `User:{client}`, `User:{own}none`),
		},
	},
	{
		code: protocol.AuthUpdateAcl, to: toBroker, each: newPolicy, body: policyBody, params: []param{text("subject", "User:{client}")}, after: []probe{policyProbe},
		rows: []row{policy("other actions", `"Pub"`, `"Sub"`), policy("another resource", `Topic:T`, `Topic:U`), policy("another kind", `Custom`, `Default`)},
	},
	{
		code: protocol.AuthDeleteAcl, to: toBroker, each: newPolicy, after: []probe{policyProbe},
		allow:  []*rule{rejectedTypos(`^(policyType|resource) (long|huge|odd)$`)},
		params: []param{text("subject", "User:{client}"), text("policyType", "Custom"), text("resource", "Topic:T")},
	},
	{code: protocol.AuthGetAcl, to: toBroker, prepare: newPolicy, params: []param{text("subject", "User:{client}")}},
	{code: protocol.AuthListAcl, to: toBroker, prepare: newPolicy, params: []param{text("subjectFilter", "{client}"), text("resourceFilter", "Topic")}},
}
