// SPDX-License-Identifier: Apache-2.0

// servers.go: starts the servers of each side.

package apps

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/diskbench/volume"
	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// pauseTimeoutMs replaces the failure detection timeouts of the JVM servers, which are stopped with SIGSTOP between
// their turns.
const pauseTimeoutMs = "900000"

// deployment is the running servers of one side.
type deployment struct {
	side
	topology
	home    string
	dataDir string           // contains the stores
	addr    string           // what the clients connect to
	names   *target.Server   // nil for Kafka and the floor
	brokers []*target.Server // empty for Kafka and the floor
	turns   int

	mu    sync.Mutex // guards the following fields while the servers start
	pids  []int      // all server processes, the NameServer last
	stops []func() error
}

func (d *deployment) library() library {
	switch {
	case d.kind == kafka:
		return kafkaLibrary
	case d.grpc:
		return grpcLibrary
	}
	return remotingLibrary
}

// start starts the servers. The caller calls close, also after an error.
func (d *deployment) start(o options, parent string) (err error) {
	if d.kind == floor {
		s, stop, err := benchrun.StartFloor(o.bin, d.flipped, "-deliver")
		if err == nil {
			d.addr = s.Addr
			d.add(s.PID, stop)
		}
		return err
	}
	if d.home, err = os.MkdirTemp(parent, string(d.kind)+"-"); err != nil {
		return err
	}
	if d.dataDir = d.home; o.volume {
		if err := d.mountVolume(); err != nil {
			return err
		}
	}
	ports := make([]int, d.replicas+1) // each has free neighbors; the last is the NameServer's
	for i := range ports {
		if ports[i], err = target.FreePort(); err != nil {
			return err
		}
	}
	if d.kind == kafka {
		return d.startKafka(ports[:d.replicas])
	}
	return d.startRocketMQ(ports[:d.replicas], ports[d.replicas], o.keys)
}

// mountVolume puts the stores on a volume with the defaults of `make bench-disks`.
func (d *deployment) mountVolume() error {
	v, err := volume.Mount(filepath.Join(d.home, "volume"), volume.Options{FileSystem: "ext4", ReadAheadKiB: 128})
	if err != nil {
		return err
	}
	v.SetLimits(volume.Limits{IOPS: 3000, MBPerSecond: 125, Latency: 700 * time.Microsecond})
	d.dataDir, d.stops = v.Dir, append(d.stops, v.Close)
	return nil
}

// addFlushSetting adds the setting of a flipped side to a server's keys.
func (d *deployment) addFlushSetting(keys map[string]string) {
	if setting := flushSettings[d.kind]; d.flipped {
		keys[setting.key] = setting.value
	}
}

// Offsets from a Broker's port.
const (
	electionPort = 2
	metricsPort  = 3
	grpcPort     = 5
	proxyPort    = 6
)

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// startRocketMQ starts rocketd or Apache RocketMQ. Both get rocketd's NameServer, which no message passes through.
func (d *deployment) startRocketMQ(ports []int, namesPort int, rocketdKeys map[string]string) error {
	d.names = &target.Server{Addr: loopback(namesPort)}
	if d.addr = d.names.Addr; d.grpc {
		d.addr = loopback(ports[0] + grpcPort)
	}
	err := d.spawn("namesrv", map[string]string{"listenPort": fmt.Sprint(namesPort)}, func(home, config string) (*exec.Cmd, error) {
		return d.rocketdCommand(home, "namesrv", "-c", config), nil
	})
	if err != nil {
		return err
	}
	shared, err := d.replicationKeys(ports)
	if err != nil {
		return err
	}
	if d.kind == rocketd {
		maps.Copy(shared, rocketdKeys)
	}
	for _, port := range ports {
		d.brokers = append(d.brokers, &target.Server{Addr: loopback(port)})
	}
	return inParallel(ports, func(i, port int) error {
		name := fmt.Sprint("broker", i)
		keys := map[string]string{
			"brokerName": "broker-a", "brokerIP1": "127.0.0.1", "brokerIP2": "127.0.0.1", "listenPort": fmt.Sprint(port),
			"namesrvAddr": d.names.Addr, "storePathRootDir": filepath.Join(d.dataDir, name, "store"), "diskMaxUsedSpaceRatio": "95",
			"metricsPromExporterHost": "127.0.0.1", "metricsPromExporterPort": fmt.Sprint(port + metricsPort),
			"brokerFastFailureEnable": "false", // a cold JVM would reject the warm-up
		}
		if d.kind == rocketd && d.replicas > 1 {
			keys["brokerId"] = fmt.Sprint(i + 1)
		}
		maps.Copy(keys, shared)
		d.addFlushSetting(keys)
		return d.spawn(name, keys, func(home, config string) (*exec.Cmd, error) { return d.brokerCommand(home, config, port) })
	})
}

