// SPDX-License-Identifier: Apache-2.0

// namespace.go: the stored names of a declared namespace, for permissions and topic routes. The Brokers get the client's own
// names with its namespace, and translate requests and responses themselves.

package relay

import (
	"context"
	"strings"
	"time"

	"rocketd/internal/clientnames"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/remoting"
)

// maxNamespaceAge is how long requests on the reader's goroutine use the session's state. Each heartbeat and pull renews it.
const maxNamespaceAge = time.Minute

type namespaceState struct {
	name      string
	qualified bool
	checkedAt time.Time
}

// qualifierNote is the Call.Note of a request whose namespace has stored names of its own.
type qualifierNote string

func qualifierOf(c *remoting.Call) string {
	ns, _ := c.Note.(qualifierNote)
	return string(ns)
}

func isQualified(c *remoting.Call, _ string) bool { return qualifierOf(c) != "" }

// resolveNamespace is the interceptor that sets qualifierNote.
func (s *Server) resolveNamespace(ctx context.Context, c *remoting.Call) error {
	ns := clientnames.NamespaceOf(c.Request())
	if ns == "" || len(ns) > namespace.MaxBytes {
		return nil
	}
	se := s.sessionOf(c)
	state := se.namespace.Load()
	if !c.Inline() {
		qualified, err := s.cfg.Qualifies(context.WithoutCancel(ctx), ns) // the client may disconnect right after a one-way request
		if err != nil {
			return protocol.Errorf(protocol.ServiceNotAvailable, "the Proxy cannot find out whether the namespace %s is declared: %v", ns, err)
		}
		state = &namespaceState{strings.Clone(ns), qualified, s.cfg.Clock.Now()}
		se.namespace.Store(state)
	} else if state == nil || state.name != ns || s.cfg.Clock.Since(state.checkedAt) > maxNamespaceAge {
		return remoting.OffReader
	}
	if state.qualified {
		c.Note = qualifierNote(state.name)
	}
	return nil
}

// stored returns the name under which the Brokers and NameServers know a topic of the client.
func (r *request) stored(topic string) string { return namespace.Qualify(r.qualifier, topic) }
