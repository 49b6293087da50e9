// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// elected is a replica group with automatic failover, and the address of the server that handles its controller
// requests.
type elected struct {
	t                       *testing.T
	java                    *driver
	names, controller, name string
}

func (e elected) words(line string) []string {
	return strings.Fields(strings.NewReplacer("{a}", e.controller, "{name}", e.name).Replace(line) + " -n " + e.names)
}

// requireOutput waits until both admin tools print the same output for line, and that output matches want.
func (e elected) requireOutput(line, want string) {
	e.t.Helper()
	lines := func(p printed) []string {
		all := slices.DeleteFunc(strings.Split(p.out+p.err, "\n"), stackLine.MatchString)
		if strings.HasPrefix(line, "getBrokerEpoch") { // Java prints in hash set order
			slices.Sort(all)
		}
		return all
	}
	require.EventuallyWithT(e.t, func(t *assert.CollectT) {
		ours := runTool(e.words(line)...)
		require.Regexp(t, want, ours.out+ours.err)
		java, err := e.java.run(time.Minute, e.words(line)...)
		require.NoError(t, err)
		require.Equal(t, lines(java), lines(ours))
	}, target.WaitTimeout, 100*time.Millisecond, line)
}

// requireFirstEpoch checks the admin commands in a group's first epoch. It must pass with Java's controller and with
// rocketd.
func (e elected) requireFirstEpoch(master string) {
	e.requireOutput("getSyncStateSet -a {a} -b {name}", `#MasterBrokerId\t1\n#MasterAddr\t`+master+`\n#MasterEpoch\t1\n(?s:.*)\nInSyncReplica:.*brokerId=1, brokerAddress='`+master+`', alive=true`)
	e.requireOutput("getControllerMetaData -a {a}", `#ControllerLeaderAddress\t127.0.0.1:\d+\n#Peer:\t\w+:127.0.0.1:\d+\n`)
	e.requireOutput("getBrokerEpoch -b {name}", master+`\n#brokerId\t0\n#Epoch: EpochEntry\{epoch=1, startOffset=0, endOffset=0\}`)
	e.requireOutput("electMaster -a {a} -c DefaultCluster -bn {name} -b 1", "CODE: 2011  DESC: The old master 1 is still alive, not need to elect new master for broker "+e.name)
	e.requireOutput("electMaster -a {a} -c DefaultCluster -bn {name} -b 7", "CODE: 2012  DESC: Failed to elect a new master")
	e.requireOutput("electMaster -a {a} -c DefaultCluster -bn other -b 2", "CODE: 2010  DESC: Broker hasn't been registered")
}

func TestElections(t *testing.T) {
	target.Require(t, target.Java)
	java := newDriver(t)
	t.Run("controller", func(t *testing.T) {
		port, err := target.FreePort()
		require.NoError(t, err)
		addr := fmt.Sprintf("127.0.0.1:%d", port)
		c := target.New(t, target.Java, target.Options{
			Names: map[string]string{
				"enableControllerInNamesrv": "true", "controllerDLegerGroup": "g", "controllerDLegerPeers": "n0-" + addr, "controllerDLegerSelfId": "n0", "controllerStorePath": t.TempDir(),
			},
			Broker: map[string]string{"enableControllerMode": "true", "controllerAddr": addr},
		})
		e := elected{t, java, c.Names.Addr, addr, "broker-a"}
		e.requireFirstEpoch(c.Broker.Addr)
		e.requireOutput("getSyncStateSet -a {a} -c DefaultCluster", `#SyncStateSetNums\t1`)
		e.requireOutput("getBrokerEpoch -c DefaultCluster", `epoch=1`)
		e.replaceController(c)
	})
	t.Run("voters", func(t *testing.T) {
		c := target.New(t, target.Binary, target.Options{})
		members, err := c.AddElected("broker-e", 0)
		t.Cleanup(func() {
			for _, m := range members {
				require.NoError(t, m.Kill())
			}
		})
		require.NoError(t, err)
		e := elected{t, java, c.Names.Addr, members[1].Addr, "broker-e"}
		e.requireFirstEpoch(members[0].Addr)
		require.Contains(t, runTool(e.words("getSyncStateSet -a {a} -c DefaultCluster")...).err, "does not elect the master of broker-a")
		e.transferMaster(members)
	})
}