// replicationKeys returns the keys that form the replica group. For Apache RocketMQ it starts the controller.
func (d *deployment) replicationKeys(ports []int) (map[string]string, error) {
	if d.replicas == 1 {
		return map[string]string{}, nil
	}
	if d.kind == rocketd {
		return map[string]string{"electionVoters": voters(ports, ";")}, nil
	}
	controllers, err := target.StartControllers(target.Java, d.home, 1, nil)
	if err != nil {
		return nil, err
	}
	d.add(controllers.Members[0].PID(), controllers.Close)
	return map[string]string{
		"enableControllerMode": "true", "controllerAddr": controllers.Addr(), "brokerId": "-1", "brokerRole": "SLAVE", "allAckInSyncStateSet": "true",
		"controllerHeartBeatTimeoutMills": pauseTimeoutMs, "haMaxTimeSlaveNotCatchup": pauseTimeoutMs, "haHousekeepingInterval": pauseTimeoutMs,
	}, nil
}

func voters(ports []int, separator string) string {
	var list []string
	for i, port := range ports {
		list = append(list, fmt.Sprintf("%d@%s", i+1, loopback(port+electionPort)))
	}
	return strings.Join(list, separator)
}

func (d *deployment) brokerCommand(home, config string, port int) (*exec.Cmd, error) {
	args := []string{"-c", config}
	jars, class := "peer", "org.apache.rocketmq.broker.BrokerStartup"
	if d.grpc {
		proxy := filepath.Join(home, "rmq-proxy.json")
		text := fmt.Appendf(nil, `{"rocketMQClusterName":"DefaultCluster","grpcServerPort":%d,"remotingListenPort":%d,`+
			`"defaultInvisibleTimeMills":%d,"renewAheadTimeMillis":1000,"renewSchedulePeriodMillis":1000}`,
			port+grpcPort, port+proxyPort, invisibleTime.Milliseconds())
		if err := os.WriteFile(proxy, text, 0o644); err != nil {
			return nil, err
		}
		if args = append(args, "--enable-proxy", "-pc", proxy); d.kind == java {
			jars, class, args = "proxy", "org.apache.rocketmq.proxy.ProxyStartup", []string{"-pm", "local", "-n", d.names.Addr, "-pc", proxy, "-bc", config}
		}
	}
	if d.kind == rocketd {
		return d.rocketdCommand(home, append([]string{"broker"}, args...)...), nil
	}
	lib, err := target.Jars(jars)
	return target.JavaCommand(home, filepath.Join(lib, "*"), d.jvmFlags(), class, args...), err
}

func (d *deployment) rocketdCommand(home string, args ...string) *exec.Cmd {
	cmd := exec.Command(d.program, args...)
	cmd.Dir, cmd.Env = home, append(os.Environ(), "HOME="+home)
	return cmd
}

// jvmFlags select G1, as the start scripts of both peers do. Touching the heap at startup keeps page faults out of the
// measurement.
func (d *deployment) jvmFlags() []string {
	heap := "2g"
	if d.replicas > 1 {
		heap = "1g"
	}
	return []string{"-Xms" + heap, "-Xmx" + heap, "-XX:+UseG1GC", "-XX:+AlwaysPreTouch"}
}

// startKafka starts nodes that are both broker and KRaft controller. Topics are created by their first use.
func (d *deployment) startKafka(ports []int) error {
	classes, err := classPath(kafkaLibrary.jars, "KafkaNode")
	if err != nil {
		return err
	}
	d.addr = loopback(ports[0])
	replicas := fmt.Sprint(d.replicas)
	return inParallel(ports, func(i, port int) error {
		name := fmt.Sprint("node", i)
		keys := map[string]string{
			"process.roles": "broker,controller", "node.id": fmt.Sprint(i + 1), "log.dirs": filepath.Join(d.dataDir, name, "data"),
			"listeners":                 fmt.Sprintf("PLAINTEXT://%s,CONTROLLER://%s", loopback(port), loopback(port+electionPort)),
			"controller.listener.names": "CONTROLLER", "controller.quorum.voters": voters(ports, ","),
			"num.partitions": fmt.Sprint(queues), "default.replication.factor": replicas,
			"min.insync.replicas":              replicas, // sends fail if a replica drops out
			"offsets.topic.replication.factor": replicas, "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0",
			"broker.session.timeout.ms": pauseTimeoutMs, "replica.lag.time.max.ms": pauseTimeoutMs, "controller.quorum.fetch.timeout.ms": pauseTimeoutMs,
		}
		d.addFlushSetting(keys)
		return d.spawn(name, keys, func(home, config string) (*exec.Cmd, error) {
			return target.JavaCommand(home, classes, append(d.jvmFlags(), "-XX:MaxGCPauseMillis=20"), "KafkaNode", config), nil
		})
	})
}

