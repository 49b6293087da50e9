// SPDX-License-Identifier: Apache-2.0

// membername.go: the name under which a broadcast consumer's resets and rewinds are kept. The C++ client has its process ID in its
// client id, but not in the path of its offset file, so a restarted process must get the name of its predecessor.

package position

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

type member struct{ group, clientID string }

// memberNames holds the names of the connected consumers whose client id has a process ID.
type memberNames struct {
	mu    sync.Mutex
	names map[member]string
}

// memberName returns the readerName of a connected consumer. Of several processes that share an offset file, only the first
// omits its process ID, because each has its own offsets while it runs.
func (t *Tracker) memberName(group, clientID string) string {
	before, after, hasPID := cutProcessID(clientID)
	if !hasPID {
		return readerName(group, clientID)
	}
	m := &t.members
	m.mu.Lock()
	defer m.mu.Unlock()
	if name, ok := m.names[member{group, clientID}]; ok {
		return name
	}
	name := readerName(group, before+after)
	if slices.ContainsFunc(t.connectedIDs(group), func(other string) bool { return m.names[member{group, other}] == name }) {
		name = readerName(group, clientID)
	}
	if m.names == nil {
		m.names = map[member]string{}
	}
	m.names[member{strings.Clone(group), strings.Clone(clientID)}] = name
	return name
}

// cutProcessID splits IP@PID#instance, or PID-IP@instance from the C++ client 1.x, around the PID.
func cutProcessID(clientID string) (before, after string, found bool) {
	const digits = "0123456789"
	if rest := strings.TrimLeft(clientID, digits); rest != clientID && strings.HasPrefix(rest, "-") {
		return "", rest, true
	}
	start := strings.IndexByte(clientID, '@') + 1
	rest := strings.TrimLeft(clientID[start:], digits)
	return clientID[:start], rest, start > 0 && rest != clientID[start:] && strings.HasPrefix(rest, "#")
}

func (t *Tracker) connectedIDs(group string) []string {
	if members, ok := t.deps.Consumers.Group(group); ok {
		return members.ClientIDs()
	}
	return nil
}

func (t *Tracker) forgetDisconnectedMembers() {
	t.members.mu.Lock()
	defer t.members.mu.Unlock()
	connected := map[string][]string{} // sorted, by group
	maps.DeleteFunc(t.members.names, func(m member, _ string) bool {
		if _, listed := connected[m.group]; !listed {
			connected[m.group] = t.connectedIDs(m.group)
		}
		_, found := slices.BinarySearch(connected[m.group], m.clientID)
		return !found
	})
}
