// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/metrics"
	"rocketd/internal/testing/testkit"
)

func TestAScrapeIsAbandonedWhenItsCallerDisconnects(t *testing.T) {
	s, abandoned, release := New(zerolog.Nop()), make(chan bool, 1), make(chan struct{})
	s.Metrics().MustRegister(metrics.Value("x", "", func() int {
		abandoned <- s.registry.Abandoned()
		<-release
		return 0
	}))
	ctx, disconnect := context.WithCancel(t.Context())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, serve(t, s)+"/metrics", nil)
	require.NoError(t, err)
	failed := make(chan error)
	go func() {
		_, err := http.DefaultClient.Do(request) //nolint:bodyclose // it is canceled
		failed <- err
	}()
	require.False(t, <-abandoned)
	disconnect()
	require.ErrorIs(t, <-failed, context.Canceled)
	testkit.Eventually(t, s.registry.Abandoned, "the server notices the disconnect")
	close(release)

	_, err = s.Gatherer().Gather()
	require.NoError(t, err)
	require.False(t, <-abandoned, "an exporter waits for its result")
}
