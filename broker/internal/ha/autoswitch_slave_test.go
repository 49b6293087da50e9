// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

// slaveLog is a slave's commit log, which starts where its first bytes belong.
type slaveLog struct{ memoryLog }

func (*slaveLog) DropHalf() error { return nil }

func (l *slaveLog) AppendRaw(phyOffset int64, b []byte) error {
	if len(l.bytes) == 0 {
		l.base = phyOffset
	}
	l.append(string(b))
	return nil
}

// replicateFrom runs one connection of a slave to a Java master that script plays.
func replicateFrom(t *testing.T, log *slaveLog, a *AutoSwitchSlave, script func(master javaPeer)) error {
	here, there := net.Pipe()
	s := NewSlave(SlaveDeps{
		Log: log, Settings: func() *Settings { return new(DefaultSettings()) }, Clock: clockwork.NewRealClock(), Logger: zerolog.Nop(),
		Master: func() string { return "master:10912" }, Begin: func(context.Context) (int64, error) { return WholeLog, nil }, AutoSwitch: a,
		Dial: func(context.Context, string, string) (net.Conn, error) { return here, nil },
	})
	ended := make(chan error, 1)
	go func() {
		_, err := s.replicate(t.Context())
		ended <- err
	}()
	script(javaPeer{t, there})
	require.NoError(t, there.Close())
	return <-ended
}

func TestAnEmptySlaveOfAJavaMaster(t *testing.T) {
	var accepted, labels []Epoch
	var confirmed int64
	log := new(slaveLog)
	err := replicateFrom(t, log, &AutoSwitchSlave{
		BrokerID: 2, FromLastFile: true, Learner: true,
		Accept: func(_ context.Context, epochs []Epoch) error {
			accepted = epochs
			return nil
		},
		OnChunk: func(epoch Epoch, confirmOffset int64) {
			labels, confirmed = append(labels, epoch), confirmOffset
		},
	}, func(master javaPeer) {
		master.expect("00000001 0001 0001 0000000000000002")
		master.send("00000001 00000018 0000000000000014 00000002  00000001 0000000000000000 00000002 0000000000000012")
		master.expect("00000002 0000000000000000")
		master.send("00000002 00000000 ffffffffffffffff 00000001 0000000000000000 0000000000000000")
		master.expect("00000002 0000000000000000")
		master.send("00000002 00000002 0000000000000010 00000002 0000000000000012 0000000000000010 6161")
		master.expect("00000002 0000000000000012")
		master.send("00000002 00000002 0000000000000012 00000002 0000000000000012 0000000000000012 6262")
		master.expect("00000002 0000000000000014")
	})
	require.ErrorIs(t, err, ErrAway)
	require.Equal(t, []Epoch{{Number: 1}, {Number: 2, StartOffset: 0x12}}, accepted)
	require.Equal(t, []Epoch{{Number: 1}, {}, {Number: 2, StartOffset: 0x12}}, labels, "the last chunk of epoch 1 has the label of epoch 2")
	require.EqualValues(t, 0x12, confirmed)
	require.EqualValues(t, 0x10, log.base)
	require.Equal(t, "aabb", string(log.bytes))
}

func TestASlaveRejectsInvalidFramesOfAJavaMaster(t *testing.T) {
	const handshake = "00000001 0000000c 0000000000000004 00000001  00000001 0000000000000000"
	for name, c := range map[string]struct{ handshake, chunk, want string }{
		"huge handshake": {handshake: "00000001 7ffffff8 0000000000000004 00000001", want: "invalid handshake"},
		"partial epoch":  {handshake: "00000001 00000005 0000000000000004 00000001", want: "invalid handshake"},
		"unknown state":  {handshake, "00000009 00000000 0000000000000002 00000001 0000000000000000 0000000000000000", "state 9"},
		"huge chunk":     {handshake, "00000002 ffffffff 0000000000000002 00000001 0000000000000000 0000000000000000", "4294967295 bytes"},
		"gap":            {handshake, "00000002 00000001 0000000000000003 00000001 0000000000000000 0000000000000000", "at offset 3"},
	} {
		t.Run(name, func(t *testing.T) {
			log := &slaveLog{memoryLog{bytes: []byte("aa")}}
			a := &AutoSwitchSlave{BrokerID: 2, Accept: func(context.Context, []Epoch) error { return nil }, OnChunk: func(Epoch, int64) {}}
			require.ErrorContains(t, replicateFrom(t, log, a, func(master javaPeer) {
				master.expect("00000001 0000 0000 0000000000000002")
				master.send(c.handshake)
				if c.chunk != "" {
					master.expect("00000002 0000000000000002")
					master.send(c.chunk)
				}
			}), c.want)
			require.Equal(t, "aa", string(log.bytes))
		})
	}
}

// A Java master in controller mode waits for the rest of a handshake when it gets the report of a static slave.
func TestAStaticSlaveExplainsASilentMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.ErrorContains(t, replicateFrom(t, new(slaveLog), nil, func(master javaPeer) {
			_, err := io.Copy(io.Discard, master.conn)
			require.NoError(t, err)
		}), "If it runs in controller mode, this Broker needs enableControllerMode=true")
	})
}
