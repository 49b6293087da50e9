// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

// newSlave returns a slave whose commit log begins after the only object of its archive.
func newSlave(t *testing.T, catalog []byte) *Archive {
	a := New(Config{Root: "/store", Dir: "/bucket", Explicit: true, CacheBytes: MinCacheBytes}, Deps{
		Clock: clockwork.NewFakeClock(), Log: zerolog.Nop(), Policy: func(string) Policy { return Policy{} },
		IsMaster: func() bool { return false }, Tombstones: func() map[string]int64 { return nil },
	})
	t.Cleanup(a.cache.close)
	a.Open(laterLog{}, goldenDisk(t, catalog))
	return a
}

// slaveBesideManifest adds a manifest that names the store "a".
func slaveBesideManifest(t *testing.T) *Archive {
	a := newSlave(t, nil)
	contents, err := ReadContents(t.Context(), a.objects)
	require.NoError(t, err)
	require.Len(t, contents.history, 1)
	m := &manifest{
		name: metaName{epoch: "000000-0000000001-0000000000000001"}, objects: contents.history, Version: manifestVersion, Store: "a",
	}
	require.NoError(t, a.putManifest(t.Context(), m, nil, nil))
	return a
}

func TestSlaveOfAMasterWithoutManifestsAdoptsNoOtherStoresObjects(t *testing.T) {
	for store, owns := range map[string]bool{"a": true, "b": false, "": false} {
		a := slaveBesideManifest(t)
		a.identity.set(func(id *identity) { id.Store = store })
		require.NoError(t, a.Follow(t.Context(), nil))
		for range 2 {
			require.NoError(t, a.list(t.Context()))
			require.Equal(t, owns, a.writes(), store)
			require.Equal(t, !owns, a.catalog.isEmpty(), store)
		}
	}
}

func TestSlaveOf020AdoptsOnlyProvenObjects(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for proven, a := range map[bool]*Archive{true: newSlave(t, catalog), false: newSlave(t, nil)} {
		a.loadCatalog(t.Context())
		require.NoError(t, a.Follow(t.Context(), nil))
		require.NoError(t, a.list(t.Context()))
		require.Equal(t, proven, a.writes())
		require.Equal(t, proven, a.Known())
		require.Equal(t, !proven, a.catalog.isEmpty())
	}
}

func TestShutdownWhileTheCatalogLoadsStartsNoListing(t *testing.T) {
	a := slaveBesideManifest(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, a.Run(ctx))
	require.Zero(t, a.listing.at)
}
