// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

const secondMaster = "10.0.0.3:10911"

// count returns how many requests with a request code the Brokers have received.
func (c *cluster) count(code int32) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, req := range c.requests {
		if req.Code == code {
			n++
		}
	}
	return n
}

func TestAnUnreachableBrokerDoesNotStopAChange(t *testing.T) {
	const down = "10.0.0.0:10911" // sorts before the other addresses
	for line, code := range map[string]int32{
		"deleteUser -u u": protocol.AuthDeleteUser, "createUser -u u -p p": protocol.AuthCreateUser, "deleteAcl -s User:u": protocol.AuthDeleteAcl,
		"createAcl -s User:u -r Topic:T -a Pub -d Deny": protocol.AuthCreateAcl, "deleteAccessConfig -a account": protocol.DeleteAclConfig,
		"updateTopic -t T1": protocol.UpdateAndCreateTopic, "updateTopicPerm -t T1 -p 4": protocol.UpdateAndCreateTopic,
		"deleteTopic -t T1": protocol.DeleteTopicInBroker, "deleteSubGroup -g g": protocol.DeleteSubscriptionGroup, "cleanUnusedTopic": protocol.CleanUnusedTopic,
	} {
		c := newCluster(t)
		c.register("broker-0", 0, down)
		args := append(strings.Fields(line), "-c", "DefaultCluster", "--strict")
		_, errs, exit := c.run(args...)
		require.Equal(t, 1, exit, line)
		require.Regexp(t, `failed on 1 of \d Brokers.*\n  `+down+": connect to", errs, line)
		require.NotZero(t, c.count(code), line)
		out, _, _ := c.run(append(args, "--output", "json")...)
		require.Regexp(t, `"missedBrokers":\s*\[\s*"`+down, out, line)
	}
}

func TestAMissingMasterFailsAChangeOfUsers(t *testing.T) {
	c := newCluster(t)
	c.broker(secondMaster)
	c.register("broker-b", 1, secondMaster)
	_, errs, exit := c.run("deleteUser", "-u", "u", "-c", "DefaultCluster", "--strict")
	require.Equal(t, 1, exit)
	require.Contains(t, errs, "broker-b has no master")
	require.Equal(t, 3, c.count(protocol.AuthDeleteUser))
}

func TestTyposInAccountCommandsSendNothing(t *testing.T) {
	c := newCluster(t)
	for line, word := range map[string]string{
		"updateUser -u u -s disabled": "disabled", "updateUser -u u -t Nromal": "Nromal", "createUser -u u -p p -t admin": "admin",
		"createAcl -s User:u -r Topic:T -a Publish,Sub -d Deny": "Publish", "createAcl -s User:u -r Topic:*test* -a Pub -d Allow": "*test*",
		"updateAcl -s User:u -r Topic:*_test -a Pub -d Deny": "*_test", "createAcl -s User:u -r Topic:a;Topic:b -a Pub -d Deny": "no topic can",
		"createAcl -s w -r Topic:T -a Pub -d Allow": "User:NAME", "deleteAcl -s User:u -r orders": "orders", "updateAclConfig -a account -s password -m yes": "yes",
	} {
		_, errs, exit := c.run(append(strings.Fields(line), "-b", masterAddr, "--strict")...)
		require.Equal(t, 1, exit, line)
		require.Contains(t, errs, word, line)
		require.Empty(t, c.requests, line)
	}
}

func TestAccountCommandsWarnAboutReplacedOrMissingEntries(t *testing.T) {
	c := newCluster(t)
	c.script(masterAddr, protocol.AuthGetAcl, response{body: `{"subject":"User:u","policies":[{"policyType":"Custom","entries":[{"resource":"Topic:orders","actions":["Pub"],"decision":"Allow"}]}]}`})
	for line, want := range map[string]string{
		"createAcl -s User:u -r topic:orders -a Sub -d Allow":  "was replaced; it had -a Pub -d Allow",
		"createAcl -s User:u -r Topic:orders -a pub -d Allow":  "",
		"createAcl -s User:u -r Topic:other*,* -a Sub -d Deny": "",
		"deleteAcl -s User:u -r Topic:Orders":                  "no custom entry for Topic:Orders",
		"deleteAcl -s User:u -r Topic:orders":                  "",
		"deleteUser -u W":                                      `there is no user "W"`,
	} {
		_, errs, exit := c.run(append(strings.Fields(line), "-b", masterAddr, "--strict")...)
		require.Zero(t, exit, line)
		require.Contains(t, errs, want, line)
		require.Equal(t, want == "", errs == "", "%s: %s", line, errs)
	}
}
