// SPDX-License-Identifier: Apache-2.0

// Package dledger tests DLedger groups (enableDLegerCommitLog): their migration from Apache RocketMQ and back, and what
// their configuration keys mean to rocketd. conformance/stored has the stores that Apache RocketMQ left when killed.
package dledger

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// command returns a command of the executable, which the launcher of the NameServer has built.
func command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	in, err := target.Checkout(t.TempDir())
	require.NoError(t, err)
	cmd := exec.Command(filepath.Join(in.Root, "build", "rocketd"), args...)
	cmd.Env = append(os.Environ(), "HOME="+in.Home)
	return cmd
}

func rocketd(t *testing.T, args ...string) string {
	t.Helper()
	out, err := command(t, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// requireRoles waits until the members report the ids and roles that Java's do.
func requireRoles(t *testing.T, g *target.DLedgerGroup, master int) {
	t.Helper()
	for i := range g.Members {
		want := fmt.Sprint(i+1, " SLAVE")
		if i == master {
			want = "0 SYNC_MASTER"
		}
		testkit.Eventually(t, func() bool { return g.Role(i) == want }, fmt.Sprintf("n%d is %s", i, want))
	}
}

func awaitInSync(t *testing.T, g *target.DLedgerGroup) {
	t.Helper()
	testkit.Eventually(t, func() bool { return target.MasterOf(g.Members, len(g.Members)-1) != nil }, "all members are in sync")
}

// edit replaces text in a member's broker.conf.
func edit(t *testing.T, g *target.DLedgerGroup, i int, pattern, with string) {
	t.Helper()
	file := filepath.Join(g.Home(i), "broker.conf")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, regexp.MustCompile(pattern).ReplaceAll(text, []byte(with)), 0o644))
}

func TestGroupMovesToRocketdAndBack(t *testing.T) {
	target.Require(t, target.Java)
	t.Parallel()
	g, acked := target.NewDLedgerGroup(t, t.TempDir(), 3, nil), target.Acknowledged{}
	g.Start(target.Java)
	master := g.Master()
	g.Fill(master, acked)
	id, err := g.Send(master, "Lookup", "of Java")
	require.NoError(t, err)
	requireRoles(t, g, master)
	for i := range g.Members {
		out := rocketd(t, "migrate", "check", "-c", filepath.Join(g.Home(i), "broker.conf"))
		require.Contains(t, out, "in use by a running Broker")
		require.Contains(t, out, "OK: rocketd will start")
	}
	g.AwaitTopics(target.DLedgerTopic, "Lookup") // as the migration guide requires
	g.Stop()

	g.Start(target.Binary)
	master = g.Master()
	requireRoles(t, g, master)
	g.RequireServed(master, acked)
	require.Contains(t, g.Tool(0, "mqadmin", "queryMsgByKey", "-n", g.Names.Addr, "-t", target.DLedgerTopic, "-k", "m0000000"), "#QID")
	g.Fill(master, acked)
	awaitInSync(t, g)
	require.Regexp(t, `Topic: +Lookup`, g.Tool(0, "mqadmin", "queryMsgById", "-n", g.Names.Addr, "-t", "Lookup", "-i", id))
	require.Contains(t, g.Tool(0, "mqadmin", "getSyncStateSet", "-a", g.Members[master].Addr, "-b", "RaftNode00"), "RaftNode00")
	g.Kill(master)
	killed := master
	master = g.Master()
	g.Fill(master, acked)
	g.Start(target.Binary, killed)
	awaitInSync(t, g)
	g.Stop(killed) // Java must bring this member up to date with entries that rocketd wrote
	g.Fill(g.Master(), acked)
	g.Stop(3 - master - killed)
	g.Stop(master)
	for i := range g.Members {
		require.Contains(t, rocketd(t, "store", "check", g.Store(i), "-c", filepath.Join(g.Home(i), "broker.conf")), "no damage found")
	}

	g.Start(target.Java, master, killed)
	require.Equal(t, master, g.Master())
	g.RequireServed(master, acked)
	g.Fill(master, acked) // needs both members
	g.Start(target.Java, 3-master-killed)
	g.AwaitReplicated(master)
	g.Kill()

	g.Start(target.Binary) // the Raft state in election/ predates Java's term
	master = g.Master()
	g.Fill(master, acked)
	g.RequireServed(master, acked)
	g.AwaitReplicated(master)
}

