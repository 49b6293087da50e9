// SPDX-License-Identifier: Apache-2.0

package console

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const changeProd = "change=namespace&cluster=DefaultCluster&name=prod&state="

func (s *shop) namespaceState(name string) string {
	table, err := s.tool.NamespacesAt(s.BrokerAddr())
	require.NoError(s.t, err)
	return adminclient.NamespaceState(adminclient.FindNamespace(table, name))
}

func TestNamespaceIsDeclaredFilteredAndDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.CreateTopic("prod%orders", 1)
		require.NotContains(t, s.page("topics"), "all namespaces")
		plan := s.plan(changeProd+"declared", "Declare namespace prod")
		require.Equal(t, "undeclared", s.namespaceState("prod"))
		s.post("apply", plan)
		require.Regexp(t, `(?s)>prod<.*>declared<.*topics\?namespace=prod"><bdi>1<.*groups\?namespace=prod"><bdi>0<`, s.page("namespaces"))
		topics := s.page("topics?namespace=prod")
		require.Contains(t, topics, ">prod%orders<")
		require.NotContains(t, topics, ">orders<")
		s.post("apply", s.plan(changeProd+"undeclared", "Delete namespace prod"))
		require.Equal(t, "undeclared", s.namespaceState("prod"))
	})
}

func TestAdoptedGroupsAreInTheNamespacesList(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		s.order(1)
		s.commit("orders", 0)
		require.NotContains(t, s.page("groups?namespace=prod"), ">billing<")
		s.post("apply", s.plan(changeProd+"adopted&topics=orders，&groups=+billing", "Adopt the plain names"))
		require.Contains(t, s.page("groups?namespace=prod"), ">billing<")

		rejected := s.post("plan", changeProd+"declared&origin=namespaces")
		require.Equal(t, http.StatusConflict, rejected.Code)
		require.Regexp(t, `(?s)Nothing was changed.*unconsumed messages.*name="name" value="prod"`, rejected.Body.String())
		s.post("apply", s.plan(changeProd+"declared&force=true", "Declare namespace prod"))
		require.Equal(t, "declared", s.namespaceState("prod"))
	})
}

func TestNamespaceIsNotChangedAfterSomeoneElseHas(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newShop(t)
		plan := s.plan(changeProd+"declared", "Declare namespace prod")
		s.call(adminclient.Request(protocol.UpdateNamespace, protocol.UpdateNamespaceHeader{Name: "prod", Adopt: true}), "")
		again := s.post("apply", plan)
		require.Equal(t, http.StatusConflict, again.Code)
		require.Contains(t, again.Body.String(), "adopted → declared")
		require.Equal(t, "adopted", s.namespaceState("prod"))
	})
}
