// SPDX-License-Identifier: Apache-2.0

// Package litebench measures lite topics over gRPC beside Apache RocketMQ: latency and CPU time with a few of them;
// memory, CPU time and a restart with many that are created and expire continuously; and ordinary sends with light
// queues enabled and disabled. `make bench-lite` runs it.
package litebench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	rate, topics, count    int
	fill, warmUp, measured time.Duration
	javaStore              string
	withJava               bool
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&rate, "rate", 2000, "messages per second")
	flag.IntVar(&topics, "topics", 100_000, "lite topics created per minute, which is also their expiration; at most one per message")
	flag.DurationVar(&fill, "fill", 62*time.Second, "how long lite topics are created before the measurement; expiry begins after a minute")
	flag.DurationVar(&warmUp, "warm-up", 40*time.Second, "load on Java before the measurements, during rocketd's -fill")
	flag.DurationVar(&measured, "time", 2500*time.Millisecond, "length of a round with 100 lite topics; other measurements are proportional")
	flag.IntVar(&count, "rounds", 3, "number of rounds in which rocketd and Java take turns")
	flag.StringVar(&javaStore, "java-store", "defaultRocksDB", "Java's storeType; with default, it maps a file for each lite topic")
	flag.BoolVar(&withJava, "java", true, "measure Java, too")
	benchrun.Main("", report)
}

const fewTopics = 100

// product holds the sides and results of rocketd or Java.
type product struct {
	kind            target.Kind
	subscribed      side // fewTopics subscribed lite topics
	few, churn      side // a wildcard group with fewTopics, and with lite topics that are created and expire
	keysOn, keysOff side // ordinary sends
	restart         restart
}

// benchmark holds the servers and the results.
type benchmark struct {
	ours, java *product
	products   []*product // those that are measured
	servers    []*server
	notes      []string
}

// start starts a Broker. With lite set, it has light queues and a Proxy.
func (b *benchmark) start(kind target.Kind, lite bool) (*server, error) {
	o := target.Options{Broker: benchrun.AsyncFlush(nil)}
	if lite {
		o.Broker = benchrun.AsyncFlush(map[string]string{"enableLmq": "true", "enableMultiDispatch": "true", "minLiteTTl": "1000", "liteTtlCheckInterval": "1000"})
	}
	if kind == target.Java {
		o.JVM, o.Broker["storeType"] = []string{"-Xmx2g", "-XX:MaxDirectMemorySize=1g"}, javaStore
	} else if lite {
		o.Proxy = map[string]any{}
	}
	c, err := target.Start(kind, o)
	if err != nil {
		return nil, err
	}
	s := &server{Cluster: c}
	b.servers = append(b.servers, s)
	if kind == target.Java && lite {
		front, proxy, err := c.WithProxy(kind)
		if err != nil {
			return nil, err
		}
		s.Cluster, s.proxy = front, proxy
	}
	return s, nil
}

// alone runs measure while all other servers are paused.
func (b *benchmark) alone(s *side, measure func() error) error {
	return rounds.Alone(rounds.Others(b.servers, s.server, (*server).pids), measure)
}

// prepare starts a product's servers and consumers. Java has one server for all lite topics, so that it warms up once.
func (b *benchmark) prepare(ctx context.Context, p *product) error {
	s, err := b.start(p.kind, true)
	if err != nil {
		return err
	}
	p.subscribed.server, p.few.server, p.keysOn.server, p.churn.server = s, s, s, s
	if p.kind != target.Java {
		if p.churn.server, err = b.start(p.kind, true); err != nil {
			return err
		}
	}
	inTurn := func(message int) int { return message % fewTopics }
	everNew := func(message int) int { return message * topics / (rate * 60) }
	var errs [4]error
	p.keysOff.server, errs[0] = b.start(p.kind, false)
	p.subscribed.load, errs[1] = newLoad(ctx, s.Cluster, "subscribed", fewTopics, inTurn)
	p.few.load, errs[2] = newLoad(ctx, s.Cluster, "few", 0, inTurn)
	p.churn.load, errs[3] = newLoad(ctx, p.churn.Cluster, "churn", 0, everNew)
	return errors.Join(errs[:]...)
}

