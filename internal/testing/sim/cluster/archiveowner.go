// SPDX-License-Identifier: Apache-2.0

// archiveowner.go: Brokers that use a replica group's bucket without owning it, and the operator's takeover.

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/history"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/archive"
	"rocketd/store/layout"
	"rocketd/store/restore"
)

const (
	archiveOwner   check.Kind = "archive-owner"
	archiveRestore check.Kind = "archive-restore"

	// outsiderTime covers two rounds of the archive.
	outsiderTime      = 25 * time.Second
	outsiderBodyBytes = 16 << 10
	outsiderBoot      = "7f020000-0000-0000-0000-000000000000"
)

// archiveEvents are too rare for the list of paths that CI requires.
var archiveEvents = []struct{ path, text string }{
	{"archive-abandoned", "is no longer served"},
	{"archive-copy", "copied an archive object"},
	{"archive-expiry", "removed archive objects"},
	{"archive-takeover", "has taken over the archive"},
}

// onArchiveLog lets only a promoted slave lose the archive, which the operator then takes over.
func (c *cluster) onArchiveLog(p *process, line []byte) {
	for _, e := range archiveEvents {
		if bytes.Contains(line, []byte(e.text)) {
			c.result.Paths[e.path]++
		}
	}
	switch h := p.host; {
	case h.group == nil || h != h.group.master || !bytes.Contains(line, []byte("does not own its archive")):
	case h.group.lacksObjects:
	case c.plan.Mode.FailsOver() || c.plan.Mode == history.Single || !c.plan.HasBucket():
		c.violate(archiveOwner, "the master %s has lost its archive: %s", h.name, line)
	default:
		c.script(func() {
			c.await(maxDuration, func() bool {
				contents, err := archive.ReadContents(context.Background(), c.copyOfBucket(h.group))
				if err == nil && p.alive() {
					c.unlocked(func() { err = contents.RequestTakeover(p.fs, storeDir, archive.TakeoverOptions{}) })
				}
				return err == nil || !p.alive()
			})
		})
	}
}

// promoteWithoutObjects promotes a rebuilt slave that has the commit log, but has failed to copy the archive's directory.
// Consumers must wait for their archived messages until the former master is back.
func (f *fault) promoteWithoutObjects(h *host) {
	g, old := h.group, h.group.master
	end := h.record(history.DiskFault, "the archive's directory is not accessible")
	heal := h.addDiskFault(func(op vfs.Op) error {
		if strings.HasPrefix(op.Name+"/", path.Join(storeDir, archive.DefaultDir)+"/") {
			return syscall.EACCES
		}
		return nil
	})
	f.swapDisk(h, newDisk(), "an empty disk")
	var err error
	if !f.await(rejoinTimeout, func() bool { err = f.checkInSync(g); return err == nil }) {
		f.violate(notRejoined, "a slave without objects: %v", err)
	}
	old.stop()
	heal()
	end()

	g.lacksObjects, end = true, old.record(history.DiskFault, "its successor lacks the archive's objects")
	f.result.Paths["archive-promotion-without-objects"]++
	f.swapRoles(h)
	if f.sleep(f.delay(15000, 60000)); f.oneIn(2) {
		h.crash(f.anyCrash(), "")
		h.downFor(f.duration)
	}
	f.makeMaster(old)
	g.lacksObjects = false
	end()
}

// copyOfBucket returns a group's objects as they are now, without the bucket's faults.
func (c *cluster) copyOfBucket(g *group) archive.Objects {
	objects := archive.NewDirectory(vfs.NewMem(), "/bucket")
	for _, key := range slices.Sorted(maps.Keys(c.bucket.objects)) {
		if data := c.bucket.objects[key]; path.Dir(key) == path.Join(clusterName, g.name) {
			_ = objects.Put(context.Background(), path.Base(key), bytes.NewReader(data), int64(len(data))) // it is in memory
		}
	}
	return objects
}

// outsider is a single Broker with a group's names. It works on a copy of the bucket, because any change is a violation.
type outsider struct {
	archive.Objects
	fault    *fault
	contents *archive.Contents
	cfg      broker.Config
	files    *vfs.Mem
	snapshot bool // nothing marks the store as a copy, so it may add a claim file and objects
}

func (o *outsider) Put(ctx context.Context, name string, from io.ReaderAt, size int64) error {
	if !o.snapshot || (!strings.HasPrefix(name, "claim-") && !archive.IsObjectName(name)) {
		o.checkChange(name)
	}
	return o.Objects.Put(ctx, name, from, size)
}

func (o *outsider) Remove(ctx context.Context, name string) error {
	o.checkChange(name)
	return o.Objects.Remove(ctx, name)
}

