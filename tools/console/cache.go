// SPDX-License-Identifier: Apache-2.0

// cache.go: the console's expiring in-memory state: sessions, failed logins, plans and their outcomes.

package console

import (
	"crypto/sha256"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/ttlcache"
)

// hashedCache is a ttlcache.Cache that stores only hashes of its keys, which are secrets or untrusted text of any length.
type hashedCache[V any] struct {
	*ttlcache.Cache[[sha256.Size]byte, V]
}

func newHashedCache[V any](clock clockwork.Clock, ttl time.Duration, maxEntries int) hashedCache[V] {
	return hashedCache[V]{ttlcache.New[[sha256.Size]byte, V](clock, ttl, maxEntries)}
}

func (c hashedCache[V]) put(key string, value V) { c.Put(sha256.Sum256([]byte(key)), value) }
func (c hashedCache[V]) remove(key string)       { c.Remove(sha256.Sum256([]byte(key))) }

// get returns the zero value if the entry is missing or has expired.
func (c hashedCache[V]) get(key string) V {
	value, _ := c.Get(sha256.Sum256([]byte(key)))
	return value
}
