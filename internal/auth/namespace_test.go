// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
)

// teamGuard has the user shop with these entries. prod has adopted the topic orders and the group billing, and test was the
// first to use the topic trials.
func teamGuard(entries ...string) *Guard {
	return &Guard{
		Authorize: true,
		Accounts: Copy{
			Users: []protocol.UserInfo{{Username: "shop", Password: "pw"}},
			ACLs:  []protocol.ACLInfo{{Subject: "User:shop", Policies: policies(custom, entries...)}},
		}.Accounts(),
		OwnerOf: func(r protocol.Resource, name string) (string, bool) {
			owner := map[string]string{"Topic:orders": "prod", "Group:billing": "prod", "Topic:trials": "test", "Topic:a%trials": "test"}[r.String()+":"+name]
			return owner, owner == "prod"
		},
	}
}

func TestNamespaceEntriesCoverTopicsRetriesAndDeadLetters(t *testing.T) {
	ofProd := []string{"prod%orders", "%RETRY%prod%billing", "%RETRY%prod%billing+prod%orders", "%DLQ%prod%billing", "%LMQ%$prod%chat$room",
		"orders", "%RETRY%billing", "%DLQ%billing", "%LMQ%$orders$room", "%RETRY%billing_orders", "prod%ORDER_REPLY_TOPIC"}
	others := []string{"production%orders", "test%prod%orders", "%DLQ%test%billing", "trials", "billing", "TBW102", "%RETRY%billing_v2"}
	for _, c := range []struct {
		entries         []string
		allowed, denied []string
	}{
		{[]string{"Allow Sub Namespace:prod"}, ofProd, append(others, protocol.EveryName)},
		{[]string{"Allow Sub *", "Deny Sub Namespace:prod"}, others, append(ofProd, protocol.EveryName)},
		{[]string{"Allow Sub Topic:*", "Allow Sub Group:*", "Deny Sub Namespace:prod"}, others, ofProd},
		{[]string{"Allow Sub Namespace:*", "Deny Sub Namespace:te*", "Deny Sub Topic:*"}, ofProd, []string{"test%orders", "billing"}},
		{[]string{"Allow Sub Namespace:test"}, []string{"test%orders"}, []string{"trials"}},
		{[]string{"Allow Sub Topic:t*", "Deny Sub Namespace:test"}, []string{"tasks"}, []string{"trials", "test%orders"}},
		{[]string{"Allow Sub Topic:*", "Deny Sub Namespace:test"}, []string{"a%tasks"}, []string{"a%trials"}},
		{[]string{"Allow Sub Namespace:prod", "Deny Sub Topic:%DLQ%*"}, []string{"prod%orders"}, []string{"%DLQ%prod%billing"}},
		{[]string{"Deny Sub Namespace:prod", "Allow Sub Topic:prod%*"}, nil, []string{"prod%orders"}},
		{
			[]string{"Deny Sub Namespace:prod", "Allow Sub Topic:prod%pub*", "Allow Sub Topic:orders", "Allow Sub Topic:%DLQ%prod%*"},
			[]string{"prod%public", "orders", "%DLQ%prod%billing"}, []string{"prod%orders"},
		},
	} {
		g := teamGuard(c.entries...)
		for _, topic := range c.allowed {
			require.NoError(t, g.CheckPermission("shop", "10.0.0.1:5", remoting.OnTopic(topic, protocol.Sub)), "%v", c.entries)
		}
		for _, topic := range c.denied {
			require.Error(t, g.CheckPermission("shop", "10.0.0.1:5", remoting.OnTopic(topic, protocol.Sub)), "%s with %v", topic, c.entries)
		}
	}
}

func TestTheNamespaceOfARequestCanDenyButNotAllow(t *testing.T) {
	send := func(ns string, entries ...string) string {
		req := sendBy("", "old", 1)
		req.SetField(namespaceField, ns)
		remoting.Credentials{AccessKey: "shop", SecretKey: "pw"}.Sign(req)
		return serve(t, teamGuard(entries...).Check, req).Remark
	}
	require.Contains(t, send("prod", "Allow Pub Topic:*", "Deny Pub Namespace:prod"), denied)
	require.Equal(t, "by shop", send("test", "Allow Pub Topic:*", "Deny Pub Namespace:prod"))
	require.Contains(t, send("prod", "Allow Pub Namespace:prod"), noPolicy)
}