func (o *outsider) checkChange(name string) {
	if !strings.HasPrefix(name, "probe") {
		o.fault.script(func() { o.fault.violate(archiveOwner, "a Broker that does not own the archive has changed %s", name) })
	}
}

// newOutsider returns nil if the bucket has no owner yet.
func (f *fault) newOutsider() *outsider {
	o := &outsider{Objects: f.copyOfBucket(f.group), fault: f, files: vfs.NewMem()}
	f.bucket.outsiders++
	alone, h := &cluster{plan: f.plan}, &host{ip: netip.AddrFrom4([4]byte{127, 2, 0, f.bucket.outsiders})}
	alone.plan.Mode, h.group = history.Single, &group{name: f.group.name, master: h}
	var err error
	if o.cfg, err = alone.brokerConfig(h); err == nil {
		o.contents, err = archive.ReadContents(context.Background(), o)
	}
	if err != nil {
		f.violate(archiveRestore, "%v", err)
	}
	if f.skipped = err != nil || o.contents.TimeMs == 0; f.skipped {
		return nil
	}
	o.cfg.InSyncReplicas, o.cfg.MinInSyncReplicas, o.cfg.ArchiveReservedTime = 1, 1, 1000
	return o
}

// run fills two commit log files, waits for the archive, and then calls inspect.
func (o *outsider) run(inspect func(*store.Store) error) {
	endpoint := o.fault.net.Endpoint(netip.MustParseAddr(o.cfg.BrokerIP1))
	var err error
	o.fault.unlocked(func() {
		var b *broker.Broker
		b, err = broker.New(o.cfg, broker.Deps{
			FS: o.files, Clock: clock, Log: zerolog.Nop(), Listen: endpoint.Listen,
			Dial: func(context.Context, string, string) (net.Conn, error) {
				return nil, errors.New("the network is isolated")
			},
			Host:       broker.Host{IP: o.cfg.BrokerIP1, PID: 1, MemoryBytes: 8 << 30, BootID: outsiderBoot},
			OpenBucket: func(archive.Bucket) (archive.Objects, error) { return o, nil },
		})
		if err != nil {
			return
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- b.Run(ctx) }()
		select {
		case err = <-ended:
			return
		case <-b.Ready():
		}
		addr := netip.AddrPortFrom(clientIP, 1)
		for sent := int64(0); err == nil && sent < 2*o.cfg.CommitLogFileSize; sent += outsiderBodyBytes {
			_, err = b.Store().Put(&message.Message{Topic: "outsider", Body: make([]byte, outsiderBodyBytes), BornHost: addr, StoreHost: addr})
		}
		time.Sleep(outsiderTime)
		err = errors.Join(err, inspect(b.Store()))
		cancel()
		err = errors.Join(err, <-ended)
	})
	if err != nil {
		o.fault.violate(archiveRestore, "a Broker beside the cluster: %v", err)
	}
}

func (f *fault) secondCluster() {
	if o := f.newOutsider(); o != nil {
		o.run(func(*store.Store) error {
			if archive.MayHaveObjects(o.files, storeDir) {
				return errors.New("it has adopted objects of the cluster")
			}
			return nil
		})
	}
}

func (f *fault) restoreDrill() {
	o := f.newOutsider()
	switch {
	case o == nil:
	case f.plan.Mode == history.DLedger || f.oneIn(2):
		o.restoreArchive()
	default:
		o.files = f.group.master.disk.files.Clone()
		err := archive.MarkAsCopy(o.files, storeDir)
		if o.snapshot = err == nil && f.plan.Mode == history.Single && f.oneIn(2); o.snapshot {
			o.files = f.group.master.disk.files.Clone()
			f.result.Paths["archive-snapshot"]++
		}
		for _, name := range []string{"election", "brokerIdentity", "epochFileCheckpoint", "epochFileCheckpoint.bak"} {
			err = errors.Join(err, vfs.RemoveAll(o.files, path.Join(storeDir, name)))
		}
		if f.skipped = err != nil; !f.skipped { // the copy of a full disk is full
			o.run(func(*store.Store) error { return nil })
		}
	}
}

// requireRestoreMark fails a step of a restore if a kill at that step would leave a store that starts.
func (o *outsider) requireRestoreMark(op vfs.Op) error {
	if (op.Kind == "write" || op.Kind == "rename") && layout.CheckRestore(o.files, storeDir) == nil {
		return errors.New("the incomplete store has no marker")
	}
	return nil
}

