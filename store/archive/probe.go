// SPDX-License-Identifier: Apache-2.0

// probe.go: tests that the archive can put, get, list and delete an object. Uploads succeed in a bucket that cannot be read or
// listed, so retention relies on the objects only while the probe passes.

package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/vfs"
)

const (
	// probePrefix sorts after the names of all other objects, so its listing is short.
	probePrefix = "probe"
	probeText   = "rocketd tests its access to the archive with this object, and then deletes it.\n"
	// probeInterval is long, because each probe leaves a version in a bucket with versioning. A failed read or round repeats it.
	probeInterval = time.Hour
	// probeListingLag is how long listings may lack the probe before that counts as a failure.
	probeListingLag = 30 * time.Second
)

var errNotListed = errors.New("the listing lacks the object that was just stored; check objectStorePathStyle and objectStoreEndpoint")

// These failures leave open whether the objects can be read.
var (
	errProbePut    = errors.New("failed to put the probe")
	errProbeDelete = errors.New("failed to delete the probe")
)

type probeState struct {
	passed   atomic.Bool
	readOnly atomic.Bool // this slave can only list and read the bucket
	failures

	// Only Run uses these.
	at, unlistedSince time.Time
}

// probePasses reports whether retention may rely on the objects. The master tests what a read-only slave cannot.
func (a *Archive) probePasses() bool {
	if !a.probe.passed.Load() {
		return false
	}
	master := a.replica.master.Load()
	return !a.probe.readOnly.Load() || a.replica.legacyMaster.Load() || (master != nil && master.ProbePassed)
}

func (a *Archive) probeIsDue(now time.Time) bool {
	if _, err := a.probe.failure(); err != nil || !a.probe.passed.Load() {
		return a.probe.mayRetry(now)
	}
	_, failure := a.health.failure()
	read := a.health.lastReadError.Load()
	if failure != nil || (read != nil && read.at.After(a.probe.at) && !isObjectFault(read.err)) {
		return now.Sub(a.probe.at) >= maxBackoff
	}
	return now.Sub(a.probe.at).Abs() >= probeInterval
}

// checkAccess runs the probe if it is due. Its failure does not stop uploads.
func (a *Archive) checkAccess(ctx context.Context) {
	p, now := &a.probe, a.deps.Clock.Now()
	if !a.InUse() || !a.probeIsDue(now) {
		return
	}
	limited, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	err := a.runProbe(limited)
	readOnly := a.shared() && !a.deps.IsMaster() && (errors.Is(err, errProbeDelete) || (errors.Is(err, errProbePut) && a.canReadNewest(limited)))
	if !errors.Is(err, errNotListed) {
		p.unlistedSince = time.Time{}
	} else if p.unlistedSince.IsZero() {
		p.unlistedSince = now
	}
	if ctx.Err() != nil || (errors.Is(err, errNotListed) && now.Sub(p.unlistedSince) < probeListingLag) {
		return
	}
	if vfs.Full(err) && a.OnLogPartition() { // only the deletion of archived commit log files can make room for the probe
		err = nil
	}
	if readOnly {
		a.deps.Log.Warn().Err(err).Str("archive", a.cfg.Location).Msg("this slave can read the archive, but needs to write and delete objects if it becomes master")
		err = nil
	}
	p.at = now
	p.readOnly.Store(readOnly)
	p.passed.Store(err == nil)
	switch changed := p.record(now, err); {
	case changed && err != nil:
		a.deps.Log.Error().Err(err).Str("archive", a.cfg.Location).
			Msg("the archive has failed its probe; commit log files with archived messages are kept until it passes")
	case changed:
		a.deps.Log.Info().Str("archive", a.cfg.Location).Msg("the archive has passed its probe")
	}
}

func (a *Archive) runProbe(ctx context.Context) error {
	probe := Info{Name: probePrefix + "-" + a.cfg.ReplicaTag, Size: int64(len(probeText))}
	if err := a.objects.Put(ctx, probe.Name, strings.NewReader(probeText), probe.Size); err != nil {
		return fmt.Errorf("%w: %w", errProbePut, err)
	}
	content := make([]byte, probe.Size)
	if err := a.objects.ReadAt(ctx, probe.Name, content, 0); err != nil {
		return fmt.Errorf("failed to get the probe: %w", err)
	} else if string(content) != probeText {
		return errors.New("failed to get the probe: the response has other contents")
	}
	listed, err := a.objects.List(ctx, probePrefix)
	if err == nil && !slices.Contains(listed, probe) {
		err = errNotListed
	}
	if err != nil {
		return fmt.Errorf("failed to list the probe: %w", err)
	}
	if err := a.objects.Remove(ctx, probe.Name); err != nil {
		return fmt.Errorf("%w: %w", errProbeDelete, err)
	}
	return nil
}

// canReadNewest tests a stored object instead of the probe, which read-only credentials cannot put.
func (a *Archive) canReadNewest(ctx context.Context) bool {
	for _, o := range slices.Backward(a.catalog.all(0)) {
		a.catalog.mu.RLock()
		healthy, info := o.healthy(), Info{Name: o.name.String(), Size: o.size}
		a.catalog.mu.RUnlock()
		if healthy {
			listed, err := a.objects.List(ctx, fmt.Sprintf("%020d", o.name.lastPhy))
			return err == nil && slices.Contains(listed, info) && a.objects.ReadAt(ctx, info.Name, make([]byte, 1), 0) == nil
		}
	}
	return false
}
