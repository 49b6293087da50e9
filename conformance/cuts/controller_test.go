// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"

	"rocketd/conformance/target"
)

// controllerMode returns controller mode with the given controllers, rocketd's or Java's. Some of its faults outlast
// the controllers' default heartbeat timeout of 10 s and their scan interval.
func controllerMode(java bool, controllers ...string) mode {
	return mode{
		servers: controllers, quorumKey: "minInSyncReplicas", longFault: 16_000, java: java,
		setUp: func(w *testbed, _ []string) func(int) map[string]string {
			addrs := w.startControllers(java, controllers)
			return func(int) map[string]string {
				return map[string]string{"enableControllerMode": "true", "controllerAddr": addrs, "brokerId": "-1", "brokerRole": "SLAVE", "allAckInSyncStateSet": "true"}
			}
		},
	}
}

// startControllers returns the value for controllerAddr.
func (w *testbed) startControllers(java bool, names []string) string {
	if java {
		target.Require(w.t, target.Java)
	}
	var addrs, peers []string
	for i, name := range names {
		addrs = append(addrs, w.Addr(name)+":9878")
		peers = append(peers, fmt.Sprintf("n%d-%s", i, addrs[i]))
	}
	for i, name := range names {
		m := w.machines[name]
		m.script, m.java = "mqcontroller", java
		m.keys = fmt.Sprintf("controllerDLegerGroup=group1\ncontrollerDLegerPeers=%s\ncontrollerDLegerSelfId=n%d\ncontrollerStorePath=%s\nmappedFileSize=1048576\n",
			strings.Join(peers, ";"), i, filepath.Join(m.dir, "store"))
		m.start()
	}
	return strings.Join(addrs, ";")
}

// chooseControllerFault returns a fault of the controllers, or of a Broker's connections to them.
func (w *testbed) chooseControllerFault(rng *rand.Rand, victim *machine) fault {
	one := w.machines[w.mode.servers[rng.IntN(len(w.mode.servers))]]
	each := func(do func(controller *machine)) func() {
		return func() {
			for _, name := range w.mode.servers {
				do(w.machines[name])
			}
		}
	}
	switch rng.IntN(6) {
	case 0:
		return fault{one.name + " is killed", one.kill, one.start}
	case 1:
		return fault{one.name + " stalls", func() { one.signal(syscall.SIGSTOP) }, func() { one.signal(syscall.SIGCONT) }}
	case 2:
		return fault{"all controllers are killed", each((*machine).kill), each((*machine).start)}
	case 3:
		return fault{"all controllers are killed, and " + victim.name + " restarts", func() {
			each((*machine).kill)()
			victim.kill()
			victim.start()
		}, each((*machine).start)}
	case 4:
		return fault{"the controllers' responses to " + victim.name + " are dropped",
			each(func(c *machine) { w.Cut(c.name, victim.name) }), each(func(c *machine) { w.Heal(c.name, victim.name) })}
	}
	return fault{"packets from " + victim.name + " to the controllers are dropped",
		each(func(c *machine) { w.Cut(victim.name, c.name) }), each(func(c *machine) { w.Heal(victim.name, c.name) })}
}
