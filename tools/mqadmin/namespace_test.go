// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/auth"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

const declareProd = "updateNamespace -c DefaultCluster --namespace prod"

// sendAs sends a message from a client of a namespace.
func (c *declaredCluster) sendAs(b *broker.Broker, ns, topic string) *protocol.Command {
	c.t.Helper()
	req := adminclient.Request(protocol.SendMessage, protocol.SendHeader{ProducerGroup: "shop", Topic: topic, DefaultTopic: "TBW102"})
	req.SetField("ns", ns)
	req.Body = []byte("order")
	resp, err := b.Handle(c.t.Context(), auth.NewSelfPeer(), req)
	require.NoError(c.t, err)
	return resp
}

// states returns the state of each namespace in namespaceList.
func (c *declaredCluster) states() (states []string) {
	c.t.Helper()
	for line := range strings.Lines(c.expect(0, "namespaceList")) {
		if words := strings.Fields(line); words[0] == "DefaultCluster" {
			states = append(states, words[1]+" "+words[2])
		}
	}
	return states
}

func TestNamespaceIsDeclaredListedAndDeleted(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		c.master("a", "10.0.0.1")
		c.master("b", "10.0.0.2")
		require.Contains(t, c.expect(0, declareProd+" --dry-run"), "would be declared")
		require.Empty(t, c.states())
		require.JSONEq(t, `{"namespace":"prod","state":"declared","brokerAddrs":["10.0.0.1:10911","10.0.0.2:10911"],"dryRun":false}`,
			c.expect(0, "updateNamespace -b 10.0.0.2:10911 --namespace prod -o json"))
		for _, name := range []string{"orders", "prod%orders", "test%orders"} {
			c.expect(0, "updateTopic -c DefaultCluster -t "+name)
			c.expect(0, "updateSubGroup -c DefaultCluster -g "+name)
		}
		require.JSONEq(t, `{"clashes":[],"namespaces":[{"clusterName":"DefaultCluster","name":"prod","state":"declared",
			"states":{"a":"declared","b":"declared"},"topics":["prod%orders"],"groups":["prod%orders"]}]}`, c.expect(0, "namespaceList -o json"))
		require.Equal(t, "prod%orders\n", c.expect(0, "topicList --namespace prod"))
		require.Equal(t, "test%orders\n", c.expect(0, "topicList --namespace test"))
		require.Regexp(t, `^#Topic.*\nprod%orders .*\n$`, c.expect(0, "statsAll --namespace prod -t orders"))
		require.Contains(t, c.expect(0, "topicList --names "+nsAddr), "test%orders", "still an abbreviation of --namesrvAddr")

		require.Contains(t, c.expect(1, "deleteNamespace -c DefaultCluster --namespace prd"), `no master knows the namespace "prd"`)
		c.expect(0, "deleteNamespace -c DefaultCluster --namespace prod")
		require.Empty(t, c.states())
	})
}

func TestBacklogOnOneMasterKeepsAllFromDeclaring(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		a, b := c.master("a", "10.0.0.1"), c.master("b", "10.0.0.2")
		c.expect(0, "updateTopic -c DefaultCluster -t orders")
		c.expect(0, "updateSubGroup -c DefaultCluster -g billing")
		require.Zero(t, c.sendAs(b, "prod", "orders").Code)
		c.declare("namespaces: [{name: prod}]\ntopics: [{name: prod%orders}]")
		for _, line := range []string{declareProd, "updateNamespace -b 10.0.0.1:10911 --namespace prod", "resources apply -f FILE"} {
			require.Regexp(t, "(?s)unconsumed messages.*--adopt.*Nothing was changed", c.expect(1, line))
		}
		require.Equal(t, []string{"prod undeclared"}, c.states())
		require.NotContains(t, c.expect(0, "topicList"), "prod%orders")

		require.Contains(t, c.expect(1, declareProd+" --adopt --groups biling"), "the consumer group biling cannot be adopted")
		require.Contains(t, c.expect(0, declareProd+" --adopt --groups billing"), "Topics: orders\nGroups: billing\n")
		require.Contains(t, c.expect(0, "namespaceList -b 10.0.0.1:10911 --namespace prod"), "Topics: orders\n", "a has had no client of prod")
		require.Equal(t, protocol.NoPermission, c.sendAs(a, "test", "orders").Code)
		require.Equal(t, "orders\n", c.expect(0, "topicList --namespace prod"))
		require.Contains(t, c.expect(0, declareProd+" --force --dry-run"), "Topics to create: prod%orders\nGroups to create: prod%billing\n")
		require.Contains(t, c.expect(0, declareProd+" --force"), "Topics created: prod%orders\nGroups created: prod%billing\n")
		require.Equal(t, []string{"prod declared"}, c.states())
	})
}

func TestDoctorNamesTheNamespaceWhoseClientsAreRejected(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		a := c.master("a", "10.0.0.1")
		c.expect(0, "updateTopic -c DefaultCluster -t orders")
		require.Zero(t, c.sendAs(a, "prod", "orders").Code)
		for range 10 {
			require.Equal(t, protocol.NoPermission, c.sendAs(a, "test", "orders").Code)
			time.Sleep(time.Second) // in virtual time
		}
		out, _, _ := c.run("doctor")
		require.Regexp(t, "(?s)belongs to another namespace.*updateNamespace -c DefaultCluster --namespace test", out)
	})
}

