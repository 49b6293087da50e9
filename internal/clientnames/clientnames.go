// SPDX-License-Identifier: Apache-2.0

// Package clientnames translates between the names that the remoting clients of a declared namespace use and the stored
// names, ns%name. Handlers see only stored names, and clients only their own. Apache RocketMQ ignores the field ns.
//
// clientnames.go: the translation of one request.
package clientnames

import (
	"slices"

	"rocketd/protocol"
	"rocketd/remoting"
)

// NamespaceOf returns the namespace that a request names, or "". Java: NamespaceRpcHook.
func NamespaceOf(req *protocol.Command) string {
	ns, _ := req.Field("ns")
	return ns
}

// Translator is the option for the Mux of a server. qualifies reports whether a namespace has stored names of its own, and
// must not block.
func Translator(qualifies func(c *remoting.Call, ns string) bool) remoting.MuxOption {
	return remoting.WithTranslator(func(c *remoting.Call) (*remoting.Translation, error) {
		if ns := NamespaceOf(c.Request()); ns != "" && qualifies(c, ns) {
			return translate(c, ns)
		}
		return nil, nil
	})
}

// translate keeps the field ns, for the check that a request stays within its namespace. A Broker to which a handler forwards
// the request finds stored names, and leaves both the request and the response as they are.
func translate(c *remoting.Call, ns string) (*remoting.Translation, error) {
	req := c.Request()
	row, listed := requests[req.Code]
	if !listed && !slices.ContainsFunc(c.Takes(), func(f protocol.HeaderField) bool { return fieldRule(f) != nil }) {
		return nil, nil
	}
	n := &names{ns: ns, replies: req.Code == protocol.SendReplyMessage || req.Code == protocol.SendReplyMessageV2}
	translation := &remoting.Translation{Fields: n.requestFields(req, c.Takes(), row), Body: req.Body, Peer: c.Peer()}
	if n.err != nil {
		return nil, n.err
	}
	if row.body != nil {
		var err error
		if translation.Body, err = row.body(n, req); err != nil {
			return nil, err
		}
	}
	// A client that also has the older, client-side namespace sends stored names, and expects them back.
	if !n.sawStoredGroup && c.Peer() != nil {
		translation.Peer = newPeer(c.Peer(), ns)
	}
	if row.response != nil && !n.sawStored {
		translation.Response = func(resp *protocol.Command) error { return row.response(toClient(ns), resp) }
	}
	return translation, nil
}

// requestFields returns the header of a request with stored names.
func (n *names) requestFields(req *protocol.Command, takes []protocol.HeaderField, row request) []protocol.Field {
	if row.popped {
		n.popGroup, _ = req.Field("consumerGroup")
	}
	fields := slices.Clone(req.Fields)
	for _, taken := range takes {
		rule := fieldRule(taken)
		for i := 0; rule != nil && i < len(fields); i++ {
			if fields[i].Key == taken.Key {
				fields[i].Value = rule(n, fields[i].Value)
			}
		}
	}
	return fields
}
