// SPDX-License-Identifier: Apache-2.0

// Package access compares authentication and authorization in rocketd and Apache RocketMQ, by sending both Brokers the
// same sequence of requests as the same users.
package access

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/tools/mqadmin"
)

const classes = "org.apache.rocketmq.auth."

var withACL = target.Options{Broker: map[string]string{
	"authenticationEnabled":          "true",
	"authorizationEnabled":           "true",
	"authenticationProvider":         classes + "authentication.provider.DefaultAuthenticationProvider",
	"authorizationProvider":          classes + "authorization.provider.DefaultAuthorizationProvider",
	"authenticationMetadataProvider": classes + "authentication.provider.LocalAuthenticationMetadataProvider",
	"authorizationMetadataProvider":  classes + "authorization.provider.LocalAuthorizationMetadataProvider",
	"initAuthenticationUser":         `{"username":"root","password":"root-pw"}`,
}}

// step is a request signed by the user in by. The password is NAME-pw, unless by has the form NAME!PASSWORD.
type step struct {
	by           string
	code         int32
	fields, body string
	rocketd      string // part of rocketd's response, if it differs from Java's for a reason in the ledger
}

const send = "topic=T producerGroup=P defaultTopic=TBW102 defaultTopicQueueNums=4 queueId=0 sysFlag=0 bornTimestamp=1 flag=0"

func entry(resource, actions, decision string) string {
	return `{"policies":[{"policyType":"Custom","entries":[{"resource":"` + resource + `","actions":["` + strings.ReplaceAll(actions, ",", `","`) + `"],"decision":"` + decision + `"}]}]}`
}