func TestNamespaceIsNotDeclaredUnlessAllServersCanFollow(t *testing.T) {
	const java = "10.0.0.9:10911"
	for want, spoil := range map[string]func(*declaredCluster) (options string){
		"Broker " + java + ": the server does not support": func(c *declaredCluster) string { c.register("j", 0, java); return "" },
		"the server does not support namespaces":           func(c *declaredCluster) string { c.register("b", 1, java); return "" },
		"NameServer " + java + ": the server does not":     func(*declaredCluster) string { return " -n " + nsAddr + ";" + java },
		"NameServer down:9876: connect":                    func(*declaredCluster) string { return " -n " + nsAddr + ";down:9876" },
		"Broker down:10911: connect":                       func(c *declaredCluster) string { c.register("d", 0, "down:10911"); return "" },
		"the disk is full":                                 func(c *declaredCluster) string { c.rejected.Store(protocol.UpdateNamespace); return "" },
	} {
		withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
			c.master("b", "10.0.0.1")
			c.responses = map[string]map[int32]response{}
			c.broker(java)
			c.declare("namespaces: [{name: prod}]")
			options := spoil(c)
			require.Contains(t, c.expect(1, declareProd+options), want)
			c.expect(1, "resources apply -f FILE"+options)
			require.NotContains(t, c.expect(0, "namespaceList -b 10.0.0.1:10911"), "prod")
		})
	}
}

func TestNamespacesInAResourcesFileComeFirstAndAreExported(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		c.master("a", "10.0.0.1")
		c.master("b", "10.0.0.2")
		c.declare("groups: [{name: g}]\ntopics: [{name: T}, {name: test%T}]\nnamespaces: [{name: test}, {name: prod, adopt: true, topics: [T]}]")
		planned := c.expect(1, "resources diff -f FILE")
		require.Regexp(t, "^(.: create namespace .*\n){4}a: create group g\n", planned)
		require.Contains(t, c.expect(0, "resources apply -f FILE"), planned)
		require.Equal(t, []string{"prod adopted", "test declared"}, c.states())
		require.Contains(t, c.expect(0, "resources diff -f FILE --prune topics,groups"), "No differences")

		require.Empty(t, c.expect(0, "resources export -f FILE.out"))
		require.Contains(t, c.expect(0, "resources export"), "namespaces:\n  - name: prod\n    adopt: true\n    topics: [T]\n  - name: test\n    adopt: false\n")
		require.Contains(t, c.expect(0, "resources diff -f FILE.out"), "No differences")
		c.declare("namespaces: [{name: prod, adopt: true, groups: [g]}]")
		require.Contains(t, c.expect(0, "resources apply -f FILE"), "b: update namespace prod: adopt the groups g\n")
		require.Contains(t, c.expect(0, "namespaceList --namespace prod"), "Topics: T\nGroups: g\n")
	})
}

func TestANamespaceChangesInAllItsClustersTogether(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		c.master("a", "10.0.0.1")
		other := c.masterIn("Other", "o", "10.0.0.2")
		c.expect(0, "updateTopic -c Other -t orders")
		require.Zero(t, c.sendAs(other, "prod", "orders").Code)
		c.declare("namespaces: [{name: prod}]")
		for _, line := range []string{declareProd, "resources apply -c DefaultCluster -f FILE"} {
			require.Regexp(t, "(?s)prod is undeclared in the cluster Other.*Nothing was changed", c.expect(1, line))
		}
		c.expect(0, "updateNamespace -c DefaultCluster --namespace test")
		const both = " -c DefaultCluster,Other --namespace prod"
		require.Contains(t, c.expect(1, "updateNamespace"+both), "1 unconsumed messages")
		c.expect(0, "updateNamespace --force"+both)
		require.Contains(t, c.expect(1, "deleteNamespace -c DefaultCluster --namespace prod"), "prod is declared in the cluster Other")
		c.expect(0, "deleteNamespace"+both)
	})
}

func TestANamespaceIsNotDeletedWhileAMasterIsDown(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		c.master("a", "10.0.0.1")
		c.expect(0, declareProd)
		c.register("d", 0, "down:10911")
		const deleteProd = "deleteNamespace -c DefaultCluster --namespace prod --force"
		require.Regexp(t, "(?s)down:10911.*Nothing was changed", c.expect(1, deleteProd))
		time.Sleep(3 * time.Minute) // in virtual time, until the NameServer has dropped its registration
		require.Regexp(t, "(?s)d has no master.*Nothing was changed", c.expect(1, deleteProd))
	})
}

func TestAPartialDeclarationIsReportedToSpread(t *testing.T) {
	withDeclaredCluster(t, func(t *testing.T, c *declaredCluster) {
		c.master("a", "10.0.0.1")
		c.master("b", "10.0.0.2")
		c.rejectsChange.Store(true)
		require.Contains(t, c.expect(1, declareProd), "The other masters of the cluster take over the declaration")
	})
}
