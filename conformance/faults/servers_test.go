// SPDX-License-Identifier: Apache-2.0

// servers_test.go: faults of Brokers and NameServers.

package faults_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/faultydisk"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
)

// processes gives the scene a cluster of real processes, which can be killed, and the default thresholds.
func (s *scene) processes() *target.Cluster {
	c := target.New(s.t, target.Binary, target.Options{})
	s.cluster = newCluster(s.t, defaultThresholds)
	s.names, s.master = []string{c.Names.Addr}, c.Broker.Addr
	return c
}

// added waits for the registration of another process, and stops it when the case ends.
func (s *scene) added(b *target.Server, err error) *target.Server {
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, b.Stop()) })
	s.awaitRegistered(s.t, s.names[0], b.Addr)
	return b
}

// alone gives the scene its own NameServer and Broker.
func (s *scene) alone(thresholds string, keys ...string) (b *server) {
	s.cluster, b = standalone(s.t, thresholds, keys...)
	return b
}

var aclKeys = []string{
	"authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"admin","password":"secret-of-admin"}`,
	`innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"secret-of-inner"}`,
}

// withACL gives the scene its own cluster with access control, and a user "app" without permissions.
func (s *scene) withACL() {
	b := s.alone(shortThresholds, aclKeys...)
	s.guard = b.broker.Guard()
	s.keys = remoting.Credentials{AccessKey: "admin", SecretKey: "secret-of-admin"}
	s.run("createUser -b MASTER -u app -p secret-of-app")
}

