// SPDX-License-Identifier: Apache-2.0

// Two teams use the same topic and group names on two masters, each in its namespace. `make namespaces` runs it.

package clients

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/drivers"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/tools/mqadmin"
)

// messagesPerProducer covers all queues of both masters.
const messagesPerProducer = 12

const quickRetries = `{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":1000,"max":2000,"multiplier":2}}`

var teamNames = []string{"prod", "test"}

// startTwoMasters starts broker-a and broker-b with their Proxies, which need the same port on different addresses, and mqproxy.
func startTwoMasters(t *testing.T) *deployment {
	d := &deployment{suite: &suite{}, home: t.TempDir()}
	d.admin = d.newAdminClient()
	t.Cleanup(func() { require.NoError(t, d.stop()) })
	newServer := func(role string) *server {
		s, err := d.newServer(role)
		require.NoError(t, err)
		return s
	}
	d.names, d.brokers, d.proxy = newServer("namesrv"), []*server{newServer("broker"), newServer("broker")}, newServer("proxy")
	keys := properties(fields{"listenPort": fmt.Sprint(d.names.port)})
	require.NoError(t, errors.Join(d.names.configure("-c", "namesrv.conf", keys), d.launch(d.names)))
	for i, b := range d.brokers {
		b.host, b.port = fmt.Sprint("127.0.0.", i+2), d.brokers[0].port
		require.NoError(t, d.startBroker(b, fields{"brokerId": "0", "brokerName": "broker-" + "ab"[i:i+1], "bindAddress": b.host}))
	}
	d.proxy.args = []string{"-pm", "cluster"}
	require.NoError(t, errors.Join(d.configureProxy(d.proxy), d.launch(d.proxy)))
	require.True(t, poll(waitTimeout, func() bool { return strings.Contains(d.mqadmin(t, "clusterList"), "broker-b") }))
	return d
}

func (d *deployment) mqadmin(t *testing.T, line string) string {
	var out strings.Builder
	require.Zero(t, mqadmin.Main(strings.Fields("--strict "+line+" -n "+d.names.addr(0)), &out, &out, os.Getenv), "%s: %s", line, &out)
	return out.String()
}

// application is a client library of one team, on one path.
type application struct {
	driver *drivers.Process
	name   string
	config fields
}

type teamDriver struct {
	*drivers.Process
	home string
}

// teamClients starts the drivers. CLIENTS replaces the default ones.
func teamClients(t *testing.T) map[*client]teamDriver {
	target.Require(t, target.Java)
	clients := []*client{springClient, clientByID("grpc-go"), clientByID("grpc-python")}
	if *clientsFlag != "" {
		clients = append(clients, clientByID("grpc-java52"), clientByID("grpc-node"))
		clients = slices.DeleteFunc(clients, func(c *client) bool { return !selects(*clientsFlag, c.id) })
	}
	running := map[*client]teamDriver{}
	for c, program := range buildDrivers(t, clients) {
		home := t.TempDir()
		driver, err := drivers.Start(program, home)
		require.NoError(t, err)
		t.Cleanup(func() {
			if driver.Stop(); t.Failed() {
				t.Logf("%s: %.5000s", c.title, driver.Log())
			}
		})
		running[c] = teamDriver{driver, home}
	}
	require.Len(t, running, len(clients))
	return running
}

func (d *deployment) application(c *client, driver teamDriver, team string, p path) application {
	address := d.address(c, p)
	if p == localProxy {
		address = d.brokers[0].addr(grpcPort) // the route leads to the other
	}
	return application{driver.Process, fmt.Sprint(team, "-", c.id, "-", p), fields{
		"namespace": team, "address": address, "topic": "orders", "timeout": millis(requestTimeout),
		"kind": "push", "tags": "*", "batch": "16", "invisible": millis(invisibleTime),
	}}
}

func (a application) start(verb string, options fields) error {
	_, err := a.driver.Call(verb, a.config.with(fields{"name": a.name + "-" + verb}).with(options), waitTimeout)
	return err
}

func (a application) send(key string) error {
	_, err := a.driver.Call("send", defaultMessage(key).with(fields{"name": a.name + "-producer", "topic": "orders", "mode": "sync"}), waitTimeout)
	return err
}

