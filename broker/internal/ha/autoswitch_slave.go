// SPDX-License-Identifier: Apache-2.0

// autoswitch_slave.go: replicates from a Java master in controller mode. Java: AutoSwitchHAClient.

package ha

import (
	"context"
	"fmt"
)

// AutoSwitchSlave is what a slave needs to replicate from a Java master in controller mode.
type AutoSwitchSlave struct {
	BrokerID              int64
	FromLastFile, Learner bool
	// Accept receives the master's epochs before the first offset report, and must validate them. An error closes the connection.
	Accept func(ctx context.Context, epochs []Epoch) error
	// OnChunk runs for each chunk and heartbeat before its data is appended. epoch is zero if the chunk's label is not
	// valid: Java labels the last chunk of an epoch with the next epoch.
	OnChunk func(epoch Epoch, confirmOffset int64)
	// Replaced reports whether another Broker has been elected master. It may be nil.
	Replaced func() bool
}

// greetJavaMaster identifies this slave and validates the master's epochs.
func (s *Slave) greetJavaMaster(ctx context.Context, c *masterConn) error {
	a := c.autoSwitch
	epochs, maxOffset, err := c.exchangeHandshakes(switchHandshake{brokerID: a.BrokerID, fromLastFile: a.FromLastFile, learner: a.Learner})
	if err != nil {
		return err
	}
	s.lastReadMs.Store(s.Clock.Now().UnixMilli())
	s.NoteMasterEnd(maxOffset)
	return a.Accept(ctx, epochs)
}

func (c *masterConn) exchangeHandshakes(own switchHandshake) (epochs []Epoch, maxOffset int64, err error) {
	if _, err := c.conn.Write(own.bytes()); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ErrAway, err)
	}
	return readEpochsFrame(c.in)
}

// readSwitchHead reads a chunk's header. The master decides where an empty commit log starts.
func (c *masterConn) readSwitchHead() (phyOffset, size int64, err error) {
	var b [switchHeadBytes]byte
	if err := readFromMaster(c.in, b[:]); err != nil {
		return 0, 0, err
	}
	h, err := parseSwitchHead(b[:])
	switch {
	case err != nil:
		return 0, 0, err
	case c.next == 0 && h.size == 0: // a master without messages sends the offset -1
		h.phyOffset = 0
	case c.next == 0 && h.phyOffset > 0:
		c.next = h.phyOffset
	}
	if h.epoch.StartOffset > h.phyOffset {
		h.epoch = Epoch{}
	}
	if h.phyOffset == c.next {
		c.autoSwitch.OnChunk(h.epoch, h.confirmOffset)
	}
	return h.phyOffset, h.size, nil
}
