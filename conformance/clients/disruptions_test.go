// SPDX-License-Identifier: Apache-2.0

// The scenarios that run across a restart or a change of the master.

package clients

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"rocketd/conformance/drivers"
)

const (
	sendInterval = 500 * time.Millisecond
	// sendsAfterDisruption is the number of consecutive successful sends that show a producer's recovery.
	sendsAfterDisruption = 10
	// acrossDisruption is the timeout of a call that stays open while the other cells start and the servers restart.
	acrossDisruption = 15 * time.Minute
)

// disruption synchronizes the cells of a suite with its restart or election.
type disruption struct {
	ready        sync.WaitGroup
	begun, ended chan struct{}
}

func (d *disruption) run(servers *deployment) error {
	defer close(d.ended)
	d.ready.Wait()
	close(d.begun)
	time.Sleep(10 * sendInterval) // the traffic before the disruption
	return servers.disrupt(servers)
}

func (d *disruption) hasEnded() bool {
	select {
	case <-d.ended:
		return true
	default:
		return false
	}
}

// awaitDisruption returns when the disruption has ended.
func (c *cell) awaitDisruption() {
	c.arrive()
	<-c.disruption.ended
}

// busyListener keeps messages in progress during the disruption.
func busyListener(string, int) bool {
	time.Sleep(sendInterval / 2)
	return true
}

// traffic sends throughout the disruption, and returns the keys of the acknowledged messages. Sends may fail meanwhile,
// and messages may be delivered twice.
func (c *cell) traffic(p producer, got *consumer, options fields) (acknowledged []string) {
	p.send("first", options)
	got.await("first")
	c.arrive()
	<-c.disruption.begun
	var sent, recovered int
	var err error
	for deadline := time.Now().Add(waitTimeout); recovered < sendsAfterDisruption && time.Now().Before(deadline); sent++ {
		key := fmt.Sprintf("%04d", sent)
		if err = p.trySend(key, options); errors.Is(err, drivers.ErrHung) || errors.Is(err, drivers.ErrExited) {
			break
		}
		if err == nil {
			acknowledged = append(acknowledged, key)
		}
		switch {
		case !c.disruption.hasEnded():
			deadline = time.Now().Add(waitTimeout)
		case err == nil:
			recovered++
		default:
			recovered = 0
		}
		time.Sleep(sendInterval)
	}
	if c.check("the producer recovers", recovered == sendsAfterDisruption, err) {
		missing := got.missing(acknowledged...)
		c.check("every acknowledged message is consumed", len(missing) == 0, missing)
	}
	c.run.t.Logf("%s: %d sends, %d acknowledged, %d deliveries", c.name, sent, len(acknowledged), len(got.consumed())-1)
	return acknowledged
}

func normalTraffic(c *cell) {
	c.createTopic("NORMAL", 2)
	c.traffic(c.startProducer(nil), c.startConsumer(nil, busyListener), nil)
}

// relayedTraffic sends while the stopping master relays. Sends to its own endpoint may fail once it has exited.
func relayedTraffic(c *cell) {
	const relayed = 30 * time.Second
	c.createTopic("NORMAL", 2)
	got, p := c.startConsumer(nil, nil), c.startProducer(nil)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer c.arrive()
	sending.Go(func() {
		<-c.disruption.begun
		for end := time.Now().Add(relayed); time.Now().Before(end); time.Sleep(sendInterval) {
			err := p.trySend("relayed", nil)
			c.check("no send fails while the former master relays", err == nil, err)
		}
	})
	c.traffic(p, got, nil)
}

func orderedTraffic(c *cell) {
	c.createTopic("FIFO", 1)
	got := c.startConsumer(fields{"kind": "ordered"}, busyListener)
	acknowledged := c.traffic(c.startProducer(fields{"ordered": enabled}), got, fields{"mode": "ordered", "shard": "1"})
	var order []string
	for _, key := range got.consumed() {
		if slices.Contains(acknowledged, key) && !slices.Contains(order, key) {
			order = append(order, key)
		}
	}
	c.check("the first deliveries are in order", slices.IsSorted(order), order)
}

// across makes a call whose callback waits for the disruption. The call must return within the timeout after it.
func (c *cell) across(timeout time.Duration, call func() error) error {
	defer time.AfterFunc(waitTimeout, c.arrive).Stop() // the other cells continue if the callback never runs
	done := make(chan error, 2)
	go func() { done <- call() }()
	go func() {
		<-c.disruption.ended
		time.Sleep(timeout)
		done <- drivers.ErrHung
	}()
	return <-done
}

// openTransaction commits after the disruption. If that commit fails, a check must deliver the message.
func openTransaction(c *cell) {
	execute := func(string) string {
		c.check("the transaction begins before the disruption", !c.disruption.hasEnded())
		c.awaitDisruption()
		return commit
	}
	got, p := c.startTransactions(execute, func(string) string {
		if c.disruption.hasEnded() {
			return commit
		}
		return unknown
	})
	err := c.across(requestTimeout, func() error {
		return p.trySend("open", inTransaction.with(fields{"timeout": millis(acrossDisruption)}))
	})
	c.check("the message is consumed", len(got.missing("open")) == 0, "the commit returned ", err)
}

// pendingReply replies after the disruption, to a requester that has sent nothing since its request.
func pendingReply(c *cell) {
	p := c.startRequester("done", func(key string, attempt int) bool {
		if key == "pending" && attempt == 1 {
			c.check("the request arrives before the disruption", !c.disruption.hasEnded())
			c.awaitDisruption()
		}
		return true
	})
	c.require("the pending reply arrives", c.across(requestTimeout, func() error { return p.request("pending", "done", acrossDisruption) }))
}
