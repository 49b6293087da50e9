// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/tools/mqadmin"
)

const (
	declared = `topics: [{name: Orders, queues: 4, type: FIFO, perm: 6}, {name: Events, queues: 2, writeQueues: 2}]
groups: [{name: Billing, ordered: true}]
users: [{name: ops, type: Super, password: of-ops}, {name: shop, password: of-shop, policies: [{resources: ["Topic:Orders"], actions: [Pub]}]}]
`
	withACL          = "authenticationEnabled=true\nauthorizationEnabled=true\n"
	withInternalUser = `innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"of-inner"}` + "\n"
)

func newDeclaringInstallation(t *testing.T, keys string) *installation {
	in := &installation{t: t, home: t.TempDir(), port: freeBrokerPort(t), http: portOf(testkit.FreeAddr(t))}
	in.write("broker.conf", fmt.Sprintf("brokerName=a\nbrokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\nmetricsPromExporterPort=%d\n", in.port, in.http)+
		"mappedFileSizeCommitLog=131072\nmaxMessageSize=4096\nmaxHashSlotNum=100\nmaxIndexNum=1000\ntimerWheelEnable=false\nresourcesFile=resources.yaml\n"+keys)
	in.write("resources.yaml", declared)
	return in
}

// mustStart runs a command with a Broker until its boot line.
func (in *installation) mustStart(command string) (stop func()) {
	out, stop := in.start("The broker[", command, "--enable-proxy=false")
	require.NotNil(in.t, stop, out)
	return stop
}

// asOps runs mqadmin as the declared Super user.
func asOps(names, line string) (out string, code int) {
	var text strings.Builder
	env := map[string]string{"NAMESRV_ADDR": names, "ROCKETMQ_ACCESS_KEY": "ops", "ROCKETMQ_SECRET_KEY": "of-ops"}
	code = mqadmin.Main(append(strings.Fields(line), "--strict"), &text, &text, func(name string) string { return env[name] })
	return text.String(), code
}

func TestStandaloneAppliesResourcesBeforeItsBootLineAndKeepsDrains(t *testing.T) {
	names := testkit.FreeAddr(t)
	in := newDeclaringInstallation(t, withACL+"namesrvAddr="+names+"\n") // no internal credentials
	stop := in.mustStart("standalone")
	diff := "resources diff --wait 1m -f " + in.path("resources.yaml")
	out, code := asOps(names, diff)
	require.Zero(t, code, out)
	for _, line := range []string{"-t Orders -r 6 -w 6 -p 4", "-t Events -r 2 -w 0", "-t Undeclared"} {
		out, code = asOps(names, "updateTopic -c DefaultCluster "+line)
		require.Zero(t, code, out)
	}
	before, _ := asOps(names, "resources export")
	stop()

	defer in.mustStart("standalone")()
	after, code := asOps(names, "resources export --wait 1m")
	require.Zero(t, code, after)
	require.Equal(t, before, after)
}

func TestNewMasterGetsTheDeclaredTopicsAndStillCopiesOtherUsers(t *testing.T) {
	names := testkit.FreeAddr(t)
	keys := withACL + withInternalUser + "namesrvAddr=" + names + "\n"
	defer newDeclaringInstallation(t, keys).mustStart("standalone")()
	out, code := asOps(names, "createUser -c DefaultCluster -u undeclared -p secret")
	require.Zero(t, code, out)
	b := newDeclaringInstallation(t, keys+"brokerName=b\n")
	defer b.mustStart("broker")()
	out, code = asOps(names, "resources diff --groups 2 --wait 1m -f "+b.path("resources.yaml"))
	require.Zero(t, code, out)
	out, _ = asOps(names, fmt.Sprint("listUser -b 127.0.0.1:", b.port))
	require.Contains(t, out, "undeclared")
}

func TestResourcesThatCannotBeAppliedFailTheStart(t *testing.T) {
	for text, want := range map[string]string{
		"topics:\n  - nam: T\n":            "resources.yaml:2: unknown field",
		"topics: [{name: T, type: MIXED}]": "failed to create topic T: MIXED message type is not supported",
	} {
		in := newDeclaringInstallation(t, "enableMixedMessageType=false\n")
		require.NoError(t, os.WriteFile(in.path("resources.yaml"), []byte(text), 0o644))
		out, stop := in.start("boot success", "broker")
		require.Nil(t, stop, out)
		require.Contains(t, out, want)
	}
}

func TestElectedSlaveAppliesResourcesThroughItsMaster(t *testing.T) {
	names, voters := testkit.FreeAddr(t), fmt.Sprintf("1@%s;2@%s;3@%s", testkit.FreeAddr(t), testkit.FreeAddr(t), testkit.FreeAddr(t))
	host := newDeclaringInstallation(t, "")
	require.NoError(t, os.WriteFile(host.path("broker.conf"), fmt.Appendf(nil, "bindAddress=127.0.0.1\nlistenPort=%d\nmetricsExporterType=DISABLE\n", portOf(names)), 0o644))
	out, stop := host.start("boot success", "namesrv")
	require.NotNil(t, stop, out)
	defer stop()
	member := func(id int, keys string) *installation {
		return newDeclaringInstallation(t, fmt.Sprintf("%sbrokerId=%d\nelectionVoters=%s\nnamesrvAddr=%s\n%s", withACL+withInternalUser, id, voters, names, keys))
	}
	defer member(1, "resourcesFile=\n").mustStart("broker")()
	defer member(2, "resourcesFile=\n").mustStart("broker")()
	third := member(3, "resourcesFile=\n")
	stopThird := third.mustStart("broker") // the first election needs all voters
	awaitMaster := func() {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			out, _ := asOps(names, "resources export --groups 1")
			require.Contains(t, out, "check signature failed", "the group has a master, and no declared user")
		}, time.Minute, 50*time.Millisecond)
	}
	awaitMaster()
	stopThird()
	awaitMaster()
	third.write("broker.conf", "resourcesFile=resources.yaml\n")
	defer third.mustStart("broker")()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		out, code := asOps(names, "resources diff -f "+host.path("resources.yaml"))
		require.Zero(t, code, out)
	}, time.Minute, 50*time.Millisecond)
}
