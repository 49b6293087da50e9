// SPDX-License-Identifier: Apache-2.0

// generate.go: expands a seed. A plan uses only some workloads and kinds of faults, because one can hide another's bug.

package plan

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
)

// Options restrict what a seed may choose. Empty fields restrict nothing.
type Options struct {
	Modes     []history.Mode
	Groups    int
	Replicas  int      // for the modes that allow two or three
	Workloads []string // exactly these
	Clients   []string // libraries, with or without a path, for the workloads that they can run
	Kinds     []Kind
	Keys      map[string]string
	NoSkew    bool
	Isolated  bool
	Defaults  bool
	Archive   bool // adds a workload that needs the archive
	Damage    bool // adds damaged files
	Faults    int  // the largest number of faults
}

const (
	// maxExclusive limits the exclusive faults of a plan, which take much longer than the others.
	maxExclusive = 3
	// maxAttempts is how many clusters are drawn to find one that fits the options.
	maxAttempts = 200
)

// Generate returns the plan of a seed.
func Generate(seed uint64, o Options) (p Plan, err error) {
	damage := o.splitKinds()
	for _, k := range o.Kinds {
		if !slices.Contains(Kinds, k) {
			return p, fmt.Errorf("the fault %q is not one of %v", k, slices.Concat(Kinds, DamageKinds))
		}
	}
	for _, m := range o.Modes {
		if !slices.Contains(Modes, m) {
			return p, fmt.Errorf("mode %q is not one of %v", m, Modes)
		}
	}
	if err := o.validateClients(); err != nil {
		return p, err
	}
	r := Rand(seed, "cluster")
	for range maxAttempts {
		p = Plan{Seed: seed}
		p.chooseCluster(r, o)
		p.chooseDefaults(Rand(seed, "defaults"), o)
		p.chooseKeys(Rand(seed, "keys"))
		maps.Copy(p.Keys, o.Keys)
		p.chooseWorkloads(Rand(seed, "workloads"), o)
		if slices.Contains(p.Workloads, workload.Undecided) && o.Keys["transactionCheckInterval"] == "" {
			delete(p.Keys, "transactionCheckInterval") // it would replace the workload's, and no transaction would reach the slow queue
		}
		p.chooseArchive(Rand(seed, "archive"), o)
		p.chooseClients(Rand(seed, "clients"), o)
		p.chooseIsolation(Rand(seed, "isolation"), o)
		if err = p.validate(); err != nil {
			continue
		}
		if err = p.chooseFaults(Rand(seed, "faults"), o); err != nil {
			continue
		}
		if err = p.chooseDamage(Rand(seed, "damage"), o, damage); err == nil {
			break
		}
	}
	return p, err
}

func (p *Plan) chooseCluster(r *rand.Rand, o Options) {
	modes := o.Modes
	if len(modes) == 0 {
		modes = append([]history.Mode{history.Elected, history.Elected, history.Controller}, Modes...)
	}
	p.Mode, p.Groups, p.NameServers = Pick(r, modes...), cmp.Or(o.Groups, Pick(r, 1, 1, 1, 1, 1, 2)), Pick(r, 1, 1, 2)
	p.LatencyUs, p.FsyncUs, p.BufferBytes = Pick(r, 200, 2000, 20000), Pick(r, 500, 5000, 20000), Pick(r, 16<<10, 256<<10, 4<<20)
	if skew := Pick(r, 0, 0, 1500, 10000); !o.NoSkew {
		p.ClockSkewMs = skew
	}
	p.Replicas = cmp.Or(o.Replicas, Pick(r, 3, 3, 2))
	switch p.Mode {
	case history.Single:
		p.Replicas = 1
	case history.AsyncPair, history.SyncPair:
		p.Replicas = 2
	case history.ActingMaster:
		p.Replicas, p.Groups = 2, max(p.Groups, 2)
	case history.Controller:
		p.Controllers = Pick(r, 1, 3)
	case history.DLedger:
		p.Replicas = 3
	}
}