var steps = []step{
	{"", protocol.SendMessage, send, "m", ""},
	{"root!", protocol.SendMessage, send, "m", ""},
	{"alice", protocol.SendMessage, send, "m", "check signature failed."},
	{"root", protocol.AuthCreateUser, "", `{"password":"p"}`, ""},
	{"root", protocol.AuthCreateUser, "username=alice", `{}`, ""},
	{"root", protocol.AuthCreateUser, "username=alice", `{"password":"alice-pw","userType":"other"}`, ""},
	{"root", protocol.AuthCreateUser, "username=alice", `{"password":"alice-pw"}`, ""},
	{"root", protocol.AuthCreateUser, "username=bob", `{"password":"bob-pw","userType":"Super"}`, ""},
	{"root", protocol.AuthGetUser, "username=alice", "", ""},
	{"root", protocol.AuthGetUser, "username=nobody", "", ""},
	{"root", protocol.AuthGetUser, "", "", ""},
	{"root", protocol.AuthListUser, "filter=li", "", ""},
	{"root", protocol.AuthListUser, "filter=nobody", "", ""},
	{"root", protocol.AuthUpdateUser, "username=nobody", `{"password":"p"}`, ""},
	{"alice", protocol.SendMessage, send, "m", ""},
	{"alice", protocol.AuthCreateUser, "username=eve", `{"password":"p"}`, ""},
	{"root", protocol.AuthCreateAcl, "subject=User:nobody", entry("Topic:T", "Pub", "Allow"), ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", entry("Topic:T", "Any", "Allow"), ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", entry("Topic:T", "Fly", "Allow"), ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", entry("Table:T", "Pub", "Allow"), ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", entry("Topic:T", "Pub", "Perhaps"), ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", `{"policies":[{"entries":[{"resource":"Topic:T","actions":["Pub"],"decision":"Allow","sourceIps":["here"]}]}]}`, ""},
	{"root", protocol.AuthCreateAcl, "subject=User:alice", entry("topic:T", "pub,GET", "allow"), ""},
	{"alice", protocol.SendMessage, send, "m", ""},
	{"alice", protocol.GetMaxOffset, "topic=T queueId=0", "", ""},
	{"alice", protocol.GetMaxOffset, "topic=U queueId=0", "", ""},
	{"root", protocol.AuthUpdateAcl, "subject=User:alice", entry("Topic:*", "All", "Deny"), ""},
	{"alice", protocol.SendMessage, send, "m", ""},
	{"alice", protocol.GetMaxOffset, "topic=U queueId=0", "", ""},
	{"root", protocol.AuthGetAcl, "subject=User:alice", "", ""},
	{"root", protocol.AuthGetAcl, "subject=User:bob", "", ""},
	{"root", protocol.AuthGetAcl, "subject=User:nobody", "", ""},
	{"root", protocol.AuthGetAcl, "", "", ""},
	{"root", protocol.AuthListAcl, "subjectFilter=alice resourceFilter=Topic", "", ""},
	{"root", protocol.AuthListAcl, "resourceFilter=Group", "", ""},
	{"root", protocol.AuthDeleteAcl, "subject=User:alice resource=Topic:T", "", ""},
	{"root", protocol.AuthDeleteAcl, "subject=User:alice resource=Topic:unknown", "", ""},
	{"root", protocol.AuthGetAcl, "subject=User:alice", "", ""},
	{"alice", protocol.SendMessage, send, "m", ""},
	{"root", protocol.AuthDeleteAcl, "subject=User:alice", "", ""},
	{"root", protocol.AuthDeleteAcl, "subject=User:alice", "", ""},
	{"root", protocol.AuthDeleteAcl, "subject=User:nobody", "", ""},
	{"root", protocol.AuthUpdateAcl, "subject=User:alice", entry("Cluster:*", "Update,Get", "Allow"), ""},
	{"alice", protocol.AuthCreateUser, "username=eve", `{"password":"p","userType":"Super"}`, ""},
	{"alice", protocol.AuthUpdateUser, "username=bob", `{"password":"p"}`, ""},
	{"alice", protocol.AuthDeleteUser, "username=bob", "", ""},
	{"alice", protocol.AuthGetUser, "username=alice", "", `"password":"******"`},
	{"root", protocol.AuthUpdateUser, "username=alice", `{"userStatus":"disable"}`, ""},
	{"alice", protocol.AuthGetUser, "username=alice", "", "check signature failed."},
	{"root", protocol.AuthDeleteUser, "username=alice", "", ""},
	{"root", protocol.AuthDeleteUser, "username=alice", "", ""},
}

func TestAccountsAsInJava(t *testing.T) {
	t.Parallel()
	rocketd, java := target.New(t, target.Binary, withACL), target.New(t, target.Java, withACL)
	compare(t, rocketd, java, steps)
	t.Run("from Java", func(t *testing.T) { copyAccounts(t, java, rocketd, "comer") })
	t.Run("back to Java", func(t *testing.T) { copyAccounts(t, rocketd, java, "goer") })
}

// copyAccounts creates users and ACLs on one server, and migrates them to the other with copyUser and copyAcl.
func copyAccounts(t *testing.T, from, to *target.Cluster, name string) {
	const policies = `{"policies":[
		{"policyType":"Custom","entries":[{"resource":"Topic:T*","actions":["Pub","Sub"],"sourceIps":["127.0.0.0/8"],"decision":"Allow"}]},
		{"policyType":"Default","entries":[{"resource":"Topic:*","actions":["All"],"decision":"Deny"}]}]}`
	for _, s := range []step{
		{"root", protocol.AuthCreateUser, "username=" + name, `{"password":"` + name + `-pw"}`, ""},
		{"root", protocol.AuthCreateUser, "username=" + name + "2", `{"password":"` + name + `2-pw","userType":"Super","userStatus":"disable"}`, ""},
		{"root", protocol.AuthCreateAcl, "subject=User:" + name, policies, ""},
	} {
		resp := s.request(t, from)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	}
	keys := map[string]string{"ROCKETMQ_ACCESS_KEY": "root", "ROCKETMQ_SECRET_KEY": "root-pw"}
	for _, command := range []string{"copyUser", "copyAcl"} {
		var out, errs strings.Builder
		mqadmin.Main([]string{command, "-f", from.Broker.Addr, "-t", to.Broker.Addr}, &out, &errs, func(key string) string { return keys[key] })
		require.Empty(t, errs.String(), command)
	}
	compare(t, to, from, []step{
		{"root", protocol.AuthListUser, "filter=" + name, "", ""},
		{"root", protocol.AuthGetAcl, "subject=User:" + name, "", ""},
	})
	require.True(t, maySend(t, to, name))
	require.False(t, maySend(t, to, name+"2"))
}

func (s step) request(t *testing.T, c *target.Cluster) *protocol.Command {
	req := remotingtest.Request(s.code, s.fields, s.body)
	if name, password, other := strings.Cut(s.by, "!"); s.by != "" {
		if !other {
			password = name + "-pw"
		}
		remoting.Credentials{AccessKey: name, SecretKey: password}.Sign(req)
	}
	resp, err := c.Request(req)
	require.NoError(t, err)
	return resp
}

// thrownAt matches the stack frame that Java 4.9 appends to an exception message.
var thrownAt = regexp.MustCompile(`, org\.apache\.\S+$`)

func compare(t *testing.T, rocketd, java *target.Cluster, steps []step) {
	for _, s := range steps {
		what, is, want := s.by+": "+protocol.RequestName(s.code)+" "+s.fields+" "+s.body, s.request(t, rocketd), s.request(t, java)
		want.Remark = thrownAt.ReplaceAllString(want.Remark, "")
		switch {
		case s.rocketd != "":
			require.Contains(t, is.Remark+string(is.Body), s.rocketd, what)
		case is.Code != want.Code || is.Remark != want.Remark || string(is.Body) != string(want.Body):
			t.Errorf("%s\nrocketd: %d %s %s\nJava: %d %s %s", what, is.Code, is.Remark, is.Body, want.Code, want.Remark, want.Body)
		}
	}
}