func inParallel(ports []int, start func(i, port int) error) error {
	errs := make([]error, len(ports))
	var starts sync.WaitGroup
	for i, port := range ports {
		starts.Go(func() { errs[i] = start(i, port) })
	}
	starts.Wait()
	return errors.Join(errs...)
}

// spawn writes a server's configuration file to a new directory, and waits until the server has started.
func (d *deployment) spawn(name string, keys map[string]string, command func(home, config string) (*exec.Cmd, error)) error {
	home := filepath.Join(d.home, name)
	config := filepath.Join(home, name+".conf")
	var text []byte
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		text = fmt.Appendf(text, "%s=%s\n", key, keys[key])
	}
	if err := errors.Join(os.Mkdir(home, 0o755), os.WriteFile(config, text, 0o644)); err != nil {
		return err
	}
	cmd, err := command(home, config)
	if err != nil {
		return err
	}
	p, err := target.Spawn(cmd, filepath.Join(home, name+".out"))
	if err == nil {
		d.add(p.PID(), p.Kill)
	}
	return err
}

func (d *deployment) add(pid int, stop func() error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pids, d.stops = slices.Insert(d.pids, 0, pid), append(d.stops, stop)
}

// signalJVMs stops or resumes a peer, because an idle JVM server uses CPU. An idle rocketd uses almost none.
func (d *deployment) signalJVMs(s syscall.Signal) (err error) {
	if d.kind.isJVM() {
		for _, pid := range d.pids {
			err = errors.Join(err, syscall.Kill(pid, s))
		}
	}
	return err
}

// master returns the master if all its slaves are in sync, or else nil.
func (d *deployment) master() *target.Server {
	if d.replicas == 1 {
		return d.brokers[0]
	}
	return target.MasterOf(d.brokers, d.replicas-1)
}

// checkReplicas fails if a slave has left the SyncStateSet, because the turn has then measured fewer replicas.
func (d *deployment) checkReplicas() error {
	if len(d.brokers) > 0 && d.master() == nil {
		return fmt.Errorf("no master has %d slaves in sync", d.replicas-1)
	}
	return nil
}

// createTopic creates a topic and a consumer group of the same name, unless the side does so on first use.
func (d *deployment) createTopic(topic string) error {
	if len(d.brokers) == 0 {
		return nil
	}
	c := &target.Cluster{Names: d.names, Broker: d.master()}
	for deadline := time.Now().Add(target.WaitTimeout); c.Broker == nil; c.Broker = d.master() {
		if time.Now().After(deadline) {
			return fmt.Errorf("no master has %d slaves in sync after %v", d.replicas-1, target.WaitTimeout)
		}
		time.Sleep(100 * time.Millisecond)
	}
	header := &protocol.CreateTopicHeader{
		Topic: topic, DefaultTopic: message.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}
	if d.grpc {
		header.Attributes = "+message.type=NORMAL"
	}
	group := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	group.Body = fmt.Appendf(nil, `{"groupName":%q}`, topic)
	for _, req := range []*protocol.Command{protocol.NewRequest(protocol.UpdateAndCreateTopic, header), group} {
		resp, err := c.Request(req)
		if err != nil {
			return err
		}
		if resp.Code != protocol.Success {
			return fmt.Errorf("%s: response code %d: %s", protocol.RequestName(req.Code), resp.Code, resp.Remark)
		}
	}
	return c.WaitRoute(topic)
}

// close kills the servers and, unless keep is set, deletes their files.
func (d *deployment) close(keep bool) (err error) {
	for _, stop := range slices.Backward(d.stops) {
		err = errors.Join(err, stop())
	}
	if !keep {
		err = errors.Join(err, os.RemoveAll(d.home))
	}
	return err
}
