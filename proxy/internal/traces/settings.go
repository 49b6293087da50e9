// SPDX-License-Identifier: Apache-2.0

// settings.go: finds the Brokers that have traceTopicEnable. The route of the trace topic cannot tell: the topic outlives the
// key, and a remoting client can create it.

package traces

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/errgroup"

	"rocketd/compat"
	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	checkInterval = 5 * time.Second
	// rejectedQueryPause is too long for the denied queries to add up to a finding.
	rejectedQueryPause = diagnostics.KeepRejections + time.Minute
	maxQueries         = 16 // masters that are queried concurrently
)

// Brokers is the Proxy's access to the masters, with its own permissions.
type Brokers interface {
	// OtherMasters returns the address of each known Broker name's master, or "" while it has none. It leaves out the replica
	// group of the Broker in this process.
	OtherMasters() map[string]string
	// ConnID returns the id of the connection to addr. A new id means that the server may have restarted.
	ConnID(ctx context.Context, addr string) (uint64, error)
	// Call returns the body of a successful response.
	Call(ctx context.Context, addr string, req *protocol.Command) ([]byte, error)
	// Send sends a request to the master of a Broker name.
	Send(ctx context.Context, broker string, req *protocol.Command) error
}

// Settings lists the Brokers that store traces. Without any, tracing is off.
type Settings struct{ Targets []Target }

// Target is a replica group with traceTopicEnable.
type Target struct{ Broker, Topic, Region string }

// master is what a replica group's master has last reported. It stays in effect while the group has no master.
type master struct {
	target     *Target // nil without traceTopicEnable
	known      bool
	readOn     uint64 // the keys are static, so only a new connection needs a new query
	rejectedAt time.Time
}

// followSettings keeps the settings up to date, unless the Broker in this process stores the traces.
func (r *Recorder) followSettings(ctx context.Context) error {
	if r.Brokers == nil || (r.Initial != nil && len(r.Initial.Targets) > 0) {
		<-ctx.Done()
	}
	masters := map[string]*master{}
	for ctx.Err() == nil {
		pause := checkInterval
		if r.updateSettings(ctx, masters); r.settings.Load() == nil {
			pause = flushInterval
		}
		run.Sleep(ctx, r.Wall, pause)
	}
	if r.settings.Load() == nil { // the last flush needs them
		ctx, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), r.Wall, lastFlushTimeout)
		defer cancel()
		r.updateSettings(ctx, masters)
	}
	return nil
}

func (r *Recorder) updateSettings(ctx context.Context, masters map[string]*master) {
	addrs := r.Brokers.OtherMasters()
	var queries errgroup.Group
	queries.SetLimit(maxQueries)
	for name, addr := range addrs {
		if masters[name] == nil {
			masters[name] = new(master)
		}
		if m := masters[name]; addr != "" {
			queries.Go(func() error { return r.query(ctx, name, addr, m) })
		}
	}
	_ = queries.Wait() // a master that is down keeps its entry
	var settings Settings
	var absent []Target // they may be restarting
	known := false
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		m := masters[name]
		known = known || m.known
		switch {
		case m.target == nil:
		case addrs[name] == "":
			absent = append(absent, *m.target)
		default:
			settings.Targets = append(settings.Targets, *m.target)
		}
	}
	if settings.Targets == nil {
		settings.Targets = absent
	}
	if known {
		r.settings.Store(&settings)
	}
}

func (r *Recorder) query(ctx context.Context, name, addr string, m *master) error {
	if !m.rejectedAt.IsZero() && r.Wall.Since(m.rejectedAt) < rejectedQueryPause {
		return nil
	}
	conn, err := r.Brokers.ConnID(ctx, addr)
	if err != nil || conn == m.readOn {
		return err
	}
	body, err := r.Brokers.Call(ctx, addr, protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil))
	if rpc.Rejected(err, protocol.NoPermission) {
		m.known, m.rejectedAt = true, r.Wall.Now()
		r.Log.Info().Err(err).Str("broker", name).
			Msg("the Proxy may not read a master's traceTopicEnable, so it stores no message traces there; that needs the credentials of a Super user")
	}
	if err != nil {
		return err
	}
	properties, err := compat.ParseProperties(body)
	if err != nil {
		return err
	}
	keys := map[string]string{}
	for _, p := range properties {
		keys[p.Key] = p.Value
	}
	*m = master{known: true, readOn: conn}
	if compat.ParseBool(keys["traceTopicEnable"]) {
		m.target = &Target{Broker: name, Topic: keys["msgTraceTopicName"], Region: keys["regionId"]}
	}
	return nil
}