// replaceController replaces Java's NameServer and controller with rocketd, on the same files and while the Broker runs.
func (e elected) replaceController(c *target.Cluster) {
	t := e.t
	require.NoError(t, c.Names.Kill())
	in, err := target.Checkout(c.Home)
	require.NoError(t, err)
	names, err := target.Spawn(in.Command("mqnamesrv", "-c", filepath.Join(c.Home, "namesrv.conf")), filepath.Join(c.Home, "mqnamesrv.out"))
	require.NoError(t, err)
	defer func() { require.NoError(t, names.Stop()) }()
	e.requireFirstEpoch(c.Broker.Addr)
	printed, err := names.Output()
	require.NoError(t, err)
	require.Contains(t, printed, "\nThe ControllerManager boot success. serializeType=JSON\n")
	e.requireOutput("updateControllerConfig -a {a} -k notifyBrokerRoleChanged -v false", `^update controller config success!\[`+e.controller+`\]\nnotifyBrokerRoleChanged : false\n$`)
	java, err := e.java.run(time.Minute, e.words("getControllerConfig -a {a}")...)
	require.NoError(t, err)
	require.Regexp(t, `\nnotifyBrokerRoleChanged +=  false\n`, java.out)
	require.ElementsMatch(t, strings.Split(java.out, "\n"), strings.Split(runTool(e.words("getControllerConfig -a {a}")...).out, "\n"))
	e.requireOutput("cleanBrokerMetadata -a {a} -c DefaultCluster -bn {name} -b 1", `CODE: 2009  DESC: Broker \[broker-a,  1\] is still alive`)
	e.requireOutput("cleanBrokerMetadata -a {a} -c DefaultCluster -bn {name} -b 2", `^clear broker broker-a metadata from controller success! \n$`)
}

// transferMaster moves the master role with electMaster, once with each tool, and checks that no acknowledged message
// is lost.
func (e elected) transferMaster(members []*target.Server) {
	t := e.t
	allInSync := func(master int) {
		e.requireOutput("getSyncStateSet -a {a} -b {name}", fmt.Sprintf(`(?s)#MasterBrokerId\t%d.*Nums\t3(.*:\d+', alive=true){3}`, master))
	}
	allInSync(1)
	load := target.StartLoad(2, func(body []byte) error {
		for _, m := range members {
			send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "p", Topic: "T", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1})
			send.Body = body
			if resp, err := (&target.Cluster{Broker: m}).Request(send); err == nil && resp.Code == protocol.Success {
				return nil
			}
		}
		return errors.New("no master")
	})
	waitForAcks := func() {
		before := load.Count()
		testkit.Eventually(t, func() bool { return load.Count() > before+10 }, "a master accepts messages")
	}
	chosen := func(id int) string {
		return `^\n#ClusterName\tDefaultCluster\n#BrokerName\tbroker-e\n#BrokerMasterAddr\t` + regexp.QuoteMeta(members[id-1].Addr) + `\n#MasterEpoch\t\d+\n#SyncStateSetEpoch\t\d+\n$`
	}
	waitForAcks()
	output := runTool(e.words("electMaster -a {a} -c DefaultCluster -bn {name} -b 3")...)
	require.Regexp(t, chosen(3), output.out+output.err)
	waitForAcks()
	acked := load.End()
	allInSync(3)
	output, err := e.java.run(time.Minute, e.words("electMaster -a {a} -c DefaultCluster -bn {name} -b 1")...)
	require.NoError(t, err)
	t.Log(output)
	require.Regexp(t, chosen(1)+"|RemotingTimeoutException", output.out+output.err, "the Java mqadmin may time out, because it waits only 3 s")
	allInSync(1)
	records, err := (&target.Cluster{Broker: members[0]}).ReadQueues("T", 1)
	require.NoError(t, err)
	for _, r := range records {
		delete(acked, string(r.Body))
	}
	require.Empty(t, acked, "acknowledged messages were lost")
	e.requireOutput("getBrokerEpoch -b {name}", `(?s)(.*epoch=2, startOffset=[1-9].*epoch=3){3}`)

	require.NoError(t, members[2].Kill())
	e.requireOutput("getSyncStateSet -a {a} -b {name}", `NotInSyncReplica:.*brokerId=3.*alive=false`)
	e.requireOutput("electMaster -a {a} -c DefaultCluster -bn {name} -b 3", "broker 3 is not in sync")
}
