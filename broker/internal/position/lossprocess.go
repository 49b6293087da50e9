// SPDX-License-Identifier: Apache-2.0

// lossprocess.go: lets a restarted C++ broadcast consumer continue its predecessor's rewinds. That client has its process ID in
// its client id, but not in the path of its offset file, so it would be rewound at each start.

package position

import (
	"slices"
	"strings"
)

// withoutProcessID removes the PID from a client id IP@PID#instance, or PID-IP@instance of the C++ client 1.x.
func (r queueReader) withoutProcessID() (host queueReader, hasPID bool) {
	const digits = "0123456789"
	group, client, _ := strings.Cut(r.reader, "@")
	ip, instance, _ := strings.Cut(client, "@")
	if rest := strings.TrimLeft(client, digits); rest != client && strings.HasPrefix(rest, "-") {
		return queueReader{group + "@" + rest, r.topic, r.queueID}, true
	}
	if rest := strings.TrimLeft(instance, digits); rest != instance && strings.HasPrefix(rest, "#") {
		return queueReader{group + "@" + ip + "@" + rest, r.topic, r.queueID}, true
	}
	return r, false
}

// noteProcess makes r, which is in seen, the predecessor of later processes. It requires mu.
func (l *loss) noteProcess(r queueReader) {
	host, hasPID := r.withoutProcessID()
	if last, ok := l.processes[host]; hasPID && (!ok || l.seen[r] >= l.seen[last]) {
		l.processes[host.clone()] = r.clone()
	}
}

// succeedProcess gives an unknown r the state of its predecessor. One that is still connected has its own offsets, and keeps it.
func (t *Tracker) succeedProcess(r queueReader) {
	host, hasPID := r.withoutProcessID()
	if !hasPID {
		return
	}
	l, connected := t.loss, t.connectedReaders(r.group().reader)
	l.mu.Lock()
	defer l.mu.Unlock()
	last, ok := l.processes[host]
	if _, known := l.seen[r]; known || !ok || slices.Contains(connected, last.reader) {
		return
	}
	l.seen[r.clone()] = l.seen[last]
	if p := l.replays[r.group()][last.reader]; p != nil {
		l.setReplay(r, p.from, p.to)
		delete(l.replays[r.group()], last.reader)
	}
	delete(l.seen, last)
	l.noteProcess(r)
	l.changed()
}
