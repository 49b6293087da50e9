// SPDX-License-Identifier: Apache-2.0

// The scenarios for transactional messages.

package clients

import (
	"sync/atomic"
	"time"
)

const commit, rollback, unknown = "commit", "rollback", "unknown"

// inTransaction has the options of a send whose local transaction may wait for a check.
var inTransaction = fields{"mode": "transaction", "timeout": millis(2 * waitTimeout)}

// startTransactions starts a consumer and a transactional producer. execute and check get the message key.
func (c *cell) startTransactions(execute, check func(key string) string) (*consumer, producer) {
	c.createTopic("TRANSACTION", 1)
	got := c.startConsumer(nil, nil)
	p, err := c.tryStartProducer(fields{"transactional": enabled}, func(f fields) string {
		if f["verb"] == "execute" {
			return execute(f["key"])
		}
		return check(f["key"])
	})
	c.require("the producer starts", err)
	return got, p
}

func outcomeInKey(key string) string { return key }

func undecided(string) string { return unknown }

func commitAndRollback(c *cell) {
	got, p := c.startTransactions(outcomeInKey, undecided)
	_ = p.trySend(rollback, inTransaction) // ons-client reports a rollback as an error
	p.send(commit, inTransaction)
	got.awaitOnly(commit)
}

func checkedTransactions(c *cell) {
	got, p := c.startTransactions(undecided, outcomeInKey)
	p.send(rollback, inTransaction)
	p.send(commit, inTransaction)
	got.await(commit)
	time.Sleep(quietPeriod)
	c.check("the message that was rolled back is not delivered", got.attemptsOf(rollback) == 0)
}

// slowTransaction commits after a check has returned whileRunning. A check that looks for the transaction's row in a
// database finds none until the commit, and many applications then return a rollback.
func slowTransaction(whileRunning string) func(*cell) {
	return func(c *cell) {
		var checked, committed atomic.Bool
		execute := func(string) string {
			c.check("the transaction is checked", poll(waitTimeout, checked.Load))
			time.Sleep(quietPeriod) // no client reports when the Broker has received the check's result
			committed.Store(true)
			return commit
		}
		got, p := c.startTransactions(execute, func(string) string {
			checked.Store(true)
			if committed.Load() {
				return commit
			}
			return whileRunning
		})
		p.send("slow", inTransaction)
		got.await("slow")
	}
}
