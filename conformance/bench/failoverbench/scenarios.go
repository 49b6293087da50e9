// SPDX-License-Identifier: Apache-2.0

// scenarios.go: the scenarios of `make kubernetes`. Each has its own namespace, release and clients.

package failoverbench

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"rocketd/conformance/bench/rounds"
)

// maxPlannedPause is the longest pause in sends or deliveries that a planned step may cause.
const maxPlannedPause = 3 * time.Second

type scenario struct {
	name     string // kubernetes.sh has the function set_up_NAME
	external bool   // it also has clients outside Kubernetes
	steps    []step
}

type step struct {
	name     string
	function string // in kubernetes.sh
	planned  bool   // false if the step kills a Broker, or restarts the only one
}

var scenarios = []scenario{
	{"restarts", true, []step{
		{"`helm upgrade` of all servers", "upgrade_all_servers", true},
		{"`kubectl rollout restart`", "restart_all_servers", true},
		{"Master's pod deleted", "delete_master", true},
		{"Master's pod killed, and its volume deleted", "kill_master", false},
		{"Second replica group added", "add_group", true},
		{"Second replica group removed", "remove_group", true},
		{"`helm rollback` to two groups", "roll_back", true},
	}},
	{"values", false, []step{
		{"Upgrade from the last release's chart", "upgrade_chart", true},
		{"Users removed", "remove_users", true},
		{"Unsafe changes rejected", "reject_changes", true},
		{"Sidecar, larger disks and a third NameServer, with a Broker down", "add_sidecar_and_grow", true},
	}},
	{"growth", false, []step{
		{"One pod of the last release gets ACL", "enable_acl", false},
		{"One pod becomes a cluster", "add_cluster", false},
		{"First pod removed", "remove_first_pod", true},
	}},
	{"apply", false, []step{
		{"`kubectl apply` of the same values", "apply_same_values", true},
		{"`kubectl apply` of unsafe values, and of none", "apply_unsafe_values", true},
		{"`kubectl apply` of new keys and larger disks", "apply_new_values", true},
	}},
}

// selectScenarios returns the scenarios and steps whose names match the patterns.
func selectScenarios(names, steps string) (selected []scenario, err error) {
	byName, nameErr := regexp.Compile(names)
	byStep, stepErr := regexp.Compile(steps)
	if err := errors.Join(nameErr, stepErr); err != nil {
		return nil, err
	}
	for _, s := range scenarios {
		s.steps = slices.DeleteFunc(slices.Clone(s.steps), func(st step) bool { return !byStep.MatchString(st.name) })
		if byName.MatchString(s.name) && len(s.steps) > 0 {
			selected = append(selected, s)
		}
	}
	if len(selected) == 0 {
		return nil, errors.New("-modes and -events select no step")
	}
	return selected, nil
}

// measure runs a scenario, and prints its table. It continues after a failed step.
func (k *kubernetes) measure(s scenario) (err error) {
	if err := k.runStep(s.name, "set_up_"+s.name); err != nil {
		return err
	}
	clients, err := k.startClients(s)
	defer func() {
		for _, c := range clients {
			if c.stop != nil {
				err = errors.Join(err, c.stop())
			}
		}
	}()
	if err != nil {
		return err
	}
	time.Sleep(observeFor) // so that the consumers have sent heartbeats to all Brokers
	header := []string{"Step"}
	for _, c := range clients {
		header = append(header, c.name)
		c.reset()
	}
	fmt.Print(rounds.Header(header...))
	for _, st := range s.steps {
		cells := []string{st.name}
		if failure := k.runStep(s.name, st.function); failure != nil {
			err, cells[0] = errors.Join(err, failure), st.name+" (failed)"
		}
		time.Sleep(observeFor)
		settle(clients)
		for _, c := range clients {
			seen := c.reset()
			cells = append(cells, seen.String())
			if seen.lost > 0 || (st.planned && max(seen.sendPause, seen.deliveryPause) > maxPlannedPause) {
				err = errors.Join(err, fmt.Errorf("%s, %s: %s", st.name, c.name, seen))
			}
		}
		fmt.Print(rounds.Row(cells...))
	}
	return err
}

func (k *kubernetes) startClients(s scenario) (all []*client, err error) {
	const (
		// A JVM that starts on a busy machine can miss its own timeout for the first request. It ends with its parent.
		inside  = `for attempt in 1 2 3; do nsenter -n -t "$(pgrep -f '^sleep 1234567')" setpriv --pdeathsig KILL "$@"; done`
		outside = `for attempt in 1 2 3; do nsenter --net=/run/netns/outside setpriv --pdeathsig KILL "$@"; done`
	)
	k.starting.Lock()
	defer k.starting.Unlock()
	dir, domain := filepath.Join(k.state, s.name), s.name+".svc.cluster.local"
	env := []string{"ROCKETMQ_ACCESS_KEY=app", "ROCKETMQ_SECRET_KEY=secret-of-app",
		"JAVA_TOOL_OPTIONS=-Dtls.enable=true -Dtls.test.mode.enable=false -Dtls.client.authServer=true -Dtls.client.trustCertPath=" + dir + "/tls.crt"}
	for _, app := range []struct{ name, topic, network, jars, class, addr string }{
		{"Remoting, inside", "remoting-inside", inside, "client-5.5.1", "RemotingClient", "mq-namesrv." + domain + ":9876"},
		{"gRPC, inside", "grpc-inside", inside, "client5-5.2.2", "GrpcClient", "mq-proxy." + domain + ":8081"},
		{"Remoting, outside", "remoting-outside", outside, "client-5.5.1", "RemotingClient", "10.200.0.1:30080"},
		{"gRPC, outside", "grpc-outside", outside, "client5-5.2.2", "GrpcClient", "10.200.0.1:30081"},
	} {
		if app.network == outside && !s.external {
			continue
		}
		c := newClient(app.name)
		c.wrapper = slices.Concat(k.enter, env, []string{"setpriv", "--pdeathsig", "KILL", "sh", "-c", app.network, "sh"})
		all = append(all, c)
		if err := c.startJava(app.jars, app.class, dir, app.addr, app.topic); err != nil {
			return all, err
		}
	}
	return all, nil
}
