// SPDX-License-Identifier: Apache-2.0

// archive.go: adds an archive to some plans. Such a plan has days of idleness near its middle, in which retention deletes the
// commit log.

package plan

import (
	"math/rand/v2"
	"slices"

	"rocketd/internal/testing/sim/workload"
)

const (
	archiveURLKey     = "archiveUrl"
	uploadIntervalKey = "archiveUploadIntervalSeconds"
	bucketURL         = "s3://bucket"
)

// HasArchive reports whether a workload needs the archive.
func (p Plan) HasArchive() bool {
	return slices.ContainsFunc(p.SelectedWorkloads(), func(w workload.Workload) bool { return w.Archive })
}

// HasBucket reports whether the archive is in S3.
func (p Plan) HasBucket() bool { return p.Keys[archiveURLKey] == bucketURL }

func (p *Plan) chooseArchive(r *rand.Rand, o Options) {
	drawn := !p.Defaults && len(o.Workloads) == 0 && len(o.Kinds) == 0 && r.IntN(6) == 0
	if drawn || (o.Archive && !p.HasArchive()) {
		p.Workloads = append(slices.Clone(p.Workloads), Pick(r, "archive", "archive", "archive-unconsumed"))
		slices.Sort(p.Workloads)
	}
	if _, set := p.Keys[archiveURLKey]; set || !p.HasArchive() {
		return
	}
	if r.IntN(3) > 0 {
		p.Keys[archiveURLKey] = bucketURL
	}
	if r.IntN(3) == 0 {
		p.Keys["archiveReservedTime"] = workload.ArchiveHours // of the other workloads' topics
	}
	if _, set := p.Keys[uploadIntervalKey]; !set && r.IntN(3) == 0 {
		p.Keys[uploadIntervalKey] = "20"
	}
	p.SlaveLacksArchiveTimes = p.Replicas > 1 && !p.HasBucket() && r.IntN(2) == 0
}

// placeIdle gives a plan with an archive its one period of idleness.
func (p *Plan) placeIdle(r *rand.Rand) {
	if !p.HasArchive() {
		return
	}
	kind := Idle
	if IdleRebuild.appliesTo(*p) && r.IntN(3) == 0 {
		kind = IdleRebuild
	}
	p.Faults = slices.DeleteFunc(p.Faults, func(f Fault) bool { return f.Kind == Idle || f.Kind == IdleRebuild })
	p.Faults = slices.Insert(p.Faults, len(p.Faults)/2, p.newFault(r, kind, 10000))
}
