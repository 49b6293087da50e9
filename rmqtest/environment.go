// SPDX-License-Identifier: Apache-2.0

// environment.go: the listeners, in-memory disk and log buffer that the servers use in a test.

package rmqtest

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testparts"
)

const loopback = "127.0.0.1"

// ports holds listeners that are opened before the servers start, so that their ports are known and reserved.
type ports struct {
	names, broker, vip, ha net.Listener

	accepted sync.Map // accepted connections (*net.TCPConn), by local and remote address
}

// portTries limits the attempts to find a Broker port whose VIP port (port - 2) is also free.
const portTries = 100

func openPorts(network testparts.Network) (*ports, error) {
	p := &ports{}
	if err := p.open(network); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

func (p *ports) open(network testparts.Network) (err error) {
	if p.names, err = network.Listen("tcp", loopback+":0"); err != nil {
		return err
	}
	if p.ha, err = network.Listen("tcp", loopback+":0"); err != nil {
		return err
	}
	for range portTries {
		if p.broker, err = network.Listen("tcp", loopback+":0"); err != nil {
			return err
		}
		if p.vip, err = network.Listen("tcp", net.JoinHostPort(loopback, strconv.Itoa(int(portOf(p.broker))-2))); err == nil {
			return nil
		}
		_ = p.broker.Close() // the VIP port is taken: release this port and try another
		p.broker = nil
	}
	return err
}

func portOf(l net.Listener) int32 { return int32(l.Addr().(*net.TCPAddr).Port) }

func (p *ports) all() []net.Listener { return []net.Listener{p.names, p.broker, p.vip, p.ha} }

// listen returns the pre-opened listener for addr.
func (p *ports) listen(_, addr string) (net.Listener, error) {
	for _, l := range p.all() {
		if l.Addr().String() == addr {
			return trackingListener{l, p}, nil
		}
	}
	return nil, fmt.Errorf("no listener was opened for %s", addr)
}

// trackingListener records accepted connections, so that a fault can reset them.
type trackingListener struct {
	net.Listener
	ports *ports
}

func (l trackingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.ports.accepted.Store([2]string{conn.LocalAddr().String(), conn.RemoteAddr().String()}, conn)
	}
	return conn, err
}

// reset sends a TCP reset. After an orderly close, the Java 4.x client would wait for its timeout and not retry.
func (p *ports) reset(local, remote string) {
	if conn, ok := p.accepted.LoadAndDelete([2]string{local, remote}); ok {
		tcp := conn.(*net.TCPConn)
		_, _ = tcp.SetLinger(0), tcp.Close() // the client may have disconnected
	}
}

func (p *ports) close() (err error) {
	for _, l := range p.all() {
		if l != nil {
			err = errors.Join(err, l.Close())
		}
	}
	return err
}

// disk is an in-memory file system for a single run of a Broker.
type disk struct{ *vfs.Mem }

// Open discards writes to the timer wheel file: 37 MiB that only a restart would read.
func (d disk) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := d.Mem.Open(name, flag)
	if err == nil && strings.HasPrefix(path.Base(name), "timerwheel") {
		f = discardFile{f}
	}
	return f, err
}

type discardFile struct{ vfs.File }

func (discardFile) Truncate(int64) error                   { return nil }
func (discardFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// logBuffer keeps the servers' latest log events, to print them if the test fails.
type logBuffer struct {
	mu     sync.Mutex
	events [][]byte
}

const maxEvents = 200

func (l *logBuffer) logger() zerolog.Logger {
	return zerolog.New(l).Level(zerolog.InfoLevel).Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) {
		e.Str(zerolog.TimestampFieldName, time.Now().Format("15:04:05.000"))
	}))
}

// Write stores one log event.
func (l *logBuffer) Write(event []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, bytes.Clone(event))
	if len(l.events) > 2*maxEvents {
		l.events = append([][]byte{}, l.events[maxEvents:]...)
	}
	return len(event), nil
}

func (l *logBuffer) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var text bytes.Buffer
	w := zerolog.ConsoleWriter{Out: &text, NoColor: true, FormatTimestamp: func(v any) string { return fmt.Sprint(v) }}
	for _, event := range l.events {
		_, _ = w.Write(event) // writing to a bytes.Buffer cannot fail
	}
	return text.String()
}
