// SPDX-License-Identifier: Apache-2.0

// Users and policies in a cluster with two masters, one of which misses changes.

package security_test

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

func TestRepeatedCommandsReachAMasterThatWasDown(t *testing.T) {
	c := start(t, target.Options{Broker: withACL()})
	b := addMaster(t, c, "broker-b", withACL())
	mqadmin := func(line string) string { return admin.runTool(t, c, "mqadmin --strict "+line+" -c DefaultCluster") }
	mqadmin("createUser -u leaver -p secret-of-leaver")
	mqadmin("createAcl -s User:leaver -r Topic:orders -a Pub -d Allow")
	changes := []string{"createUser -u newapp -p secret-of-newapp", "deleteAcl -s User:leaver"}
	require.NoError(t, b.Stop())
	until(t, "broker-b is unregistered", func() bool {
		return !strings.Contains(anonymous.mustCall(t, c.Names, protocol.GetBrokerClusterInfo, "", ""), b.Addr)
	})
	for _, line := range changes {
		mqadmin(line)
	}
	require.NoError(t, b.Start())
	awaitListed(t, c, b)

	require.Regexp(t, `(?s)differ for user newapp: .*missing on `+b.Addr, mqadmin("listUser"))
	acls := mqadmin("listAcl")
	require.Regexp(t, `User:leaver +Custom +Topic:orders`, acls)
	require.Regexp(t, `differ for user leaver: .*missing on `+c.Broker.Addr, acls)
	require.Contains(t, admin.runTool(t, c, "mqadmin doctor"), "Users that differ: 2.")

	for _, line := range changes {
		require.Equal(t, 2, strings.Count(mqadmin(line), "success."), line)
	}
	require.Contains(t, user("leaver").call(t, b, protocol.SendMessage, sendTo+"orders", "m").Remark, "no matched policies.")
	require.NotContains(t, mqadmin("listUser")+mqadmin("listAcl"), "differ")
	require.NotContains(t, admin.runTool(t, c, "mqadmin doctor"), "differ")
	require.Contains(t, admin.runTool(t, c, "mqadmin createUser -c DefaultCluster -u newapp -p another"), "failed on 2 of 2 Brokers")
}

func TestARestartDoesNotCopyADeletedUserBack(t *testing.T) {
	c := start(t, target.Options{Broker: withACL()})
	b := addMaster(t, c, "broker-b", withACL())
	admin.runTool(t, c, "mqadmin --strict createUser -u leaver -p secret-of-leaver -c DefaultCluster")
	admin.runTool(t, c, "mqadmin --strict deleteUser -u leaver -b "+c.Broker.Addr) // broker-b misses the deletion
	require.NoError(t, c.Broker.Stop())
	require.NoError(t, c.Broker.Start()) // the Broker queries the other masters before it reports ready
	require.Contains(t, admin.runTool(t, c, "mqadmin --strict listUser -b "+b.Addr), "leaver")
	require.NotContains(t, admin.runTool(t, c, "mqadmin --strict listUser -b "+c.Broker.Addr), "leaver")
}

// openBrokers configures Brokers that have no access control and only store the users for a Proxy.
var openBrokers = map[string]string{"initAuthenticationUser": `{"username":"inner","password":"secret-of-inner"}`}

