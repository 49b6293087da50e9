// SPDX-License-Identifier: Apache-2.0

// pauses.go: what restarts and failovers cost applications.

package failoverbench

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	// observeFor covers the clients' route refresh and heartbeat after an event.
	observeFor = 35 * time.Second
	// settleTimeout is the time after which a message that has not arrived counts as lost.
	settleTimeout = 2 * time.Minute
)

var events = []struct {
	name string
	run  func(*group) error
}{
	{"`electMaster`", (*group).electMaster},
	{"Rolling restart", (*group).restartAll},
	{"`kill -9` and restart", func(g *group) error { return errors.Join(g.master.Kill(), g.master.Start()) }},
	{"Master frozen for 35 s", (*group).freezeMaster},
	{"NameServer restart", func(g *group) error { return errors.Join(g.cluster.Names.Stop(), g.cluster.Names.Start()) }},
	{"`electMaster` with 100,000 new light queues", func(g *group) error { return errors.Join(g.createLightQueues(), g.electMaster()) }},
}

// measurePauses returns a table with a row for each event and a column for each client.
func measurePauses(m mode, kind target.Kind) (table string, err error) {
	g := &group{mode: m, kind: kind, size: 3, keys: map[string]string{
		"inSyncReplicas": "2", "minInSyncReplicas": "2", "shutdownRelayMillis": "35000", "registerNameServerPeriod": "30000",
		"controllerHeartBeatTimeoutMills": "4000", "enableLmq": "true", "enableMultiDispatch": "true", "maxLmqConsumeQueueNum": "200000",
	}}
	var clients []*client
	defer func() {
		for _, c := range clients {
			if c.stop != nil {
				err = errors.Join(err, c.stop())
			}
		}
		err = errors.Join(err, g.close(err != nil || keep))
	}()
	if err := g.start(); err != nil {
		return "", err
	}
	if clients, err = g.startClients(); err != nil {
		return "", err
	}
	header := []string{fmt.Sprintf("%s, %s", map[target.Kind]string{target.Binary: "rocketd", target.Java: "Java"}[kind], m)}
	for _, c := range clients {
		header = append(header, c.name)
	}
	table = rounds.Header(header...)
	fmt.Print(table)
	time.Sleep(observeFor) // so that the consumers have sent heartbeats to all Brokers
	if !settle(clients) {
		return "", errors.New("not all clients send and receive")
	}
	for _, e := range events {
		if !strings.Contains(e.name, only) || kind == target.Java && strings.Contains(e.name, "light") { // Java needs a file for each
			continue
		}
		for _, c := range clients {
			c.reset()
		}
		if err := errors.Join(e.run(g), g.findMaster()); err != nil {
			return "", fmt.Errorf("%s: %w", e.name, err)
		}
		time.Sleep(observeFor)
		settle(clients)
		cells := []string{e.name}
		for _, c := range clients {
			cells = append(cells, c.reset().String())
		}
		table += rounds.Row(cells...)
		fmt.Print(rounds.Row(cells...))
	}
	return table, nil
}

func settle(clients []*client) bool {
	return benchrun.Await(settleTimeout, 100*time.Millisecond, func() bool {
		return !slices.ContainsFunc(clients, func(c *client) bool { return !c.steady() })
	})
}

