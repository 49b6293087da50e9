// SPDX-License-Identifier: Apache-2.0

// durability.go: reads the disks when a client gets a response. That finds an early response even if no crash follows it.

package cluster

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"

	"rocketd/internal/sim/check"
	"rocketd/internal/sim/history"
	"rocketd/internal/sim/workload"
	"rocketd/protocol/message"
)

const notDurable check.Kind = "not-durable"

// checkDurable verifies that an acknowledged or delivered message is on as many disks as the mode requires.
func (c *cluster) checkDurable(r workload.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.hosts, func(h *host) bool { return h.group != nil && h.addr() == r.Broker })
	if i < 0 || !slices.Contains(c.groups, c.hosts[i].group) {
		return
	}
	master, elected := c.hosts[i], c.plan.Mode.FailsOver()
	if r.Delivered && !elected {
		return
	}
	if current := master.group.master; elected && current != nil && !c.hasRecord(master, r, true) {
		master = current // a slave has relayed the request
	}
	required, copies := c.requiredCopies(r), 1
	for _, h := range master.group.replicas {
		if copies < required && h != master && c.hasRecord(h, r, elected) {
			copies++
		}
	}
	flushed := !elected && !c.history.SyncFlush || c.hasRecord(master, r, true)
	if flushed && copies >= required || slices.ContainsFunc(c.history.Snapshot().Faults, func(f history.Fault) bool {
		wiped := f.Effect == history.DiskLoss || f.Effect == history.PowerLoss && !elected
		return wiped && f.Broker == master.group.name && f.Start >= r.Requested || f.Effect == history.Idle && f.End >= r.Requested
	}) {
		return
	}
	c.violate(notDurable, "%s has responded with the message at offset %d (delivered: %v), which %d of %d required replicas have (fsynced on the master: %v)",
		master.name, r.PhyOffset, r.Delivered, copies, required, flushed)
}

func (c *cluster) requiredCopies(r workload.Record) int {
	switch {
	case r.Delivered: // the master may be alone in the SyncStateSet
		return 1
	case c.syncReplication(), c.plan.Mode.FailsOver() && cmp.Or(c.plan.Keys["minInSyncReplicas"], c.plan.Keys["inSyncReplicas"]) != "1":
		return 2
	}
	return 1
}

// hasRecord reports whether a host's commit log has r. With fsynced, r must survive a power loss.
func (c *cluster) hasRecord(h *host, r workload.Record, fsynced bool) bool {
	fileSize, _ := strconv.ParseInt(cmp.Or(c.plan.Keys["mappedFileSizeCommitLog"], commitLogFileSize), 10, 64)
	at := r.PhyOffset % fileSize
	name := path.Join(c.commitLogDir(h), fmt.Sprintf("%020d", r.PhyOffset-at))
	head := h.disk.files.Peek(name, at, 4, fsynced)
	var m message.Message
	return head != nil && message.DecodeRecord(h.disk.files.Peek(name, at, int64(message.RecordSize(head)), fsynced), &m) == nil && bytes.Contains(r.Body, m.Body)
}
