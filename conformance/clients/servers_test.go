// SPDX-License-Identifier: Apache-2.0

// Starts the servers of a suite, rocketd's or Apache RocketMQ's.

package clients

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"rocketd/conformance/drivers"
	"rocketd/conformance/target"
	"rocketd/remoting"
)

// path is how a client reaches the Broker.
type path int

const (
	usualPath path = iota // direct for a remoting client, and localProxy for a gRPC client
	direct
	localProxy
	clusterProxy
)

// The offsets of a server's other ports from its main port.
const (
	electionPort      = 2
	metricsPort       = 3
	grpcPort          = 5
	proxyRemotingPort = 6
)

type server struct {
	role    string // namesrv, controller, broker or proxy
	id      int    // of a Broker in a replica group
	host    string
	port    int
	home    string
	args    []string
	process *target.Process
}

func (s *server) addr(offset int) string { return fmt.Sprintf("%s:%d", s.host, s.port+offset) }

// configure writes a configuration file, and passes it to the server with the flag.
func (s *server) configure(flag, name string, text []byte) error {
	file := filepath.Join(s.home, name)
	s.args = append(s.args, flag, file)
	return os.WriteFile(file, text, 0o644)
}

func properties(keys fields) (text []byte) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		text = fmt.Appendf(text, "%s=%s\n", key, keys[key])
	}
	return text
}

// deployment is a NameServer, one Broker or a replica group, and the Proxies that the suite's cells use.
type deployment struct {
	*suite
	java        bool
	home        string
	certificate certificate
	admin       *remoting.Client

	names, controller, proxy *server
	brokers                  []*server // the first is the initial master
	all                      []*server
}

// hasLocalProxy is false for a Java replica group. Its Proxies would need the same port, which each binds on all
// addresses. The Proxy in cluster mode serves their clients instead.
func (d *deployment) hasLocalProxy() bool { return !d.java || !d.replicated }

func (d *deployment) start(paths map[path]bool) (err error) {
	d.admin = d.newAdminClient()
	if d.names, err = d.newServer("namesrv"); err != nil {
		return err
	}
	keys := fields{"listenPort": fmt.Sprint(d.names.port)}.with(d.tlsKeys())
	if err := errors.Join(d.names.configure("-c", "namesrv.conf", properties(keys)), d.launch(d.names)); err != nil {
		return err
	}
	switch {
	case !d.replicated:
		err = d.addBroker(fields{"brokerId": "0"})
	case d.java:
		err = d.startControlledGroup()
	default:
		err = d.startElectedGroup()
	}
	if err != nil {
		return err
	}
	master, err := d.awaitMaster()
	if err != nil {
		return err
	}
	i := slices.Index(d.brokers, master)
	d.brokers[0], d.brokers[i] = master, d.brokers[0]
	if paths[clusterProxy] || (paths[localProxy] && !d.hasLocalProxy()) {
		if d.proxy, err = d.newServer("proxy"); err != nil {
			return err
		}
		d.proxy.args = []string{"-pm", "cluster"}
		if err := errors.Join(d.configureProxy(d.proxy), d.launch(d.proxy)); err != nil {
			return err
		}
	}
	return d.createUser()
}

func (d *deployment) newServer(role string) (*server, error) {
	port, err := target.FreePort()
	s := &server{role: role, host: "127.0.0.1", port: port, home: filepath.Join(d.home, fmt.Sprint(role, "-", len(d.all)))}
	if d.tls {
		s.host = tlsHost
	}
	d.all = append(d.all, s)
	return s, errors.Join(err, os.MkdirAll(s.home, 0o755))
}

// startElectedGroup starts three Brokers with the same ports on different addresses, as gRPC clients expect.
func (d *deployment) startElectedGroup() error {
	var voters []string
	for id := 1; id <= 3; id++ {
		b, err := d.newServer("broker")
		if err != nil {
			return err
		}
		d.brokers = append(d.brokers, b)
		b.id, b.host, b.port = id, fmt.Sprint("127.0.0.", id+1), d.brokers[0].port
		voters = append(voters, fmt.Sprint(id, "@", b.addr(electionPort)))
	}
	for _, b := range d.brokers {
		if err := d.startBroker(b, fields{"brokerId": fmt.Sprint(b.id), "bindAddress": b.host, "electionVoters": strings.Join(voters, ";")}); err != nil {
			return err
		}
	}
	return nil
}

// startControlledGroup starts a controller and two Brokers, which get their IDs in the order of their starts.
func (d *deployment) startControlledGroup() (err error) {
	if d.controller, err = d.newServer("controller"); err != nil {
		return err
	}
	keys := fields{
		"controllerDLegerGroup": "group1", "controllerDLegerPeers": "n0-" + d.controller.addr(0), "controllerDLegerSelfId": "n0",
		"controllerStorePath": filepath.Join(d.controller.home, "store"), "mappedFileSize": "1048576",
	}
	if err := errors.Join(d.controller.configure("-c", "controller.conf", properties(keys)), d.launch(d.controller)); err != nil {
		return err
	}
	keys = fields{"brokerId": "-1", "brokerRole": "SLAVE", "enableControllerMode": "true", "controllerAddr": d.controller.addr(0), "allAckInSyncStateSet": "true"}
	for range 2 {
		if err := d.addBroker(keys); err != nil {
			return err
		}
		if _, err := d.awaitMaster(); err != nil {
			return err
		}
	}
	return nil
}

func (d *deployment) addBroker(keys fields) error {
	b, err := d.newServer("broker")
	if err != nil {
		return err
	}
	d.brokers = append(d.brokers, b)
	b.id = len(d.brokers)
	return d.startBroker(b, keys)
}