// chooseKeys prefers small files and short windows, so that rolls happen within seconds.
func (p *Plan) chooseKeys(r *rand.Rand) {
	if p.Keys = map[string]string{}; p.Defaults {
		return
	}
	set := func(key string, choices ...any) { p.Keys[key] = fmt.Sprint(Pick(r, choices...)) }
	set("flushDiskType", "ASYNC_FLUSH", "SYNC_FLUSH")
	set("mappedFileSizeCommitLog", 128<<10, 256<<10)
	set("mappedFileSizeConsumeQueue", 20*50, 20*300)
	set("flushConsumerOffsetInterval", 5000, 5000, 1000)
	set("flushDelayOffsetInterval", 10000, 10000, 2000)
	set("timerRollWindowSlot", 172800, 172800, 12)
	set("transactionCheckInterval", 30000, 5000)
	set("haTransferBatchSize", 32768, 32768, 1000)
	set("cleanFileForciblyEnable", false, false, true)
	switch p.Mode {
	case history.AsyncPair, history.SyncPair:
		set("slaveReadEnable", false, true)
	case history.ActingMaster:
		set("inSyncReplicas", 1, 2)
		set("enableRemoteEscape", true, true, false)
	case history.Elected:
		set("inSyncReplicas", 2, p.Replicas-1)
	case history.Controller:
		set("minInSyncReplicas", 2, p.Replicas-1)
	case history.DLedger:
		set("preferredLeaderId", "", "", "n0")
	}
	set("innerClientAuthenticationCredentials", "", "", `{"accessKey":"inner","secretKey":"secret-of-inner"}`)
	if !p.Mode.FailsOver() {
		set("strictConfirmOffset", false, false, true)
	}
	if p.Mode == history.Controller {
		set("allAckInSyncStateSet", false, false, true)
	}
}

func (p *Plan) chooseWorkloads(r *rand.Rand, o Options) {
	if p.Workloads = o.Workloads; len(p.Workloads) > 0 {
		return
	}
	light := workloadNames(p.Mode, func(w workload.Workload) bool {
		return p.supports(w) && !w.Heavy && !w.Archive &&
			!slices.Contains([]string{history.Canary, workload.Lagging, workload.KeyOrder, workload.GRPCBroadcast, workload.Redrive, "namespaces"}, w.Name)
	})
	heavy := workloadNames(p.Mode, func(w workload.Workload) bool { return p.supports(w) && w.Heavy })
	p.Workloads = subset(r, light, Pick(r, 1, 2, 3, 5, 8, 12))
	if len(p.Workloads) == 1 {
		return // the traffic of a second workload would hide the bugs of an almost idle Broker
	}
	// These keep the most state beside the commit log, so they run more often than the others.
	if name := Pick(r, "recall", "recall", "delay", "transaction", "pop"); slices.Contains(light, name) && !slices.Contains(p.Workloads, name) {
		p.Workloads[0] = name
	}
	if name := Pick(r, "pop", "pop-latest", "pop-ordered", "reset", "scheduled"); slices.Contains(light, name) && !slices.Contains(p.Workloads, name) {
		p.Workloads = append(p.Workloads, name)
	}
	if r.IntN(16) == 0 {
		p.Workloads = append(p.Workloads, subset(r, heavy, 1)...)
	}
	if slices.Contains(p.Workloads, "admin") { // as one more choice, it would give every fixed seed another plan
		p.Workloads = append(p.Workloads, "namespaces")
	}
	if p.Seed >= FirstDamageSeed && r.IntN(6) < p.Groups*p.Groups { // the fixed seeds keep their plans
		p.Workloads = append(p.Workloads, workload.KeyOrder)
	}
	if p.Seed >= FirstDamageSeed && r.IntN(6) == 0 {
		p.Workloads = append(p.Workloads, workload.GRPCBroadcast)
	}
	if p.Seed >= FirstDamageSeed && r.IntN(6) == 0 {
		p.Workloads = append(p.Workloads, workload.Redrive)
	}
	slices.Sort(p.Workloads)
}

