// SPDX-License-Identifier: Apache-2.0

// servers.go: starts and stops the in-process NameServer and Broker.

package rmqtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker"
	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testparts"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/remoting"
)

type servers struct {
	namesrvAddr string // the NameServer's address
	namesrv     *namesrv.Server
	broker      *broker.Broker
	clock       *clock
	faults      *faults
	logs        *logBuffer
	cancel      context.CancelFunc
	done        chan error // receives the result once the NameServer and the Broker have stopped
}

// waitTimeout limits every wait in this package.
var waitTimeout = 30 * time.Second

// Shutdown stages: the Broker unregisters while the NameServer is still running.
const (
	stageBroker = iota
	stageNamesrv
)

// tcpNetwork leaves Dial to the servers' default.
var tcpNetwork = testparts.Network{Listen: net.Listen}

func start(network testparts.Network, options []Option) (*servers, error) {
	c, err := newSetup(options)
	if err != nil {
		return nil, err
	}
	ports, err := openPorts(network)
	if err != nil {
		return nil, err
	}
	s := &servers{namesrvAddr: ports.names.Addr().String(), clock: newClock(c.time), logs: &logBuffer{}, done: make(chan error, 1)}
	s.faults = &faults{clock: s.clock, ports: ports}
	c.names.ListenPort, c.broker.ListenPort, c.broker.HAListenPort = portOf(ports.names), portOf(ports.broker), portOf(ports.ha)
	c.broker.NamesrvAddr = s.namesrvAddr
	// The NameServer's clock is frozen. Otherwise the Broker's registration would expire when a test advances the time.
	s.namesrv, err = namesrv.New(c.names, namesrv.Deps{
		FS: vfs.NewMem(), Clock: clockwork.NewFakeClockAt(time.Now()), Log: s.logs.logger(), Listen: ports.listen, Dial: network.Dial,
		Intercept: func(ctx context.Context, c *remoting.Call) error {
			if err := s.beforeRoute(c); err != nil {
				return err
			}
			return s.faults.intercept(ctx, s.namesrv, c)
		},
	})
	if err != nil {
		return nil, errors.Join(err, ports.close())
	}
	s.broker, err = broker.New(c.broker, broker.Deps{
		FS: c.disk, Clock: s.clock, Log: s.logs.logger(), Host: broker.Host{PID: os.Getpid(), IP: loopback},
		Listen: ports.listen, Dial: network.Dial, Meaningless: noOpKeys(),
		Rand: rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0)), // repeatable in virtual time
		Intercept: func(ctx context.Context, c *remoting.Call) error {
			return s.faults.intercept(ctx, s.broker, c)
		},
	})
	if err != nil {
		return nil, errors.Join(err, ports.close())
	}
	if err := s.run(); err != nil {
		err = errors.Join(err, s.stop())
		if log := s.logs.text(); log != "" {
			err = fmt.Errorf("%w\nthe servers' log:\n%s", err, log)
		}
		return nil, err
	}
	return s, nil
}

// run starts both servers and waits until the Broker is registered.
func (s *servers) run() error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	g := run.NewGroup(ctx)
	g.Go(stageNamesrv, "namesrv", s.namesrv.Run)
	g.Go(stageBroker, "broker", s.broker.Run)
	run.Spawn("rmqtest", func() { s.done <- g.Wait() })
	for _, ready := range []<-chan struct{}{s.namesrv.Ready(), s.broker.Ready()} {
		select {
		case <-ready:
		case err := <-s.done:
			s.done <- nil // refill the channel, because stop also waits on it
			return err
		}
	}
	registered := func() bool {
		resp, err := s.namesrv.Handle(ctx, nil, &protocol.Command{Code: protocol.GetBrokerClusterInfo})
		return err == nil && bytes.Contains(resp.Body, []byte(s.brokerAddr()))
	}
	if !until(registered) {
		return fmt.Errorf("the Broker did not register within %v", waitTimeout)
	}
	return nil
}

func (s *servers) stop() error {
	s.faults.undoAll()
	s.cancel()
	err := <-s.done
	s.clock.stopTimers()
	_ = s.faults.ports.close() // the servers have closed only the listeners that they used
	return err
}

func (s *servers) brokerAddr() string {
	return net.JoinHostPort(loopback, fmt.Sprint(s.broker.Config().ListenPort))
}

// until polls cond and reports whether it became true within waitTimeout.
func until(cond func() bool) bool {
	backoff := run.Backoff{Min: 200 * time.Microsecond, Max: 10 * time.Millisecond}
	for began := time.Now(); !cond(); time.Sleep(backoff.Next()) {
		if time.Since(began) > waitTimeout {
			return false
		}
	}
	return true
}
