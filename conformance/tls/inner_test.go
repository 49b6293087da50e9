// SPDX-License-Identifier: Apache-2.0

package tls_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

const (
	pause   = 50 * time.Millisecond
	account = `{"accessKey":"inner","secretKey":"a long password"}`
	// emptySlave is the first offset report of a slave that has no messages.
	emptySlave = "\x00\x00\x00\x00\x00\x00\x00\x00"
)

func inner(mode string) keys {
	return keys{"innerLinkMode": mode, "innerClientAuthenticationCredentials": account}
}

// awaitReplicated sends a message to the current master and waits until all brokers have it.
func awaitReplicated(t *testing.T, brokers ...*target.Server) {
	t.Helper()
	field := func(s *target.Server, req *protocol.Command, key string) (value string) {
		if resp, err := call(t, new(net.Dialer), nil, s.Addr, req); err == nil && resp.Code == protocol.Success {
			value, _ = resp.Field(key)
		}
		return value
	}
	at, tries := "", 0
	require.Eventually(t, func() bool {
		tries++
		at = field(brokers[tries%len(brokers)], send("secret"), "queueOffset")
		return at != ""
	}, target.WaitTimeout, pause, "a master accepts the message")
	var stored, end int
	_, _ = fmt.Sscan(at, &stored)
	for _, s := range brokers {
		require.Eventually(t, func() bool {
			_, err := fmt.Sscan(field(s, remotingtest.Request(protocol.GetMaxOffset, "topic=T queueId=0", ""), "offset"), &end)
			return err == nil && end > stored
		}, target.WaitTimeout, pause, s.Addr+" has the message")
	}
}

func awaitLog(t *testing.T, home, text string) {
	t.Helper()
	testkit.Eventually(t, func() bool {
		files, _ := filepath.Glob(filepath.Join(home, "logs", "rocketmqlogs", "*.log"))
		for _, file := range files {
			if log, _ := os.ReadFile(file); strings.Contains(string(log), text) {
				return true
			}
		}
		return false
	}, "a server log contains: "+text)
}

func addSlave(t *testing.T, c *target.Cluster, kind target.Kind, more keys) *target.Server {
	slave, err := c.AddSlave(kind, more)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, slave.Kill()) })
	return slave
}

func TestS15RollingRestartSecuresTheHAPort(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	slave, port := addSlave(t, c, target.Binary, nil), offsetPort(c.Broker.Addr, 1)
	slaveHome := filepath.Dir(c.SlaveDir())
	awaitReplicated(t, c.Broker, slave)
	unauthenticated := writePlain(t, port, emptySlave)
	requireSecret(t, unauthenticated.Conn()) // as with Java
	unauthenticated.Close()

	for _, mode := range []string{"tls", "enforcing"} {
		restart(t, c.Broker, filepath.Join(c.Home, "broker.conf"), inner(mode))
		awaitReplicated(t, c.Broker, slave)
		restart(t, slave, filepath.Join(slaveHome, "broker.conf"), inner(mode))
		awaitReplicated(t, c.Broker, slave)
	}
	awaitLog(t, c.Home, "innerLinkMode=enforcing would reject")
	writePlain(t, port, emptySlave).ExpectClosed()
	writePlain(t, offsetPort(slave.Addr, 1), emptySlave).ExpectClosed()

	restart(t, slave, filepath.Join(slaveHome, "broker.conf"), keys{"innerClientAuthenticationCredentials": strings.Replace(account, "long", "wrong", 1)})
	for _, home := range []string{c.Home, slaveHome} {
		awaitLog(t, home, "has different innerClientAuthenticationCredentials")
	}
}

func TestS15RollingRestartSecuresTheElectionPorts(t *testing.T) {
	t.Parallel()
	ports := []string{testkit.FreeAddr(t), testkit.FreeAddr(t), testkit.FreeAddr(t)}
	voters := fmt.Sprintf("1@%s;2@%s;0@%s", ports[0], ports[1], ports[2])
	c := target.New(t, target.Binary, target.Options{Names: keys{"electionVoters": voters}})
	var members []*target.Server
	for _, id := range []string{"1", "2"} {
		m, err := c.AddMaster(target.Binary, id, keys{"brokerName": "elected", "brokerId": id, "electionVoters": voters})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, m.Kill()) })
		members = append(members, m)
	}
	var master *target.Server
	awaitInSync := func() {
		awaitReplicated(t, members...)
		testkit.Eventually(t, func() bool {
			master = target.MasterOf(members, 1)
			return master != nil
		}, "the slave is in sync")
	}
	awaitInSync()
	for _, mode := range []string{"tls", "enforcing"} {
		restart(t, c.Names, filepath.Join(c.Home, "namesrv.conf"), inner(mode))
		for i, m := range members {
			restart(t, m, filepath.Join(c.Home, fmt.Sprint(i+1), "broker.conf"), inner(mode))
			awaitInSync()
		}
	}
	for _, port := range ports { // an unprotected port would keep the connection open and wait for a request
		writePlain(t, port, "rocketd election 1 "+strings.ReplaceAll(voters, ";", " ")+"\n").ExpectClosed()
	}
	require.NoError(t, master.Kill())
	if master == members[0] {
		members = members[1:]
	}
	awaitReplicated(t, members[0]) // elected with the NameServer's vote
}

func TestEnforcingBrokerReplicatesWithJavaBrokers(t *testing.T) {
	t.Parallel()
	target.Require(t, target.Java)
	enforcing := inner("enforcing")
	enforcing["innerLinkPlainAddresses"] = "127.0.0.1"
	c := target.New(t, target.Binary, target.Options{Broker: enforcing, JavaTLS: true})
	awaitReplicated(t, c.Broker, addSlave(t, c, target.Java, nil))

	master, err := c.AddMaster(target.Java, "java", nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, master.Kill()) })
	enforcing["brokerName"], enforcing["brokerId"], enforcing["brokerRole"] = "java", "1", "SLAVE"
	slave, err := c.AddMaster(target.Binary, "ours", enforcing)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, slave.Kill()) })
	awaitReplicated(t, master, slave)
}
