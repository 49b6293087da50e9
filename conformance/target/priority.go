// SPDX-License-Identifier: Apache-2.0

// priority.go: raises the CPU priority of Java programs that must meet a fixed timeout while other tests keep the CPUs
// busy. Without the permission to do so, they keep the default priority.

package target

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

const raisedNiceness = -7

var priorityPrefix = sync.OnceValue(func() []string {
	niceness := strconv.Itoa(raisedNiceness)
	if out, err := exec.Command("nice", "-n", niceness, "nice").CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != niceness {
		return nil
	}
	return []string{"nice", "-n", niceness}
})

// Prioritized returns a command line that runs line at a raised priority. The Java client's default timeout of 3 s
// includes the class loading of its first request.
func Prioritized(line ...string) []string { return slices.Concat(priorityPrefix(), line) }

// Prioritize raises the priority of a running server. A Java Broker scans its whole timer wheel for each
// GET_BROKER_RUNTIME_INFO, which admin clients abandon after 5 s.
func (s *Server) Prioritize() {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", s.PID())) // none for an in-process server
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = syscall.Setpriority(syscall.PRIO_PROCESS, id, raisedNiceness) // threads started later inherit it
		}
	}
}
