// SPDX-License-Identifier: Apache-2.0

// replacedmaster.go: what a slave in controller mode does when an election has replaced its Java master. See
// ha/autoswitch_replaced.go for the reason.

package replication

import (
	"context"
	"errors"

	"rocketd/broker/internal/ha"
)

var errEarlierEpoch = errors.New("this slave has not reached the master's last epoch")

// successor returns the id of the Broker that has replaced this epoch's master, or 0 if none has.
func (c *controlledSlave) successor() int64 {
	state, _, _ := c.epoch.voter.Look()
	if state.Master == c.epoch.state.Master {
		return 0
	}
	return state.Master.Broker
}

// copyTail copies the rest of a Java master's commit log if this slave has been elected to replace it.
func (c *controlledSlave) copyTail(ctx context.Context) {
	if !c.controller.followsJava() || c.successor() != c.epoch.self.Broker {
		return
	}
	before := c.maxOffset()
	err := c.client.CopyTail(ctx, c.acceptTail)
	switch copied := c.maxOffset() - before; {
	case err != nil:
		c.Log.Warn().Err(err).Str("master", c.masterAddr()).Int64("missing", c.client.State().Missing).
			Msg("the elected slave failed to copy the end of the former master's commit log, where Apache RocketMQ may have acknowledged messages")
	case copied > 0:
		c.Log.Info().Str("master", c.masterAddr()).Int64("bytes", copied).Msg("the elected slave copied the end of the former master's commit log")
	}
}

// acceptTail never truncates messages, unlike accept, because this slave has been elected.
func (c *controlledSlave) acceptTail(ctx context.Context, received []ha.Epoch) error {
	if err := c.adoptEpochs(fromJavaEpochs(received)); err != nil {
		return err
	}
	if c.masterEpochs.Last() != c.controller.epochs().Last() { // a Java replica would compare the copy under a wrong epoch
		return errEarlierEpoch
	}
	_, err := c.compareLogs(ctx)
	return err
}