func TestProxyIgnoresAStaleOrEmptyMaster(t *testing.T) {
	c := start(t, target.Options{Broker: openBrokers})
	b := addMaster(t, c, "broker-b", openBrokers)
	create := func(u user, at ...*target.Server) {
		for _, s := range at {
			anonymous.mustCall(t, s, protocol.AuthCreateUser, "username="+string(u), `{"password":"`+secretOf+string(u)+`"}`)
		}
	}
	create("leaver", c.Broker, b)
	p := startProxy(t, c, "DefaultCluster")
	until(t, "the Proxy has the user", func() bool { return p.knows(t, "leaver") })

	require.NoError(t, c.Broker.Stop())
	anonymous.mustCall(t, b, protocol.AuthDeleteUser, "username=leaver", "")
	create("newapp", b)
	until(t, "the Proxy follows broker-b", func() bool { return p.knows(t, "newapp") && !p.knows(t, "leaver") })
	require.NoError(t, c.Broker.Start())
	create("marker", c.Broker)
	awaitLog(t, c.Home, "proxy.log", `differ between the masters.*marker`)
	require.True(t, p.knows(t, "newapp"))
	require.False(t, p.knows(t, "leaver"))

	require.NoError(t, c.Broker.Stop())
	require.NoError(t, os.RemoveAll(c.StoreDir()))
	require.NoError(t, c.Broker.Start())
	until(t, "the empty master copies the users", func() bool {
		return strings.Contains(anonymous.mustCall(t, c.Broker, protocol.AuthListUser, "", ""), "newapp")
	})
	require.True(t, p.knows(t, "newapp"))
}

func TestRevocationEndsAReceiveAtAProxyWithOpenBrokers(t *testing.T) {
	c := start(t, target.Options{Broker: openBrokers})
	require.NoError(t, c.CreateTopic("orders", 1))
	for _, u := range []user{shop, admin} {
		anonymous.mustCall(t, c.Broker, protocol.AuthCreateUser, "username="+string(u), `{"userType":"Super","password":"`+secretOf+string(u)+`"}`)
	}
	p := startProxy(t, c, "DefaultCluster")
	until(t, "the Proxy has the user", func() bool { return p.knows(t, shop) })
	var receiving sync.WaitGroup
	defer receiving.Wait()
	receiving.Go(func() {
		status, messages := p.receiveFor(t, shop, "orders", "G", target.WaitTimeout)
		if status.GetCode() != v2.Code_UNAUTHORIZED || messages > 0 {
			t.Errorf("the deleted user got %v and %d messages", status, messages)
		}
	})
	until(t, "the receive waits", func() bool {
		waiting, _ := anonymous.call(t, c.Broker, protocol.PollingInfo, "consumerGroup=G topic=orders queueId=-1", "").Field("pollingNum")
		return waiting == "1"
	})
	anonymous.mustCall(t, c.Broker, protocol.AuthDeleteUser, "username=shop", "")
	until(t, "the Proxy has dropped the user", func() bool { return !p.knows(t, shop) })
	anonymous.mustCall(t, c.Broker, protocol.SendMessage, sendTo+"orders", "m")
	receiving.Wait()
	until(t, "another consumer gets the message", func() bool { _, messages := p.receive(t, admin, "orders", "G"); return messages == 1 })
}

func TestBundleHasMetricsWithHTTPSOnly(t *testing.T) {
	c := start(t, target.Options{Broker: map[string]string{"httpsOnly": "true", "metricsExporterType": "PROM"}})
	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	anonymous.runTool(t, c, "mqadmin doctor -f "+path)
	unpacked, err := gzip.NewReader(strings.NewReader(read(t, path)))
	require.NoError(t, err)
	for archive := tar.NewReader(unpacked); ; {
		file, err := archive.Next()
		require.NoError(t, err, "the bundle has no metrics")
		if strings.HasSuffix(file.Name, ".metrics") {
			metrics, err := io.ReadAll(archive)
			require.NoError(t, err)
			require.Contains(t, string(metrics), "rocketmq_")
			return
		}
	}
}

func TestToolErrorsNameMissingCredentialsAndTLS(t *testing.T) {
	c := start(t, target.Options{Broker: withACL()})
	require.Contains(t, anonymous.runTool(t, c, "mqadmin listUser -c DefaultCluster"), "set ROCKETMQ_ACCESS_KEY and ROCKETMQ_SECRET_KEY")
	b := addMaster(t, c, "broker-b", map[string]string{"tls.server.mode": "enforcing", "tls.enable": "false"})
	require.Contains(t, anonymous.runTool(t, c, "mqadmin brokerStatus -b "+b.Addr), "JAVA_OPT=-Dtls.enable=true")
}
