// SPDX-License-Identifier: Apache-2.0

// chunks.go: transfers metadata tables of any size. A Broker that requests a table adds the field chunkOffset. If the
// response is large, the server keeps it as a snapshot and returns it in chunks, so all chunks belong to one version of the table.
// Java ignores the field and sends one frame.

package replication

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"rocketd/protocol"
	"rocketd/remoting"
)

// The header fields of a chunked transfer of a metadata table.
const (
	chunkOffsetField   = "chunkOffset"   // in a request: the first byte wanted; 0 takes a new snapshot
	chunkSnapshotField = "chunkSnapshot" // the snapshot's id, which the client repeats in its next requests
	chunkTotalField    = "chunkTotal"    // in a response: the size of the snapshot in bytes
)

const (
	tableChunkBytes = 1 << 20
	// maxTableSnapshots limits concurrent chunked transfers. Beyond it the oldest is cancelled, and its client starts
	// over.
	maxTableSnapshots = 16
	// maxChunkedTableBytes is the maximum size of a metadata table received in chunks, the same as for a table's file.
	maxChunkedTableBytes = 1 << 30
)

// ChunkedRequests are the request codes whose responses, which are metadata tables, can be fetched in chunks.
var ChunkedRequests = []int32{
	protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig, protocol.GetAllConsumerOffset,
	protocol.GetAllMessageRequestMode, protocol.AuthListUser, protocol.AuthListAcl,
}

// snapshotKey ties a snapshot to the connection, user and request code that were authorized to read it.
type snapshotKey struct {
	id, user string
	peer     uint64
	code     int32
}

type tableSnapshot struct {
	key  snapshotKey
	body []byte
}

// snapshots holds the large response bodies that other Brokers are currently fetching in chunks.
type snapshots struct {
	mu     sync.Mutex
	lastID uint64
	open   []tableSnapshot // the unfinished transfers, oldest first
}

// add stores a response body for a chunked transfer and returns the snapshot's id.
func (s *snapshots) add(key snapshotKey, body []byte) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) == maxTableSnapshots {
		s.open = slices.Delete(s.open, 0, 1)
	}
	s.lastID++
	key.id = strconv.FormatUint(s.lastID, 10)
	s.open = append(s.open, tableSnapshot{key, body})
	return key.id
}

// read returns one chunk, or nil if there is none. The last chunk releases the snapshot.
func (s *snapshots) read(key snapshotKey, offset int) (chunk []byte, total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.IndexFunc(s.open, func(t tableSnapshot) bool { return t.key == key })
	if at < 0 || offset >= len(s.open[at].body) {
		return nil, 0
	}
	body := s.open[at].body
	end := min(offset+tableChunkBytes, len(body))
	if end == len(body) {
		s.open = slices.Delete(s.open, at, at+1)
	}
	return body[offset:end], len(body)
}

// drop releases the snapshots of a closed connection.
func (s *snapshots) drop(peer uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(t tableSnapshot) bool { return t.key.peer == peer })
}

// Chunked lets a handler's response be read in chunks.
func Chunked[Req, Resp any](m *Manager, serve remoting.Handler[Req, Resp]) remoting.Handler[Req, Resp] {
	return func(ctx context.Context, c *remoting.Call, req *Req) (resp *Resp, err error) {
		field, wanted := c.Request().Field(chunkOffsetField)
		if !wanted {
			return serve(ctx, c, req)
		}
		offset, err := strconv.Atoi(field)
		if err != nil || offset < 0 {
			return nil, protocol.Errorf(protocol.SystemError, "%s must be a number that is not negative", chunkOffsetField)
		}
		key := snapshotKey{user: c.User(), peer: c.PeerID(), code: c.Request().Code}
		if offset > 0 {
			key.id, _ = c.Request().Field(chunkSnapshotField)
		} else if resp, err = serve(ctx, c, req); err != nil || len(c.ResponseBody()) <= tableChunkBytes {
			return resp, err
		} else {
			key.id = m.snapshots.add(key, c.ResponseBody())
		}
		chunk, total := m.snapshots.read(key, offset)
		c.SetBody(chunk)
		if chunk == nil {
			return nil, protocol.Errorf(protocol.SystemError, "the table snapshot has expired or ends before %s=%d: start again at 0", chunkOffsetField, offset)
		}
		c.SetField(chunkSnapshotField, key.id)
		c.SetField(chunkTotalField, strconv.Itoa(total))
		return resp, nil
	}
}

// callChunked sends one of ChunkedRequests to another Broker and returns the whole response body.
func (n *node) callChunked(ctx context.Context, addr string, req *protocol.Command) (body []byte, err error) {
	for snapshot := ""; ; {
		next := request(req.Code)
		next.Fields = slices.Clone(req.Fields)
		next.SetField(chunkOffsetField, strconv.Itoa(len(body)))
		if snapshot != "" {
			next.SetField(chunkSnapshotField, snapshot)
		}
		// sign again, so that the signature covers the added fields
		if _, signed := req.Field(protocol.ExtSignature); signed {
			n.credentials.Sign(next)
		}
		resp, err := n.Cluster.Call(ctx, addr, next)
		if err != nil {
			return nil, err
		}
		field, isChunk := resp.Field(chunkTotalField)
		if !isChunk {
			return resp.Body, nil
		}
		body = append(body, resp.Body...)
		total, err := strconv.Atoi(field)
		if err != nil || len(resp.Body) == 0 || total < len(body) || total > maxChunkedTableBytes {
			return nil, fmt.Errorf("%s: %s sent %d bytes of a table with %s=%q, and the limit is %d",
				protocol.RequestName(req.Code), addr, len(body), chunkTotalField, field, maxChunkedTableBytes)
		}
		if len(body) == total {
			return body, nil
		}
		snapshot, _ = resp.Field(chunkSnapshotField)
	}
}

// ReplicatesTable reports whether a request for a metadata table has a field that only replicas send.
func ReplicatesTable(req *protocol.Command) bool {
	return slices.ContainsFunc(req.Fields, func(f protocol.Field) bool {
		return f.Key == chunkOffsetField || f.Key == changedSinceField || f.Key == protocol.ExtRemovedTopics
	})
}
