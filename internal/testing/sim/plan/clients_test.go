// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/sim/history"
	"rocketd/internal/testing/sim/workload"
)

func TestSeedsChooseEveryLibraryOnEveryPath(t *testing.T) {
	var producers, consumers []string
	for seed := range uint64(400) {
		for _, choice := range generate(t, seed, Options{}).Clients {
			producers, consumers = append(producers, choice.Producer), append(consumers, choice.Consumer)
		}
	}
	all, _ := workload.Candidates("plain", workload.Topology{Groups: 1})
	require.Subset(t, producers, all)
	require.Subset(t, consumers, all)
}

func TestAPinnedLibraryRunsTheRolesThatItSupports(t *testing.T) {
	p := generate(t, 1, Options{Workloads: []string{"lock"}, Clients: []string{"grpc-go@local-proxy"}})
	require.Equal(t, workload.Choice{Producer: "grpc-go@local-proxy"}, p.Clients["lock"])
	require.True(t, p.HasLocalProxies())
	require.False(t, p.HasProxy())

	p.Clients["lock"] = workload.Choice{Consumer: "grpc-go@proxy"}
	_, err := Parse(p.JSON())
	require.ErrorContains(t, err, "the consumer")
	_, err = Generate(1, Options{Clients: []string{"typo"}})
	require.ErrorContains(t, err, "typo")
}

func TestAPlanWithoutClientsHasOnlyTheProxiesThatItsWorkloadsName(t *testing.T) {
	for name, want := range map[string]history.Path{
		"pop": history.Direct, "grpc": history.ViaProxy, "proxy-remoting": history.ViaProxy, "grpc-local": history.LocalProxy,
	} {
		p := Plan{Workloads: []string{name}}
		require.Equal(t, want == history.ViaProxy, p.HasProxy(), name)
		require.Equal(t, want == history.LocalProxy, p.HasLocalProxies(), name)
	}
}