func subset[T any](r *rand.Rand, all []T, n int) []T {
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(n, len(all))]
}

func (p *Plan) chooseFaults(r *rand.Rand, o Options) error {
	kinds := slices.DeleteFunc(slices.Clone(Kinds), func(k Kind) bool {
		return !k.appliesTo(*p) || len(o.Kinds) > 0 && !slices.Contains(o.Kinds, k)
	})
	if len(kinds) == 0 {
		return fmt.Errorf("none of the faults %v is possible in mode %s", o.Kinds, p.Mode)
	}
	if p.Isolated {
		p.chooseIsolatedFaults(r, kinds, o)
		return nil
	}
	if len(o.Kinds) == 0 { // every plan restarts servers, because most bugs show only in recovery
		kinds = append(subset(r, kinds, 1+r.IntN(7)), Pick(r, Kill, Stop, PowerLoss, CrashAtWrite))
		compound := []Kind{StallCrash, SaveCrash, LagCrash, CrashAll, Promote, MinorityDown, FailoverLoop, RejoinCut}
		kinds = append(kinds, subset(r, slices.DeleteFunc(compound, func(k Kind) bool { return !k.appliesTo(*p) }), 2)...)
		kinds = append(kinds, subset(r, p.relevantKinds(), (len(kinds)+1)/2)...)
		if p.HasBucket() {
			kinds = append(kinds, BucketOutage, BucketOutage, BucketOutage, UploadCrash, SecondCluster, RestoreDrill)
		}
	}
	var last []Fault
	maxGapMs := Pick(r, 6000, 10000, 20000)
	for exclusive := 0; len(kinds) > 0 && len(p.Faults)+len(last) < o.Faults; {
		f := p.newFault(r, Pick(r, kinds...), maxGapMs)
		if f.Kind == LoseHost {
			last = append(last, f)
		} else {
			p.Faults = append(p.Faults, f)
		}
		if f.Kind.Exclusive() {
			exclusive++
		}
		kinds = slices.DeleteFunc(kinds, func(k Kind) bool {
			// After a second jump, retention would suspect the clock and wait for a day.
			secondIdle := (k == Idle || k == IdleRebuild) && (f.Kind == Idle || f.Kind == IdleRebuild)
			return secondIdle || (k == f.Kind && k.oncePerPlan()) || (k.Exclusive() && exclusive == maxExclusive)
		})
	}
	p.placeIdle(r)
	p.Faults = append(p.Faults, last...)
	return nil
}

func (p *Plan) newFault(r *rand.Rand, kind Kind, maxGapMs int) Fault {
	f := Fault{
		Kind: kind, AfterMs: r.IntN(Pick(r, 2000, maxGapMs/2, maxGapMs)), ForMs: 1 + r.IntN(Pick(r, 500, 4000, 15000)),
		Group: r.IntN(p.Groups), Seed: r.Uint64N(1e6),
	}
	if r.IntN(16) == 0 {
		f.AfterMs += 25000 // the checker excuses duplicates near a fault, so some faults must be far from the others
	}
	roles := []Target{Master, Master, Master, Master, Master, NameServer}
	if p.Replicas > 1 {
		roles = append(roles, Slave, Slave, Slave)
	}
	if p.Controllers > 0 {
		roles = append(roles, Controller, Controller)
	}
	if p.HasProxy() {
		roles = append(roles, Proxy)
	}
	if p.HasRoutes() && !kind.Exclusive() {
		roles = append(roles, Remote, Remote, Remote, Remote, Remote)
	}
	f.Target = Pick(r, roles...)
	if (p.Mode == history.Controller || p.Mode == history.ActingMaster) && r.IntN(4) == 0 {
		f.ForMs += 10000 // these modes detect a silent master only after 10 s
	}
	if n := len(p.Faults); n > 0 && !kind.Exclusive() && r.IntN(5) == 0 {
		f.On, f.AfterMs, f.Group, f.Target = Pick(r, triggers(p.Mode)...), 0, p.Faults[n-1].Group, Pick(r, Source, Source, f.Target)
	}
	return f
}
