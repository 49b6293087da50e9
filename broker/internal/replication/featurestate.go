// SPDX-License-Identifier: Apache-2.0

// featurestate.go: replicates the state that a feature transfers with requests of its own, which EXCHANGE_BROKER_HA_INFO
// carries. The master names these features among the versions of its tables; Java names none.

package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	featureField        = "feature"
	featureRequestField = "featureRequest"
	featuresInUseField  = "featuresInUse" // of GET_BROKER_RUNTIME_INFO
)

// State is metadata that a slave must have saved before it confirms a metadata version. All fields are required.
type State struct {
	InUse func() bool
	// Serve responds on a master to a request of Follow.
	Serve func(ctx context.Context, request string) ([]byte, error)
	// Follow runs after each sync of the tables, and before a new slave's first record if that is not the master's first.
	// It may keep master, which is nil if the master does not use the feature.
	Follow func(ctx context.Context, master func(ctx context.Context, request string) ([]byte, error)) error
	// FollowConfig gets the master's configuration once for each HA connection, even if the feature is not in use yet.
	FollowConfig func(master map[string]string) error
	// LacksData reports whether the slave may lack data that it would need as master.
	LacksData func() bool
	// CheckInSync fails while the slave lacks such data, unless the master cannot serve it. It must not block.
	CheckInSync func() error
}

// statesInUse returns the comma-separated names of the features whose State is in use.
func (fs Features) statesInUse() string {
	var names []string
	for _, f := range fs {
		if f.State != nil && f.State.InUse() {
			names = append(names, f.Name)
		}
	}
	return strings.Join(names, ",")
}

// announceStates adds statesInUse to the versions of the tables.
func (fs Features) announceStates(tables map[int32]string) {
	if names := fs.statesInUse(); names != "" {
		tables[protocol.ExchangeBrokerHAInfo] = names
	}
}

// AddFeaturesInUse responds to fetchFeaturesInUse.
func (m *Manager) AddFeaturesInUse(c *remoting.Call) {
	if _, requested := c.Request().Field(featuresInUseField); requested {
		c.SetField(featuresInUseField, m.features.statesInUse())
	}
}

// fetchFeaturesInUse returns the statesInUse of a master that reports no versions, as it does to an account that may only read.
func (s *slave) fetchFeaturesInUse(ctx context.Context) (string, error) {
	req := request(protocol.GetBrokerRuntimeInfo)
	req.SetField(featuresInUseField, "1")
	resp, err := s.Cluster.Call(ctx, s.masterAddr(), req)
	if err != nil {
		return "", awayUnlessRejected(err)
	}
	names, _ := resp.Field(featuresInUseField)
	return names, nil
}

func isStateRequest(req *protocol.Command) bool {
	_, ok := req.Field(featureField)
	return ok
}

// StateNeeds adds the permissions for a feature's state, which can have the messages of any topic and retry topic.
func StateNeeds(c *remoting.Call, to []protocol.Need) ([]protocol.Need, error) {
	if isStateRequest(c.Request()) {
		const read = protocol.Sub | protocol.Get // as for QUERY_MESSAGE
		to = append(to, remoting.OnTopic(protocol.EveryName, read), remoting.OnGroup(protocol.EveryName, read))
	}
	return to, nil
}

func (m *Manager) serveState(ctx context.Context, c *remoting.Call, _ *protocol.HAInfo) (*protocol.HAInfo, error) {
	name, _ := c.Request().Field(featureField)
	i := slices.IndexFunc(m.features, func(f Feature) bool { return f.Name == name && f.State != nil })
	if i < 0 {
		return nil, protocol.Errorf(protocol.SystemError, "this broker has no feature %.64q", name)
	}
	request, _ := c.Request().Field(featureRequestField)
	if m.slave != nil {
		return nil, protocol.Errorf(protocol.SystemBusy, "this broker is not the master")
	}
	body, err := m.features[i].State.Serve(ctx, request)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemBusy, "%v", err)
	}
	c.SetBody(body)
	return nil, nil
}

// prepareLateJoin runs before a slave with an empty commit log replicates one that does not start at 0. It saves what precedes
// the slave's first record.
func (s *slave) prepareLateJoin(ctx context.Context) error {
	master, err := s.pollVersion(ctx, protocol.SlaveSettings{})
	if err != nil {
		return err
	}
	inUse, err := s.masterStates(ctx, &master, true)
	if err != nil {
		return err
	}
	err = s.followStates(ctx, inUse)
	if isUnsupported(err) { // a missing permission must not stop the commit log, and the metadata sync reports it
		return nil
	}
	return err
}

// announceMissingData runs before an HA connection. A static master counts a slave as in sync until it reports a version.
func (s *slave) announceMissingData(ctx context.Context, joinsLate bool) error {
	if s.epoch != nil || s.masterAddr() == "" || !s.mayLackState(joinsLate) {
		return nil
	}
	_, err := s.reportVersion(ctx, 0)
	return err
}

func (s *slave) mayLackState(joinsLate bool) bool {
	return joinsLate || slices.ContainsFunc(s.features, func(f Feature) bool { return f.State != nil && f.State.LacksData() })
}

// masterStates returns the names of the features whose State the master uses.
func (s *slave) masterStates(ctx context.Context, master *protocol.MasterSettings, joinsLate bool) (inUse []string, err error) {
	names := master.Tables[protocol.ExchangeBrokerHAInfo]
	if master.Change == 0 && s.mayLackState(joinsLate) { // a rejected poll does not prove that nothing is missing
		names, err = s.fetchFeaturesInUse(ctx)
	}
	return strings.Split(names, ","), err
}

func (s *slave) syncStates(ctx context.Context, master *protocol.MasterSettings) error {
	inUse, err := s.masterStates(ctx, master, false)
	if err != nil {
		return err
	}
	return s.followStates(ctx, inUse)
}

// syncConfig needs only an account that may read.
func (s *slave) syncConfig(ctx context.Context, state *syncState) error {
	if state.hasConfig {
		return nil
	}
	config, err := s.fetchConfig(ctx, s.masterAddr())
	if isUnsupported(err) { // the features keep what they have saved, and the next sync tries again
		return nil
	}
	for _, f := range s.features {
		if err == nil && f.State != nil {
			err = f.State.FollowConfig(config)
		}
	}
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	state.hasConfig = true
	return nil
}

func (s *slave) followStates(ctx context.Context, inUse []string) (failed error) {
	for _, f := range s.features {
		if f.State == nil {
			continue
		}
		call := func(ctx context.Context, text string) ([]byte, error) {
			if !s.canSync() && s.maxOffset() > 0 {
				return nil, errors.New("this slave is not connected to its master")
			}
			req := request(protocol.ExchangeBrokerHAInfo)
			req.SetField(featureField, f.Name)
			req.SetField(featureRequestField, text)
			body, err := s.callChunked(ctx, s.masterAddr(), req)
			return body, awayUnlessRejected(err)
		}
		if !slices.Contains(inUse, f.Name) {
			call = nil
		}
		if err := f.State.Follow(ctx, call); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", f.Name, err))
		}
	}
	return failed
}

func (fs Features) checkInSync() error {
	for _, f := range fs {
		if f.State == nil {
			continue
		}
		if err := f.State.CheckInSync(); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return nil
}
