// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"encoding/hex"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

// frame decodes hexadecimal digits, which may be grouped by spaces.
func frame(t *testing.T, digits string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
	require.NoError(t, err)
	return b
}

// javaPeer is the Java end of an HA connection in controller mode.
type javaPeer struct {
	t    *testing.T
	conn net.Conn
}

func (p javaPeer) send(digits string) {
	_, err := p.conn.Write(frame(p.t, digits))
	require.NoError(p.t, err)
}

func (p javaPeer) expect(digits string) {
	p.t.Helper()
	want := frame(p.t, digits)
	got := make([]byte, len(want))
	_, err := io.ReadFull(p.conn, got)
	require.NoError(p.t, err)
	require.Equal(p.t, want, got)
}

// newControlledMaster returns a master with the commit log "aabbcc", in files of 4 bytes.
func newControlledMaster(t *testing.T, epochs []Epoch) *testMaster {
	m := newMaster(t, &memoryLog{bytes: []byte("aabbcc")})
	m.Elect(epochs[len(epochs)-1].Number)
	m.AcceptAutoSwitch(AutoSwitchMaster{Epochs: epochs, FileSize: 4, ReplicaLog: 1, LearnerLog: 2, ConfirmOffset: func() int64 { return 4 }})
	return m
}

func (m *testMaster) dialAsJava(t *testing.T) javaPeer {
	conn, err := m.network.Dial(t.Context(), "tcp", "master:10912")
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return javaPeer{t, conn}
}

func TestAJavaSlaveGetsChunksOfOneEpochEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newControlledMaster(t, []Epoch{{Number: 1}, {Number: 3, StartOffset: 2}, {Number: 4, StartOffset: 6}})
		s := m.dialAsJava(t)
		s.send("00000001 0000 0000 0000000000000002")
		s.expect("00000001 00000024 0000000000000006 00000004  00000001 0000000000000000 00000003 0000000000000002 00000004 0000000000000006")
		s.send("00000001 0000 0000 0000000000000002") // Java repeats its handshake if the response is late
		s.send("00000002 0000000000000000")
		s.expect("00000002 00000002 0000000000000000 00000001 0000000000000000 0000000000000004 6161")
		s.expect("00000002 00000004 0000000000000002 00000003 0000000000000002 0000000000000004 62626363")
		s.send("00000002 0000000000000006")
		testkit.Eventually(t, func() bool { return m.Has(2, 1) == 6 }, "the report counts")

		require.NoError(t, m.clock.BlockUntilContext(t.Context(), 2)) // the heartbeat timer and the idle timer
		synctest.Wait()
		m.clock.Advance(electedIdleTimeout) // shorter than a Java slave may be silent
		s.expect("00000002 00000000 0000000000000006 00000003 0000000000000002 0000000000000004")
		m.log.append("d")
		m.Appended()
		s.expect("00000002 00000001 0000000000000006 00000004 0000000000000006 0000000000000004 64")
	})
}

// A Java slave records only the first of the epochs that start at one offset.
func TestAJavaSlaveTruncatesAnEmptyEpochOnce(t *testing.T) {
	m := newControlledMaster(t, []Epoch{{Number: 1}, {Number: 2}})
	for _, epochs := range []string{
		"00000018 0000000000000006 00000002  00000001 0000000000000000 00000002 0000000000000000",
		"0000000c 0000000000000006 00000001  00000001 0000000000000000",
	} {
		s := m.dialAsJava(t)
		s.send("00000001 0000 0000 0000000000000002")
		s.expect("00000001" + epochs)
		s.send("00000002 0000000000000004")
		s.expect("00000002 00000002 0000000000000004 00000001 0000000000000000 0000000000000004 6363")
	}
}

func TestAJavaLearnerSyncsFromTheLastFile(t *testing.T) {
	m := newControlledMaster(t, []Epoch{{Number: 5, StartOffset: 5}}) // earlier epochs were dropped
	s := m.dialAsJava(t)
	s.send("00000001 0001 0001 0000000000000003")
	s.expect("00000001 00000018 0000000000000006 00000005  00000004 0000000000000000 00000005 0000000000000005")
	s.send("00000002 0000000000000000")
	s.expect("00000002 00000001 0000000000000004 00000004 0000000000000000 0000000000000004 63")
	require.Equal(t, Greeting{Epoch: 5, Broker: 3, Log: 2}, m.Who(3))
	require.Equal(t, int64(-1), m.Has(3, 1))
}

func TestAMasterInControllerModeRejectsInvalidFrames(t *testing.T) {
	const handshake = "00000001 0000 0000 0000000000000002"
	for name, frames := range map[string]string{
		"static slave":       "0000000000000004",
		"unknown flag":       "00000001 0002 0000 0000000000000002",
		"negative id":        "00000001 0000 0000 ffffffffffffffff",
		"unknown state":      handshake + "00000007 0000000000000000",
		"ahead":              handshake + "00000002 0000000000000007",
		"endless handshakes": strings.Repeat(handshake, 1+maxRepeatedHandshakes),
	} {
		t.Run(name, func(t *testing.T) {
			m := newControlledMaster(t, []Epoch{{Number: 1}})
			s, sent := m.dialAsJava(t), make(chan error)
			b := frame(t, frames)
			go func() {
				_, err := s.conn.Write(b)
				sent <- err
			}()
			_, err := io.Copy(io.Discard, s.conn)
			require.NoError(t, err, "the master closes the connection")
			require.NoError(t, <-sent)
			require.Empty(t, m.Slaves())
			if name == "static slave" {
				require.Contains(t, m.logs.String(), "enableControllerMode must be the same")
			}
		})
	}
}
