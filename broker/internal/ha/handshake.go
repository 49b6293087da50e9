// SPDX-License-Identifier: Apache-2.0

// handshake.go: the handshake on HA connections to an elected master. Before its first offset report the slave sends
// its epoch, broker id and commit log id. Static masters and slaves have no handshake. The epoch is sent negated, and
// reports are never negative, so either side detects a Broker from outside the group. A slave that reports its metadata
// version also negates its broker id. A Java slave in controller mode has its own handshake (autoswitch.go).

package ha

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Greeting is the handshake of a slave with an elected master: its epoch (Epoch), broker id and commit log id.
type Greeting struct {
	Epoch, Broker, Log int64
	TellsSettings      bool // the slave reports its metadata version; a Java slave does not
}

const handshakeBytes = 24

func (g *Greeting) bytes() []byte {
	broker := g.Broker
	if g.TellsSettings {
		broker = -broker
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, handshakeBytes), uint64(-g.Epoch))
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(broker)), uint64(g.Log))
}

var errNotAMember = errors.New("the slave is not a member of this elected group: electionVoters must be the same on all Brokers")

// greet performs the handshake, whose first bytes identify its kind.
func (m *Master) greet(r *replica) (err error) {
	var b [handshakeBytes]byte
	if _, err := io.ReadFull(r.conn, b[:reportBytes]); err != nil {
		return err
	}
	if m.autoSwitch != nil && be.Uint32(b[:]) == stateHandshake {
		return m.greetJavaSlave(r, b[:reportBytes])
	}
	if r.handshake, err = readHandshake(r.conn, b, m.epoch); errors.Is(err, errNotAMember) && m.autoSwitch != nil {
		return errNotControlled
	}
	return err
}

// readHandshake reads the rest of the handshake that starts in b. It rejects a slave that is in another epoch.
func readHandshake(r io.Reader, b [handshakeBytes]byte, epoch int64) (g Greeting, err error) {
	number := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[reportBytes*i:])) }
	if g.Epoch = -number(0); g.Epoch <= 0 {
		return g, errNotAMember
	}
	if _, err := io.ReadFull(r, b[reportBytes:]); err != nil {
		return g, err
	}
	g.Broker, g.Log = number(1), number(2)
	if g.TellsSettings = g.Broker < 0; g.TellsSettings {
		g.Broker = -g.Broker
	}
	if g.Epoch != epoch {
		return g, fmt.Errorf("the slave is in epoch %d, but this master is in epoch %d", g.Epoch, epoch)
	}
	return g, nil
}

// Has returns the offset that a slave has acknowledged, or -1 if it is not connected.
func (m *Master) Has(broker, log int64) int64 {
	has := int64(-1)
	for _, r := range *m.slaves.Load() { // a slave that has reconnected may be listed twice; the newer connection wins
		if r.handshake.Broker == broker && r.handshake.Log == log {
			has = r.ackOffset.Load()
		}
	}
	return has
}

// Who returns the handshake of a slave's newest connection, or the zero value if it is not connected.
func (m *Master) Who(broker int64) (g Greeting) {
	for _, r := range *m.slaves.Load() {
		if r.handshake.Broker == broker {
			g = r.handshake
		}
	}
	return g
}