// A sole member grows into a group. The new members have empty stores, and each lists itself as 0.0.0.0.
func TestSoleMemberGrowsIntoAGroupWithAPreferredLeader(t *testing.T) {
	t.Parallel()
	g, acked := target.NewDLedgerGroup(t, t.TempDir(), 3, map[string]string{"preferredLeaderId": "n1", "brokerId": "-1"}), target.Acknowledged{}
	edit(t, g, 2, `dLegerPeers=(.*;)(n2-.*)`, "dLegerPeers=$2\n#$1$2")
	g.Start(target.Binary, 2)
	require.Equal(t, 2, g.Master())
	g.Fill(2, acked)
	g.Stop()

	edit(t, g, 2, `dLegerPeers=.*\n#`, "dLegerPeers=")
	for i := range g.Members {
		edit(t, g, i, fmt.Sprintf(`n%d-127.0.0.1`, i), fmt.Sprintf("n%d-0.0.0.0", i))
	}
	g.Start(target.Binary)
	requireRoles(t, g, 1)
	require.Equal(t, 1, g.Master())
	g.RequireServed(1, acked)
	g.AwaitReplicated(1)

	// a master alone acknowledges nothing
	g.Kill(0, 2)
	_, err := g.Send(1, "Alone", "minority")
	require.Error(t, err)
	g.Stop()
	term, err := os.ReadFile(filepath.Join(g.Store(1), "dledger-n1", "currterm"))
	require.NoError(t, err)
	require.True(t, slices.Contains(strings.Fields(string(term)), "voteLeader=n1"), "%s", term)
}

// A Java group has two members and was converted from a plain commit log. The test follows the remedies of both errors.
func TestRemediesForAConvertedPair(t *testing.T) {
	target.Require(t, target.Java)
	t.Parallel()
	g, acked := target.NewDLedgerGroup(t, t.TempDir(), 3, nil), target.Acknowledged{}
	edit(t, g, 0, "CommitLog=true", "CommitLog=false")
	g.Start(target.Binary, 0)
	_, err := g.Send(0, "Old", "plain")
	require.NoError(t, err)
	g.Stop()
	edit(t, g, 0, "CommitLog=false", "CommitLog=true")
	ofRocketd, _ := filepath.Glob(filepath.Join(g.Store(0), "rocketd.*"))
	for _, file := range ofRocketd {
		require.NoError(t, os.Remove(file))
	}
	require.NoError(t, exec.Command("cp", "-a", g.Store(0), g.Store(1)).Run())
	for i := range 2 {
		edit(t, g, i, ";n2-", "\n#n2-")
	}
	g.Start(target.Java, 0, 1)
	master := g.Master()
	g.Fill(master, acked)
	resp, err := g.At(master).Request(remotingtest.Request(protocol.UpdateConsumerOffset, "consumerGroup=TOOLS_CONSUMER queueId=0 commitOffset=7 topic="+target.DLedgerTopic, ""))
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	require.Eventually(t, func() bool {
		offset, _ := g.At(1-master).Committed("TOOLS_CONSUMER", target.DLedgerTopic, 0)
		return offset == 7
	}, target.WaitTimeout, time.Second, "the slave has the offset")
	problems := func(i int) string {
		out, err := command(t, "migrate", "check", "-c", filepath.Join(g.Home(i), "broker.conf")).CombinedOutput()
		require.Error(t, err, "%s", out)
		return string(out)
	}
	for i := range 2 {
		require.Contains(t, problems(i), "add a third one")
		edit(t, g, i, "\n#n2-", ";n2-")
		require.Contains(t, problems(i), "is a plain commit log file")
	}
	g.Stop()
	for i := range 2 { // Java never deletes the last plain file
		require.NoError(t, os.RemoveAll(filepath.Join(g.Store(i), "commitlog")))
	}

	g.Start(target.Binary)
	master = g.Master()
	awaitInSync(t, g)
	offset, err := g.At(master).Committed("TOOLS_CONSUMER", target.DLedgerTopic, 0)
	require.NoError(t, err)
	require.EqualValues(t, 7, offset)
	g.RequireServed(master, acked)
	g.Kill(master)
	g.RequireServed(g.Master(), acked)
}
