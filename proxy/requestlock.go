// SPDX-License-Identifier: Apache-2.0

// requestlock.go: the lock of a message that is being renewed.

package proxy

import "sync"

// requestLock is a mutex that is held during a Broker request. Its waiters block on a channel, because virtual time
// (testing/synctest) stops while a goroutine waits for a sync.Mutex, so the request could never time out.
type requestLock struct {
	mu       sync.Mutex
	locked   bool
	unlocked chan struct{} // closed by Unlock; nil while nobody waits, so that most messages need no channel
}

func (l *requestLock) Lock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.locked {
		if l.unlocked == nil {
			l.unlocked = make(chan struct{})
		}
		unlocked := l.unlocked
		l.mu.Unlock()
		<-unlocked
		l.mu.Lock()
	}
	l.locked = true
}

func (l *requestLock) Unlock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unlocked != nil {
		close(l.unlocked)
	}
	l.locked, l.unlocked = false, nil
}