var serverFaults = []fault{
	{name: "a Broker restarts without its store", want: "store-lost/broker-a", level: critical, says: "are lost", serverSide: true, inject: func(s *scene) {
		b := s.alone(defaultThresholds)
		s.create("", "")
		s.send(100)
		b.stop()
		b.disk = vfs.NewMem()
		s.start(b)
	}},
	{name: "a bit flips in the commit log of a single Broker", want: "store-damaged/broker-a/", level: critical, says: "no connected replica had a good copy",
		serverSide: true, inject: func(s *scene) {
			b := s.alone(defaultThresholds)
			s.create("", "")
			s.send(10)
			require.NoError(s.t, faultydisk.FlipBit(b.disk, b.broker.Config().StorePathRootDir+"/commitlog", "UNIQ_KEY"))
			_, err := s.admin(s.t).CallBroker(s.master, request(protocol.StartScrub, "", ""))
			require.NoError(s.t, err)
		}},
	{name: "the only Proxy is shut down", want: "proxy-unavailable/", level: warning, says: "has shut down", serverSide: true, inject: func(s *scene) {
		s.alone(shortThresholds)
		p := s.addSeparateProxy(func(*proxy.Config) {})
		await(s.t, "the Proxy's heartbeat", func() bool { return len(s.diagnose(s.t).Proxies) == 1 })
		require.Regexp(s.t, "(?s)Proxies.*"+p.addr+".*online.*NameServers", s.page("brokers"))
		p.stop()
	}},
	{name: "the only Proxy falls silent", want: "proxy-unavailable/", level: critical, says: "no heartbeats", serverSide: true, inject: func(s *scene) {
		s.alone(defaultThresholds)
		_, err := s.admin(s.t).CallBroker(s.master, request(protocol.ReportRejections, "", `{"port":8081,"state":"registered"}`))
		require.NoError(s.t, err)
		s.clock.Advance(time.Minute)
	}},
	{name: "kill -9 one of two masters (default thresholds)",
		want: "broker-unavailable/broker-b/", level: critical, says: "does not respond", inject: func(s *scene) {
			c := s.processes()
			require.NoError(s.t, s.added(c.AddMaster(target.Binary, "broker-b", nil)).Kill())
		}},
	{name: "kill -9 a slave (default thresholds)", want: "slave-missing/broker-a", level: warning, says: "0 of 1", inject: func(s *scene) {
		c := s.processes()
		require.NoError(s.t, s.added(c.AddSlave(target.Binary, nil)).Kill())
	}},
	{name: "kill -9 a master that has a slave (default thresholds)", want: "no-master/broker-a", level: critical, says: "Only the slave", inject: func(s *scene) {
		c := s.processes()
		s.added(c.AddSlave(target.Binary, nil))
		require.NoError(s.t, c.Broker.Kill())
	}},
	{name: "a master is shut down and not started again", want: "broker-unavailable/broker-b/", level: critical, inject: func(s *scene) {
		s.alone(shortThresholds)
		s.addBroker("broker-b").stop()
	}},
	{name: "a master stops while its NameServer is down", want: "broker-unavailable/broker-a/", level: critical, inject: func(s *scene) {
		s.cluster = newCluster(s.t, shortThresholds)
		ns := s.addNameServer()
		b := s.addBroker("broker-a")
		ns.stop()
		b.stop()
		s.start(ns)
	}},
	{name: "one of two NameServers is down", want: "nameserver-down/", level: warning, inject: func(s *scene) {
		s.cluster = newCluster(s.t, shortThresholds)
		s.addNameServer()
		ns := s.addNameServer()
		s.addBroker("broker-a")
		ns.stop()
	}},
	{name: "all NameServers are down", want: "all-nameservers-down/", level: critical, inject: func(s *scene) {
		s.cluster = newCluster(s.t, defaultThresholds)
		s.addNameServer().stop()
	}},
	{name: "namesrvAddr of a Broker lacks a NameServer", want: "nameserver-incomplete/", level: critical, says: "broker-a", inject: func(s *scene) {
		s.alone(shortThresholds)
		s.addNameServer()
	}},
	{name: "a slave cannot reach the master's HA port", source: "alibaba/rocketmq#246", want: "slave-missing/broker-a", level: warning, inject: func(s *scene) {
		s.alone(shortThresholds)
		closed, _ := s.freeAddr()
		s.addBroker("broker-a", append([]string{"haMasterAddress=" + closed}, slaveKeys...)...)
	}},
	{name: "a slave cannot write its topics", want: "slave-metadata/broker-a", level: warning, inject: func(s *scene) {
		s.alone(shortThresholds)
		slave := s.addBroker("broker-a", slaveKeys...)
		slave.disk.SetFault(func(op vfs.Op) error {
			if op.Changes() && strings.Contains(op.Name, "topics.json") {
				return syscall.EACCES
			}
			return nil
		})
		s.t.Cleanup(func() { slave.disk.SetFault(nil) })
		s.run("updateTopic -b MASTER -t unreplicated")
	}},
	{name: "a nearly full disk deletes scheduled messages", source: "apache/rocketmq#9006", want: "scheduled-lost/broker-a", level: critical, inject: func(s *scene) {
		b := s.alone(shortThresholds, "mappedFileSizeCommitLog=4096", "cleanResourceInterval=200", "cleanFileForciblyEnable=true")
		s.create("", "")
		p := s.producer()
		for range 30 {
			m := s.message()
			m.WithProperty("TIMER_DELAY_SEC", "3600")
			_, err := p.SendSync(s.t.Context(), m)
			require.NoError(s.t, err)
		}
		s.clock.Advance(time.Minute) // retention starts a minute after the Broker
		s.repeat(time.Second, func(context.Context) { b.disk.SetCapacity(b.disk.Used() * 100 / 88) })
		s.t.Cleanup(func() { b.disk.SetCapacity(0) })
	}},
	{name: "wipeWritePerm on a topic's only Broker", want: "read-only/broker-a", level: critical, inject: func(s *scene) {
		s.alone(defaultThresholds)
		s.create("", "")
		s.run("wipeWritePerm -b broker-a")
	}},
	{name: "a user exists on only one of two masters", want: "users-differ/broker-b", level: warning, says: "Users that differ: 1", inject: func(s *scene) {
		s.withACL()
		b := s.addBroker("broker-b", aclKeys...)
		await(s.t, "the new master to copy the existing users", func() bool { return strings.Contains(s.run("listUser -b "+b.addr), "app") })
		s.run("createUser -b MASTER -u newcomer -p secret-of-newcomer")
	}},
	{name: "a slave has only the internal credentials", want: "slave-unprotected/broker-a", level: warning, says: "ACL keys", inject: func(s *scene) {
		s.withACL()
		s.addBroker("broker-a", append([]string{aclKeys[len(aclKeys)-1]}, slaveKeys...)...)
	}},
	{name: "a new replica group has no topics", want: "topics-differ/broker-b", level: warning, says: "lacks 1 topic of broker-a", inject: func(s *scene) {
		s.alone(defaultThresholds)
		s.create("", "")
		s.addBroker("broker-b")
	}},
	{name: "a group is ordered on only one of two masters", want: "groups-differ/broker-b", level: warning, says: "ordered true -> false", inject: func(s *scene) {
		s.alone(defaultThresholds)
		s.create("", "-o true")
		s.run("updateSubGroup -g GROUP -b " + s.addBroker("broker-b").addr)
	}},
	{name: "the timer has stopped", want: "timer-late/broker-a", level: critical, inject: func(s *scene) {
		s.alone(shortThresholds, "timerStopDequeue=true")
		s.create("", "")
		p := s.producer()
		s.repeat(time.Second, func(ctx context.Context) {
			m := s.message()
			m.WithProperty("TIMER_DELIVER_MS", fmt.Sprint(time.Now().Add(2*time.Second).UnixMilli()))
			_, _ = p.SendSync(ctx, m)
		})
	}},
}
