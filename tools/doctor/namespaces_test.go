// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient/admintest"
	"rocketd/tools/i18n"
)

// withNamespaces responds to GET_NAMESPACES with each server's own table. A server without one does not support the request.
type withNamespaces struct {
	*fixture
	tables map[string]string
}

func (c withNamespaces) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	switch {
	case req.Code != protocol.GetNamespaces:
		return c.fixture.Call(ctx, addr, req)
	case c.tables[addr] == "":
		return &protocol.Command{Code: protocol.RequestCodeNotSupported}, nil
	}
	return &protocol.Command{Body: []byte(c.tables[addr])}, nil
}

func TestDisagreementsAndClashesOfNamespacesAreFound(t *testing.T) {
	const (
		none     = `{"namespaces":[]}`
		declared = `{"namespaces":[{"name":"prod","declared":true}]}`
		adopted  = `{"namespaces":[{"name":"prod","declared":true,"adopted":true}]}`
		prodOwns = `{"namespaces":[{"name":"prod","topics":["billing"]}]}`
		testOwns = `{"namespaces":[{"name":"test","topics":["billing"]}]}`
		clash    = `{"clashes":[{"group":"billing","namespaces":["prod","test"]}]}`
	)
	for _, c := range []struct{ a, b, nameServer, want string }{
		{declared, declared, none, "^$"},
		{prodOwns, none, "", "^$"},
		{prodOwns, "", "", "^$"},
		{declared, none, none, `^namespace-inconsistent, Namespace prod, .*a \(declared\), b \(undeclared\).*--namespace prod\n$`},
		{adopted, "", none, `^namespace-inconsistent.*a \(adopted\), b \(undeclared\).*--namespace prod --adopt\n$`},
		{declared, declared, "", "^namespace-inconsistent.*do not support.*: NameServer names:9876"},
		{prodOwns, testOwns, "", "^namespace-inconsistent, billing, .*prod owns it.*deleteNamespace.*--namespace test"},
		{clash, clash, "", "^namespace-clash, billing, .*prod, test.*--namespace test --force.*--namespace prod --adopt.*\n$"},
	} {
		p := newFixture()
		p.Brokers = map[string]*admintest.Broker{"a:1": p.master, "b:1": {Name: "b", Status: map[string]string{}, Groups: p.master.Groups}}
		tables := map[string]string{"a:1": c.a, "b:1": c.b, admintest.Names: c.nameServer}
		for addr, b := range p.Brokers {
			if tables[addr] != "" {
				b.Status[diagnostics.Field] = `{"integrity":{}}`
			}
		}
		admin := p.admin()
		admin.Client = withNamespaces{p, tables}
		first := Look(admin, nil)
		p.clock.Advance(time.Second)
		found := ""
		for _, f := range Look(admin, first).Findings {
			found += i18n.English.Text(i18n.List{f.Kind, f.Subject, f.What, f.Evidence, f.Remedy, f.Command}) + "\n"
		}
		require.Regexp(t, c.want, found, c)
	}
}
