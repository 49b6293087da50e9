// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
)

func generate(t *testing.T, seed uint64, o Options) Plan {
	t.Helper()
	o.Faults = 20
	p, err := Generate(seed, o)
	require.NoError(t, err)
	return p
}

func TestSeedsRepeatAndCoverEverything(t *testing.T) {
	modes, kinds, workloads := map[history.Mode]bool{}, map[Kind]bool{}, map[string]bool{}
	for seed := range uint64(500) { // the rarest fault is in one plan of 70
		p, err := Parse(generate(t, seed, Options{}).JSON())
		require.NoError(t, err)
		require.Equal(t, generate(t, seed, Options{}), p)
		modes[p.Mode] = true
		for _, f := range p.Faults {
			kinds[f.Kind] = true
		}
		for _, name := range p.Workloads {
			workloads[name] = true
		}
	}
	for seed := range uint64(20) { // the fixed seeds lack the later workloads
		for _, name := range generate(t, FirstDamageSeed+seed, Options{}).Workloads {
			workloads[name] = true
		}
	}
	require.Len(t, modes, len(Modes))
	require.Len(t, kinds, len(Kinds))
	require.Subset(t, workloads, workloadNames(history.Elected, func(w workload.Workload) bool { return w.Name != workload.Lagging }))
}

func TestDamageIsAddedToThePlanOfASeed(t *testing.T) {
	kinds := map[Kind]bool{}
	for seed := range uint64(100) {
		p, err := Parse(generate(t, seed, Options{Damage: true}).JSON())
		require.NoError(t, err)
		require.Contains(t, p.Workloads, workload.Lagging)
		for i, f := range slices.Backward(p.Faults) {
			if slices.Contains(DamageKinds, f.Kind) {
				kinds[f.Kind], p = true, p.withoutFaults(i, i+1)
			}
		}
		require.Equal(t, generate(t, seed, Options{}).Faults, p.Faults)
	}
	require.Len(t, kinds, len(DamageKinds))
}

func TestAQuarterOfTheFreshSeedsChooseDamage(t *testing.T) {
	const seeds = 200
	damaged := 0
	for seed := range uint64(seeds) {
		if slices.Contains(generate(t, FirstDamageSeed+seed, Options{}).Workloads, workload.Lagging) {
			damaged++
		}
	}
	require.InDelta(t, seeds/4, damaged, seeds/10)
}

func TestAtLeastATenthOfThePlansHaveASingleWorkload(t *testing.T) {
	const seeds = 500
	single := 0
	for seed := range uint64(seeds) {
		if len(generate(t, seed, Options{}).Workloads) == 1 {
			single++
		}
	}
	require.GreaterOrEqual(t, single, seeds/10)
}

func TestFaultsAreWeightedByWorkload(t *testing.T) {
	damagedWheels := func(name string) (n int) {
		for seed := range uint64(40) {
			for _, f := range generate(t, seed, Options{Workloads: []string{name}}).Faults {
				if f.Kind == DamageWheel {
					n++
				}
			}
		}
		return n
	}
	require.Greater(t, damagedWheels("scheduled"), 2*damagedWheels("plain"))
	all := workloadNames(history.Elected, func(workload.Workload) bool { return true })
	require.Subset(t, all, workload.Drainable)
	for _, c := range concerns {
		require.Subset(t, all, c.workloads)
	}
}

func TestSomePlansHaveIsolatedFaultsAndACanary(t *testing.T) {
	isolated := 0
	for seed := range uint64(50) {
		p := generate(t, seed, Options{})
		require.Equal(t, p.Isolated, slices.Contains(p.Workloads, history.Canary))
		if p.Isolated {
			isolated++
		}
	}
	require.InDelta(t, 17, isolated, 10)
}

func TestAQuarterOfThePlansHaveTheDefaultsInEveryModeThatNeedsNoKey(t *testing.T) {
	const seeds = 400
	var modes []history.Mode
	for seed := range uint64(seeds) {
		if p := generate(t, seed, Options{}); p.Defaults {
			modes = append(modes, p.Mode)
			require.Empty(t, p.Keys)
			for name, choice := range p.Clients {
				require.NotContains(t, choice.Producer+choice.Consumer, "generic", name)
			}
		}
	}
	require.InDelta(t, seeds/4, len(modes), seeds/16)
	require.Subset(t, modes, modesWithDefaults)
}

func TestTheDefaultsRejectWhatNeedsAKey(t *testing.T) {
	for want, o := range map[string]Options{
		"cannot set keys":  {Keys: map[string]string{"flushDiskType": "SYNC_FLUSH"}},
		"workload recall":  {Workloads: []string{"recall"}},
		"one of the modes": {Modes: []history.Mode{history.AsyncPair}},
	} {
		o.Defaults = true
		_, err := Generate(1, o)
		require.ErrorContains(t, err, want)
	}
}

func TestOptionsSelectAFittingCluster(t *testing.T) {
	for seed := range uint64(20) {
		p := generate(t, seed, Options{Kinds: []Kind{Elect}, Keys: map[string]string{"flushDiskType": "SYNC_FLUSH"}})
		require.True(t, p.Mode.FailsOver())
		require.Equal(t, "SYNC_FLUSH", p.Keys["flushDiskType"])
	}
	for _, o := range []Options{
		{Kinds: []Kind{Elect}, Modes: []history.Mode{history.Single}},
		{Kinds: []Kind{Kill, "typo"}}, {Modes: []history.Mode{history.Single, "typo"}}, {Workloads: []string{"typo"}}, {Modes: Modes[:1], Groups: -1, Faults: 1},
	} {
		_, err := Generate(1, o)
		require.Error(t, err, "%+v", o)
	}
}

func TestShrinkKeepsOnlyWhatTheFailureNeeds(t *testing.T) {
	p := generate(t, 1, Options{Kinds: []Kind{Kill}, Workloads: []string{"plain", "pop", "recall"}})
	p.Faults[4].Kind, p.Faults[11].Kind = Pause, Stop
	fails := func(p Plan) bool {
		has := func(k Kind) bool { return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == k }) }
		return has(Pause) && has(Stop) && slices.Contains(p.Workloads, "pop")
	}
	shrunk := Shrink(p, 30, fails)
	require.True(t, fails(shrunk))
	require.Len(t, shrunk.Faults, 2)
	require.Len(t, shrunk.Workloads, 1)
}

func TestRegressionPlansAreValid(t *testing.T) {
	files, _ := filepath.Glob("../testdata/*.json")
	require.NotEmpty(t, files)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		p, err := Parse(text)
		require.NoError(t, err, file)
		require.NotEmpty(t, p.Comment, file)
		require.True(t, p.Defaults || p.Keys["flushDiskType"] != "", "%s must name the flush mode that it was recorded with", file)
	}
}