// measureChurn must follow the fill immediately.
func (b *benchmark) measureChurn(p *product) error {
	return b.alone(&p.churn, func() (err error) {
		measureErr := p.churn.measure(3*measured, p == b.ours)
		p.restart, err = p.churn.killAndStart()
		return errors.Join(measureErr, err)
	})
}

// measureOurChurn warms Java up while rocketd's lite topics accumulate.
func (b *benchmark) measureOurChurn() error {
	var warmErr error
	var warming sync.WaitGroup
	if withJava {
		warming.Go(func() { _, warmErr = b.java.subscribed.run(warmUp) })
	}
	o, err := b.ours.churn.run(fill)
	if err == nil && !o.complete() {
		b.notes = append(b.notes, fmt.Sprintf("The machine was overloaded while rocketd's lite topics accumulated: %s.", o))
	}
	if warming.Wait(); err != nil || warmErr != nil {
		return errors.Join(err, warmErr)
	}
	return b.measureChurn(b.ours)
}

func (b *benchmark) measureFew() error {
	for range count {
		for _, p := range b.products {
			if err := b.alone(&p.subscribed, func() error { return p.subscribed.measure(measured, p == b.ours) }); err != nil {
				return err
			}
			if o := p.subscribed.last; !o.complete() {
				b.notes = append(b.notes, fmt.Sprintf("Java in a round with 100 subscribed lite topics: %s.", o))
			}
		}
	}
	return b.alone(&b.ours.few, func() error { return b.ours.few.measure(2*measured, true) })
}

// measureOrdinary lets a product's two Brokers take turns, after a warm-up for Java.
func (b *benchmark) measureOrdinary(p *product) error {
	on, off := &p.keysOn, &p.keysOff
	var others []int
	for _, s := range b.servers {
		if s != on.server && s != off.server {
			others = append(others, s.pids()...)
		}
	}
	return rounds.Alone(others, func() error {
		if p == b.java {
			_, onErr := on.sendOrdinary(measured * 2)
			_, offErr := off.sendOrdinary(measured * 2)
			if err := errors.Join(onErr, offErr); err != nil {
				return err
			}
		}
		for range count {
			if err := errors.Join(on.measureOrdinary(measured/3), off.measureOrdinary(measured/3)); err != nil {
				return err
			}
		}
		return nil
	})
}

// measureJavaWildcard reports what Java does not manage as notes, so that the other results are kept.
func (b *benchmark) measureJavaWildcard() {
	p := b.java
	note := func(load string, s *side, err error) {
		if err != nil {
			first, _, _ := strings.Cut(err.Error(), "\n")
			b.notes = append(b.notes, fmt.Sprintf("Java failed %s: %.200s.", load, first))
		} else if !s.last.complete() {
			b.notes = append(b.notes, fmt.Sprintf("Java %s: %s.", load, s.last))
		}
	}
	note("with 100 lite topics and a wildcard group", &p.few, b.alone(&p.few, func() error { return p.few.measure(measured, false) }))
	_, err := p.churn.run(fill)
	if err == nil {
		err = b.measureChurn(p)
	}
	note("with lite topics created and expired", &p.churn, err)
}

func (b *benchmark) run() (err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer func() {
		cancel()
		for _, s := range b.servers {
			if s.proxy != nil {
				err = errors.Join(err, s.proxy.Kill())
			}
			err = errors.Join(err, s.Broker.Kill(), s.Close(false))
		}
	}()
	for _, p := range b.products {
		if err := b.prepare(ctx, p); err != nil {
			return err
		}
	}
	if err := b.measureOurChurn(); err != nil {
		return err
	}
	if err := b.measureFew(); err != nil {
		return err
	}
	for _, p := range b.products {
		if err := b.measureOrdinary(p); err != nil {
			return err
		}
	}
	if withJava {
		b.measureJavaWildcard()
	}
	return nil
}

func report() error {
	b := benchmark{ours: &product{kind: target.Binary}, java: &product{kind: target.Java}}
	if b.products = []*product{b.ours}; withJava {
		b.products = append(b.products, b.java)
	}
	err := b.run()
	fmt.Println(b.markdown()) // after an error, the rows that were measured
	if err != nil {
		return err
	}
	fmt.Print(goals())
	return nil
}
