// SPDX-License-Identifier: Apache-2.0

// autoswitch_replaced.go: leaves a Java master that an election has replaced, without losing what it acknowledges.
// Deviation from AutoSwitchHAClient, which just closes its connection. When an HA connection closes, Apache RocketMQ 5.5.1
// removes that slave from its SyncStateSet without the controller's consent. It then acknowledges messages alone, and
// truncates them as a slave.

package ha

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/jonboulle/clockwork"
)

// These timeouts limit each of the two exchanges with a replaced master, because they delay the failover.
const (
	replacedTimeout = 3 * time.Second
	silentTimeout   = 500 * time.Millisecond // for a master whose last heartbeat is overdue, and that is probably down
)

// anonymous is the handshake of a connection that belongs to no member of the SyncStateSet and never joins it.
var anonymous = switchHandshake{brokerID: -1, learner: true}

// leaveOnDone is closeOnDone for a Java master. The end of ctx only interrupts the connection, which is still needed.
func (s *Slave) leaveOnDone(ctx context.Context, conn net.Conn) (closeConn func()) {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = conn.SetDeadline(time.Unix(1, 0)) // it fails only if the connection is closed
		close(interrupted)
	})
	return func() {
		if !stop() {
			<-interrupted
		}
		if replaced := s.AutoSwitch.Replaced; replaced != nil && replaced() {
			s.stayInSyncStateSet(conn)
		}
		_ = conn.Close() // unsent reports do not matter
	}
}

// stayInSyncStateSet detaches this slave's id from the connection with a second handshake. With allAckInSyncStateSet the
// master then keeps waiting for this slave, and its sends time out. Nothing can be done if the connection is closed already.
func (s *Slave) stayInSyncStateSet(conn net.Conn) {
	defer s.Clock.AfterFunc(s.exchangeTimeout(), func() { _ = conn.Close() }).Stop()
	_ = conn.SetDeadline(time.Time{})
	if _, err := conn.Write(anonymous.bytes()); err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, conn) // until the master closes; after a reset it might not read the handshake
	}
}

func (s *Slave) exchangeTimeout() time.Duration {
	if s.Clock.Since(time.UnixMilli(s.lastReadMs.Load())) > s.Settings().heartbeat(false)*3/2 {
		return silentTimeout
	}
	return replacedTimeout
}

// CopyTail appends the rest of a replaced Java master's commit log. That master acknowledges the sends that wait for its
// slaves when it becomes a slave itself. accept must verify that its commit log continues this one. CopyTail may be
// called only after Run has returned.
func (s *Slave) CopyTail(ctx context.Context, accept func(ctx context.Context, epochs []Epoch) error) error {
	if s.AutoSwitch == nil {
		return errors.New("this slave has not verified the master")
	}
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, s.exchangeTimeout())
	defer cancel()
	for {
		conn, err := s.Dial(ctx, "tcp", s.Master())
		if err != nil {
			return fmt.Errorf("%w: %w", ErrAway, err)
		}
		if err = s.copyTailFrom(ctx, conn, accept); !errors.Is(err, ErrAway) {
			return err
		}
		select { // the master's demotion closes this connection too
		case <-ctx.Done():
			return err
		case <-s.Clock.After(electedBackoff):
		}
	}
}

func (s *Slave) copyTailFrom(ctx context.Context, conn net.Conn, accept func(ctx context.Context, epochs []Epoch) error) error {
	defer closeOnDone(ctx, conn)()
	c := &masterConn{log: s.Log, conn: conn, in: bufio.NewReaderSize(conn, writeBytes), autoSwitch: s.AutoSwitch}
	epochs, end, err := c.exchangeHandshakes(anonymous)
	if err != nil || end <= s.Log.Marks().Appended {
		return err
	}
	s.NoteMasterEnd(end)
	if err := s.Log.DropHalf(); err != nil {
		return err
	}
	if err := accept(ctx, epochs); err != nil {
		return err
	}
	c.next = s.Log.Marks().Appended
	err = c.report()
	for err == nil && c.next < end {
		_, err = c.appendChunks()
	}
	return err
}