// startClients starts the direct clients. rocketd also gets a Proxy, and clients for it.
func (g *group) startClients() (all []*client, err error) {
	names, home := g.cluster.Names.Addr, g.cluster.Home
	add := func(name string, start func(c *client, topic string) error) {
		c, topic := newClient(name), fmt.Sprint("Pauses", len(all))
		all = append(all, c)
		group := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
		if err == nil {
			group.Body, err = fastjson.Marshal(protocol.NewGroupConfig(topic))
		}
		if err == nil {
			err = errors.Join(call(g.master, group, nil), (&target.Cluster{Names: g.cluster.Names, Broker: g.master}).CreateTopic(topic, 4), start(c, topic))
		}
	}
	java := func(jars, class, addr string) func(*client, string) error {
		return func(c *client, topic string) error { return c.startJava(jars, class, home, addr, topic) }
	}
	add("Java 4.9.8", java("client-4.9.8", "RemotingClient", names))
	add("Java 5.5.1", java("client-5.5.1", "RemotingClient", names))
	add("Go 2.1.2", func(c *client, topic string) error { return c.startGo(names, topic) })
	if err != nil || g.kind == target.Java {
		return all, err
	}
	if g.proxy, err = g.cluster.AddRemotingProxy(target.Binary, nil); err != nil {
		return all, err
	}
	remoting := netip.MustParseAddrPort(g.proxy.Addr)
	add("Java 5.5.1, Proxy", java("client-5.5.1", "RemotingClient", g.proxy.Addr))
	add("gRPC Java 5.2.2", java("client5-5.2.2", "GrpcClient", netip.AddrPortFrom(remoting.Addr(), remoting.Port()+1).String()))
	return all, err
}

// findMaster waits until a master has all replicas in sync.
func (g *group) findMaster() (err error) {
	restartAt := time.Now().Add(observeFor)
	for deadline := time.Now().Add(target.WaitTimeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if g.kind == target.Java && time.Now().After(restartAt) { // its former master does not always rejoin by itself
			restartAt = time.Now().Add(2 * observeFor)
			if err := g.restartLagging(); err != nil {
				return err
			}
		}
		if g.master, _, err = firstAcknowledged(g.members); err != nil {
			return err
		}
		if err = g.checkSyncStateSet(); err == nil {
			return nil
		}
	}
	return err
}

func (g *group) restartLagging() error {
	state, _, err := g.syncState()
	for _, m := range g.members {
		if err == nil && !slices.ContainsFunc(state.InSyncReplicas, func(r protocol.ReplicaIdentity) bool { return r.BrokerAddr == m.Addr }) {
			err = errors.Join(m.Stop(), m.Start())
		}
	}
	return err
}

func (g *group) electMaster() error {
	state, source, err := g.syncState()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(state.InSyncReplicas, func(r protocol.ReplicaIdentity) bool { return r.BrokerID != state.MasterBrokerID })
	err = call(source, protocol.NewRequest(protocol.ControllerElectMaster, &protocol.ElectMasterHeader{
		ClusterName: "DefaultCluster", BrokerName: brokerName, BrokerID: state.InSyncReplicas[i].BrokerID, DesignateElect: true,
	}), nil)
	time.Sleep(5 * time.Second) // a controller responds before the roles change
	return err
}

// createLightQueues creates the queues that lite topics consist of, several with each message.
func (g *group) createLightQueues() error {
	const messages, perMessage = 1000, 100
	for i := range messages {
		names := make([]string, perMessage)
		for j := range names {
			names[j] = fmt.Sprint(message.LMQPrefix, i, "-", j)
		}
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
			ProducerGroup: "probes", Topic: "Probe", Properties: message.SetProperty("", "INNER_MULTI_DISPATCH", strings.Join(names, ",")),
		})
		req.Body = []byte("light")
		if err := call(g.master, req, nil); err != nil {
			return err
		}
	}
	return nil
}

// restartAll restarts the slaves and then the master, each when the group is in sync again.
func (g *group) restartAll() error {
	slaves := slices.DeleteFunc(slices.Clone(g.members), func(m *target.Server) bool { return m == g.master })
	for _, m := range append(slaves, g.master) {
		if err := errors.Join(m.Stop(), m.Start()); err != nil {
			return err
		}
		time.Sleep(5 * time.Second) // the SyncStateSet shows the stop only after a delay
		if err := g.findMaster(); err != nil {
			return err
		}
	}
	return nil
}

// freezeMaster imitates the loss of a host: connections stay open, and get no response.
func (g *group) freezeMaster() error {
	if err := syscall.Kill(g.master.PID(), syscall.SIGSTOP); err != nil {
		return err
	}
	time.Sleep(observeFor)
	return errors.Join(g.master.Kill(), g.master.Start())
}
