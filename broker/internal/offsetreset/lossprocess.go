// SPDX-License-Identifier: Apache-2.0

// lossprocess.go: lets a restarted C++ broadcast consumer continue its predecessor's rewinds. That client has its process ID in
// its client id, but not in the path of its offset file, so it would be rewound at each start.

package offsetreset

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

// noteProcess makes r, which is new in seen, a possible predecessor of later processes. It requires mu, as does predecessor.
func (l *loss) noteProcess(r queueReader) {
	if host, hasPID := r.withoutProcessID(); hasPID {
		l.processes[host.clone()] = append(l.processes[host], r)
	}
}

// predecessor returns the disconnected process of a host that has pulled after the most losses. Of several, it prefers one
// that has yet to process reused offsets. A connected process has its own offsets, and keeps its state.
func (l *loss) predecessor(host queueReader, connected []string) (last queueReader, ok bool) {
	for _, r := range l.processes[host] {
		if slices.Contains(connected, r.reader) {
			continue
		}
		p := l.replays[r.group()][r.reader]
		isReplaying := p != nil && p.from < p.to
		if !ok || l.seen[r] > l.seen[last] || (l.seen[r] == l.seen[last] && isReplaying) {
			last, ok = r, true
		}
	}
	return last, ok
}

// succeedProcess gives an unknown r the state of its predecessor.
func (t *Tracker) succeedProcess(r queueReader) {
	host, hasPID := r.withoutProcessID()
	if !hasPID {
		return
	}
	l, connected := t.loss, t.connectedReaders(r.group().reader)
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.seen[r]; known {
		return
	}
	last, ok := l.predecessor(host, connected)
	if !ok {
		return
	}
	l.setSeen(r.clone(), l.seen[last])
	if p := l.replays[r.group()][last.reader]; p != nil {
		l.setReplay(r, p.from, p.to)
		delete(l.replays[r.group()], last.reader)
	}
	delete(l.seen, last)
	l.processes[host.clone()] = slices.DeleteFunc(l.processes[host], func(other queueReader) bool { return other == last })
	l.changed()
}