// brokerKeys enable the optional features, and shorten retries and transaction checks. Level 1 is delayOfLevel1; retries
// start at level 3.
var brokerKeys = fields{
	"brokerClusterName": clusterName, "brokerName": brokerName, "diskMaxUsedSpaceRatio": "95", "mappedFileSizeCommitLog": "67108864",
	"enablePropertyFilter": "true", "recallMessageEnable": "true", "messageDelayLevel": "10s" + strings.Repeat(" 1s", 17),
	"transactionCheckInterval": "3000", "transactionTimeOut": "3000", "transactionCheckMax": "150",
	"autoCreateTopicEnable": "false", // a producer whose route query times out would otherwise send to queues that the topic lacks
}

// javaBrokerKeys keep a cold JVM from rejecting sends, and an idle one from spinning (see target.Options.LongLived).
var javaBrokerKeys = fields(target.QuietJavaBroker).with(fields{
	"brokerFastFailureEnable": "false", "transactionOpBatchInterval": "86400000", "transactionOpMsgMaxSize": "1", "timerFlushIntervalMs": "60000",
})

func (d *deployment) startBroker(b *server, role fields) error {
	if err := d.writeAccounts(b); err != nil {
		return err
	}
	keys := brokerKeys
	if d.defaults {
		keys = fields{"brokerClusterName": clusterName, "brokerName": brokerName}
	}
	keys = keys.with(role).with(d.keys).with(d.tlsKeys()).with(d.aclKeys(b)).with(fields{
		"brokerIP1": b.host, "brokerIP2": b.host, "listenPort": fmt.Sprint(b.port), "namesrvAddr": d.names.addr(0),
		"metricsPromExporterHost": b.host, "metricsPromExporterPort": fmt.Sprint(b.port + metricsPort),
	})
	if d.java {
		keys = keys.with(javaBrokerKeys)
	}
	if !d.hasLocalProxy() {
		return errors.Join(b.configure("-c", "broker.conf", properties(keys)), d.launch(b))
	}
	flag := "-c"
	b.args = []string{"--enable-proxy"}
	if d.java {
		flag, b.role, b.args = "-bc", "proxy", []string{"-pm", "local"}
	}
	return errors.Join(b.configure(flag, "broker.conf", properties(keys)), d.configureProxy(b), d.launch(b))
}

func (d *deployment) configureProxy(s *server) error {
	keys := map[string]any{
		"rocketMQClusterName": clusterName, "namesrvAddr": d.names.addr(0), "grpcServerPort": s.port + grpcPort,
		"remotingListenPort": s.port + proxyRemotingPort, "metricsPromExporterPort": s.port + metricsPort,
	}
	maps.Copy(keys, d.proxySecurityKeys())
	if d.java {
		keys["remotingAccessAddr"] = s.host
	}
	text, err := json.Marshal(keys)
	return errors.Join(err, s.configure("-pc", "rmq-proxy.json", text))
}

func (d *deployment) launch(s *server) error {
	command := rocketdCommand
	if d.java {
		command = d.javaCommand
	}
	cmd, err := command(s)
	if err != nil {
		return err
	}
	s.process, err = target.Spawn(cmd, filepath.Join(s.home, "server.out"))
	return err
}

func rocketdCommand(s *server) (*exec.Cmd, error) {
	if *rocketdFlag == "" {
		checkout, err := target.Checkout(s.home)
		return checkout.Command("mq"+s.role, s.args...), err
	}
	cmd := exec.Command(*rocketdFlag, append([]string{s.role}, s.args...)...)
	cmd.Dir, cmd.Env = s.home, append(os.Environ(), "HOME="+s.home, "ROCKETMQ_HOME="+s.home)
	return cmd, nil
}

// javaJars returns the directory with the jars of a Java server.
func javaJars(role string) (string, error) {
	switch err := drivers.FindTools("java", "mvn"); {
	case err != nil || *jarsFlag != "":
		return *jarsFlag, err
	case role == "proxy":
		return target.Jars("proxy")
	}
	return target.Jars("peer")
}

func (d *deployment) javaCommand(s *server) (*exec.Cmd, error) {
	jvm := target.FastJavaServer("768m")
	switch {
	case d.tls:
		jvm = append(target.FastJVM("768m"), "-Dtls.server.mode=enforcing", "-Dtls.enable=true")
	case s.role == "proxy":
		jvm = target.FastJVM("768m") // the Go gRPC client always uses TLS
	}
	jars, err := javaJars(s.role)
	class := fmt.Sprintf("org.apache.rocketmq.%s.%s%sStartup", s.role, strings.ToUpper(s.role[:1]), s.role[1:])
	return target.JavaCommand(s.home, filepath.Join(jars, "*"), jvm, class, s.args...), err
}

// address returns what a client on the path takes as its NameServer address or its endpoints.
func (d *deployment) address(c *client, p path) string {
	offset := grpcPort
	if c.has(remotingProtocol) {
		offset = proxyRemotingPort
	}
	switch {
	case p == direct:
		return d.names.addr(0)
	case p == clusterProxy || !d.hasLocalProxy():
		return d.proxy.addr(offset)
	}
	var addrs []string
	for _, b := range d.brokers {
		addrs = append(addrs, b.addr(offset))
	}
	return strings.Join(addrs, ";")
}

// stop kills the servers, and reports those that had exited by themselves.
func (d *deployment) stop() (err error) {
	d.admin.Close()
	for _, s := range slices.Backward(d.all) {
		if s.process != nil && s.process.Kill() != nil {
			err = errors.Join(err, fmt.Errorf("the server in %s has exited", s.home))
		}
	}
	return err
}