// Each library has a producer and a consumer group in each team. The first delivery of one message to each group fails, so
// that retries are covered.
func TestTeamsSeeOnlyTheirOwnMessages(t *testing.T) {
	running, d := teamClients(t), startTwoMasters(t)
	for _, team := range teamNames {
		d.mqadmin(t, "updateNamespace -c "+clusterName+" --namespace "+team)
		d.mqadmin(t, "updateTopic -c "+clusterName+" -r 2 -w 2 -t "+team+"%orders")
	}
	var producers []application
	consumers, want := map[string]*consumer{}, map[string][]string{}
	for _, team := range teamNames {
		for c, driver := range running {
			paths := []path{localProxy, clusterProxy}
			if c.has(remotingProtocol) {
				paths = []path{direct}
			}
			for _, p := range paths {
				a := d.application(c, driver, team, p)
				group := "billing" + strings.TrimPrefix(a.name, team)
				d.mqadmin(t, "updateSubGroup -c "+clusterName+" -g "+team+"%"+group+" -p "+quickRetries)
				retried := a.name + "-0"
				consumers[a.name] = &consumer{attempts: map[string]int{}, messages: map[string]fields{}, listener: func(key string, attempt int) bool {
					return key != retried || attempt > 1
				}}
				driver.Handle(a.name+"-consumer", func(f drivers.Fields) string { return consumers[a.name].consume(f) })
				require.NoError(t, a.start("consumer", fields{"group": group}), a.name)
				require.NoError(t, a.start("producer", fields{"group": "shop"}), a.name)
				producers = append(producers, a)
			}
		}
	}
	for _, a := range producers {
		for i := range messagesPerProducer {
			key, team := fmt.Sprint(a.name, "-", i), a.config["namespace"]
			require.NoError(t, a.send(key), key)
			want[team] = append(want[team], key)
		}
	}
	var waits sync.WaitGroup
	for _, a := range producers {
		waits.Go(func() { consumers[a.name].missing(want[a.config["namespace"]]...) })
	}
	waits.Wait()
	time.Sleep(quietPeriod)
	for _, a := range producers {
		got := consumers[a.name].consumed()
		t.Logf("%s consumed %d messages of the %d that its team has sent", a.name, len(got), len(want[a.config["namespace"]]))
		require.ElementsMatch(t, want[a.config["namespace"]], slices.Compact(slices.Sorted(slices.Values(got))), a.name)
	}
	for _, b := range d.brokers {
		for _, team := range teamNames {
			resp, err := d.request(b, protocol.GetMaxOffset, fields{"topic": team + "%orders", "queueId": "0"}, nil)
			require.NoError(t, err)
			stored, _ := resp.Field("offset")
			require.NotEqual(t, "0", stored, "%s has no message of %s", b.host, team)
		}
	}
}

func TestASecondTeamIsToldToDeclareItsNamespace(t *testing.T) {
	running, d := teamClients(t), startTwoMasters(t)
	d.mqadmin(t, "updateTopic -c "+clusterName+" -r 2 -w 2 -t orders")
	d.mqadmin(t, "updateTopic -c "+clusterName+" -r 2 -w 2 -t events")
	for c, driver := range running {
		p := clusterProxy
		if c.has(remotingProtocol) {
			p = direct
		}
		first, second := d.application(c, driver, "prod", p), d.application(c, driver, "test", p)
		require.NoError(t, first.start("producer", fields{"group": "shop"}))
		for i := range messagesPerProducer {
			require.NoError(t, first.send(fmt.Sprint(i)))
		}
		err := second.start("producer", fields{"group": "other-shop"})
		if err == nil {
			err = second.send("rejected")
		}
		require.Error(t, err, c.title)
		requireTold(t, c, driver, err, "the topic orders belongs to the namespace prod")
		if c.has(remotingProtocol) { // its consumers only log a failed heartbeat
			continue
		}
		driver.Handle(first.name+"-consumer", func(drivers.Fields) string { return "success" })
		require.NoError(t, first.start("consumer", fields{"group": "billing"}))
		err = second.start("consumer", fields{"group": "billing", "topic": "events"})
		require.Equal(t, c.id == "grpc-node", err == nil, "%s: %v", c.title, err)
		requireTold(t, c, driver, err, "the consumer group billing belongs to the namespace prod")
	}
}

// requireTold looks for a rejection in a client's error or, if the library replaces the server's text, in its log.
func requireTold(t *testing.T, c *client, driver teamDriver, err error, text string) {
	t.Logf("%s: %v", c.title, err)
	if c.id != "grpc-python" && c.id != "grpc-node" {
		require.ErrorContains(t, err, text, c.title)
		require.ErrorContains(t, err, "mqadmin updateNamespace", c.title)
		return
	}
	require.True(t, poll(waitTimeout, func() bool { return exec.Command("grep", "-rqF", text, driver.home).Run() == nil }), "%s does not log: %s", c.title, text)
}
