// SPDX-License-Identifier: Apache-2.0

package namespaces

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/store/metadata"
)

// master is a Registry behind a Mux.
type master struct {
	*Registry
	t           *testing.T
	mux         *remoting.Mux
	other       *remoting.Mux // nil if the other master is down
	replicaDown bool
}

func newMaster(t *testing.T, existingTopics ...string) *master {
	disk, clock, m := vfs.NewMem(), clockwork.NewRealClock(), &master{t: t}
	file := func(name string) *jsontable.File {
		return &jsontable.File{Path: "/config/" + name, FS: disk, Clock: clock}
	}
	m.Registry = New(Deps{
		File: file("namespaces.json"), Topics: metadata.NewTopics(file("topics.json")), Groups: metadata.NewGroups(file("groups.json")), Clock: clock,
		IsSystemTopic: message.IsSystemTopic, IsMaster: func() bool { return true }, CheckMaster: func() error { return nil }, TopicsChanged: func() {},
		Replicate: func(context.Context) error {
			if m.replicaDown {
				return errors.New("timed out")
			}
			return nil
		},
		OtherMasters: func(context.Context) ([]string, error) { return []string{"other"}, nil },
		Call: func(ctx context.Context, _ string, req *protocol.Command) (*protocol.Command, error) {
			if m.other == nil {
				return nil, errors.New("connection refused")
			}
			return rpc.Check(m.other.Handle(ctx, nil, req))
		},
	})
	for _, topic := range existingTopics {
		require.NoError(t, m.deps.Topics.Put(protocol.NewTopicConfig(topic, 1, 1, protocol.PermRead)))
	}
	m.Lead()
	m.mux = remoting.NewMux(zerolog.Nop(), remoting.WithInterceptor(m.Intercept))
	lane := remoting.NewLane("test", 10, false)
	remoting.Handle(m.mux, protocol.GetNamespaces, lane, m.Get, remoting.NeedsCluster(protocol.Get))
	remoting.Handle(m.mux, protocol.GetTopicConfig, lane, func(context.Context, *remoting.Call, *protocol.GetTopicConfigHeader) (*protocol.Empty, error) {
		return nil, nil
	}, remoting.Needs(protocol.Get))
	return m
}

func (m *master) expect(want int32, ns, topic string) {
	m.t.Helper()
	resp, err := m.mux.Handle(m.t.Context(), nil, protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: topic, Namespace: ns}))
	require.NoError(m.t, err)
	require.Equal(m.t, want, resp.Code, resp.Remark)
}

func TestANewMasterTakesOverWhatAnotherKnows(t *testing.T) {
	a, b := newMaster(t, "old"), newMaster(t)
	b.other = a.mux
	a.expect(protocol.Success, "prod", "orders")
	b.expect(protocol.NoPermission, "test", "orders")
	b.expect(protocol.Success, "prod", "orders")
	b.expect(protocol.Success, "prod", "old")
	b.expect(protocol.Success, "test", "old")

	require.NoError(t, a.Learn([]string{"rmq_sys_NAMESPACE_dev"}))
	b.expect(protocol.ServiceNotAvailable, "dev", "payments")
	require.True(t, b.Qualifies("dev"))
}

func TestNamesAreSharedWhileAMasterIsNotUpgraded(t *testing.T) {
	m := newMaster(t)
	m.other = remoting.NewMux(zerolog.Nop())
	m.expect(protocol.Success, "prod", "orders")
	m.expect(protocol.Success, "test", "orders")
	require.Len(t, m.Table().Clashes, 1)
}

func TestAnOwnerIsServedOnlyOnceReplicated(t *testing.T) {
	m := newMaster(t)
	m.replicaDown = true
	m.expect(protocol.ServiceNotAvailable, "prod", "orders")
	m.expect(protocol.ServiceNotAvailable, "prod", "orders")
	m.replicaDown = false
	m.expect(protocol.Success, "prod", "orders")
}

func TestClientsCannotFillTheTable(t *testing.T) {
	m := newMaster(t, "old")
	for i := range maxUsers + 1 {
		m.expect(protocol.Success, fmt.Sprint("ns", i), "old")
	}
	require.Len(t, m.Table().Clashes[0].Namespaces, maxUsers)

	m.owned = maxOwned - 1
	m.expect(protocol.Success, "prod", "last")
	m.expect(protocol.NoPermission, "prod", "beyond")
	require.NoError(t, m.Release(protocol.ResourceTopic, "last", nil))
	m.expect(protocol.Success, "prod", "beyond")
}

func TestAMasterLogsTheMessagesThatALearnedDeclarationHides(t *testing.T) {
	var log strings.Builder
	m := newMaster(t)
	m.deps.Log = zerolog.New(&log)
	m.deps.Remaining = func() []diagnostics.Remaining {
		return []diagnostics.Remaining{{Kind: diagnostics.KindUnconsumed, Topic: "orders", Count: 2}}
	}
	m.expect(protocol.Success, "prod", "orders")
	require.NoError(t, m.Learn([]string{"rmq_sys_NAMESPACE_prod"}))
	require.Contains(t, log.String(), "2 unconsumed messages, such as those of the topic orders")
}

func TestScheduledMessagesOfUnknownTopicsCountForEveryNamespaceInUse(t *testing.T) {
	m := newMaster(t)
	m.deps.Remaining = func() []diagnostics.Remaining {
		return []diagnostics.Remaining{{Kind: diagnostics.KindScheduled, Topic: message.TimerTopic, Count: 3}}
	}
	m.expect(protocol.Success, "prod", "orders")
	require.ErrorContains(t, m.backlogOf("prod", false).hiddenError("prod", ""), "up to 3 scheduled messages")
	require.True(t, m.backlogOf("new", false).isEmpty())
}

func TestANameWithAPercentSignPassesWithoutARecord(t *testing.T) {
	m := newMaster(t)
	m.expect(protocol.Success, "prod", "%LMQ%home%room1")
	require.NoError(t, m.FollowOlderMaster())
	m.expect(protocol.Success, "prod", "team%orders")
}

func TestTheTransactionsOfAPreexistingTopicAreThoseOfItsUsers(t *testing.T) {
	m := newMaster(t, "old")
	require.False(t, m.IsForeign("test", "old"), "any client may have begun one before the upgrade")
	m.expect(protocol.Success, "prod", "old")
	require.Equal(t, []bool{false, false, true}, []bool{m.IsForeign("prod", "old"), m.IsForeign("", "old"), m.IsForeign("test", "old")})
}