// checkQueueEndsWithoutCatalog starts a copy of a restored store that has lost its catalog, first with a mistyped archiveUrl,
// and then without its consume queues. No queue may reuse the offset of an archived message.
func (o *outsider) checkQueueEndsWithoutCatalog(report restore.Report) error {
	damaged := *o
	damaged.files = o.files.Clone()
	for _, name := range []string{"archive.catalog", "archive.local"} {
		if err := vfs.RemoveAll(damaged.files, path.Join(storeDir, name)); err != nil {
			return err
		}
	}
	mistyped := damaged
	mistyped.cfg.ArchiveURL = "/mistyped"
	mistyped.run(func(*store.Store) error { return nil })
	if err := vfs.RemoveAll(damaged.files, path.Join(storeDir, "consumequeue")); err != nil {
		return err
	}
	o.fault.result.Paths["archive-lost-catalog"]++
	damaged.run(func(s *store.Store) error {
		return o.eachRecord(report, func(topic string, record []byte) error {
			if _, end, _ := s.QueueRange(topic, message.RecordQueueID(record)); end <= message.RecordQueueOffset(record) {
				return fmt.Errorf("a queue of %s ends at %d, before its archived messages", topic, end)
			}
			return nil
		})
	})
	return nil
}

// checkReadsWithDamagedCatalog starts a copy of a restored store whose catalog has lost its last entry. A read of an archived
// message may be unavailable, but must not report that the message does not exist.
func (o *outsider) checkReadsWithDamagedCatalog(report restore.Report) error {
	damaged, name := *o, path.Join(storeDir, "archive.catalog")
	damaged.files = o.files.Clone()
	catalog, err := vfs.ReadFile(damaged.files, name)
	if err != nil || len(catalog) == 0 {
		return err
	}
	if err := vfs.WriteFile(damaged.files, name, catalog[:len(catalog)-1]); err != nil {
		return err
	}
	o.fault.result.Paths["archive-damaged-catalog"]++
	damaged.run(func(s *store.Store) error {
		return o.eachRecord(report, func(topic string, record []byte) error {
			if _, err := s.VerifiedRecord(message.RecordPhyOffset(record)); errors.Is(err, store.ErrNotFound) && strings.HasPrefix(topic, "archive") {
				return fmt.Errorf("a damaged catalog hides offset %d of %s", message.RecordQueueOffset(record), topic)
			}
			return nil
		})
	})
	return nil
}

// eachRecord visits the archived records of the restored topics.
func (o *outsider) eachRecord(report restore.Report, visit func(topic string, record []byte) error) error {
	for _, t := range report.Topics {
		all := archive.Selection{Topic: t.Name, ToMs: math.MaxInt64}
		_, err := o.contents.Export(context.Background(), all, func(int, int) {}, func(record []byte) error { return visit(t.Name, record) })
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreArchive requires that only expired objects are missing, and that the Broker serves each message of an export.
func (o *outsider) restoreArchive() {
	ctx, noProgress := context.Background(), func(int, int) {}
	for _, name := range o.contents.Missing() {
		if !hasExpired(name, time.Now().Add(ms(o.fault.plan.ClockSkewMs))) {
			o.fault.violate(archiveRestore, "the manifest lists %s, which does not exist", name)
		}
	}
	var report restore.Report
	var err error
	o.fault.unlocked(func() {
		deps := store.Deps{FS: o.files, Clock: clock, Log: zerolog.Nop(), Host: store.Host{PID: 1, MemoryBytes: 8 << 30, BootID: outsiderBoot}}
		o.files.SetFault(o.requireRestoreMark)
		defer o.files.SetFault(nil)
		report, err = restore.FromArchive(ctx, o.contents, restore.Options{Config: o.cfg.Config, Deps: deps, DropMissing: true, Progress: noProgress})
	})
	if err == nil && o.fault.plan.Seed%2 == 1 {
		err = errors.Join(o.checkQueueEndsWithoutCatalog(report), o.checkReadsWithDamagedCatalog(report))
	}
	if err == nil && o.fault.plan.Seed%2 == 0 { // the start must then take the ends of the queues from the catalog
		err = vfs.RemoveAll(o.files, path.Join(storeDir, "consumequeue"))
	}
	if err != nil {
		o.fault.violate(archiveRestore, "%v", err)
		return
	}
	o.fault.result.Paths[string(archiveRestore)]++
	o.run(func(s *store.Store) (failed error) {
		for _, t := range report.Topics {
			if !strings.HasPrefix(t.Name, "archive") {
				continue
			}
			_, err := o.contents.Export(ctx, archive.Selection{Topic: t.Name, ToMs: math.MaxInt64}, noProgress, func(record []byte) error {
				t.Messages--
				if served, err := s.VerifiedRecord(message.RecordPhyOffset(record)); !bytes.Equal(served, record) {
					return errors.Join(fmt.Errorf("offset %d of %s differs", message.RecordQueueOffset(record), t.Name), err)
				}
				return nil
			})
			if err == nil && t.Messages != 0 {
				err = fmt.Errorf("the export of %s lacks %d restored messages", t.Name, t.Messages)
			}
			failed = errors.Join(failed, err)
		}
		return failed
	})
}
